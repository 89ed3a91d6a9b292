package containerizer

import (
	"bufio"
	"io"
	"os/exec"
	"syscall"
	"testing"
)

// TestHalt checks that halt suspends a process that is still waiting for its start, and lets a
// process that has exec'ed continue, even if an earlier agent left it suspended. A shell stands in
// for runc: it execs a second shell when it reads a line.
func TestHalt(t *testing.T) {
	for _, tt := range []struct {
		name                string
		begins, leftStopped bool
	}{
		{name: "waits"},
		{name: "has begun", begins: true},
		{name: "has begun and was left stopped", begins: true, leftStopped: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			// Each shell prints an empty line when it is ready, and then waits for a line of input.
			// Both run the same executable, so halt can't tell them apart by the file alone.
			cmd := exec.Command("/bin/sh", "-c", `echo; read x; exec /bin/sh -c 'echo; read x; exit 7'`)
			in, err1 := cmd.StdinPipe()
			out, err2 := cmd.StdoutPipe()
			if err1 != nil || err2 != nil {
				t.Fatal(err1, err2)
			}
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			lines := bufio.NewReader(out)
			readLine := func() {
				t.Helper()
				if _, err := lines.ReadString('\n'); err != nil {
					t.Fatal(err)
				}
			}
			readLine()
			pid := uint32(cmd.Process.Pid)
			waiting, err := programOf(pid) // fingerprint of the first shell
			if err != nil || waiting == "" {
				t.Fatalf("program %q, %v", waiting, err)
			}
			if tt.begins {
				io.WriteString(in, "\n")
				readLine()
			}
			if tt.leftStopped {
				if err := cmd.Process.Signal(syscall.SIGSTOP); err != nil {
					t.Fatal(err)
				}
			}
			halted, err := halt(t.Context(), pid, waiting)
			if err != nil || halted == tt.begins {
				t.Errorf("halt = %t, %v; want %t", halted, err, !tt.begins)
			}

			// A second shell that is running reads this line and exits with 7. A suspended shell has
			// to be killed.
			io.WriteString(in, "\n")
			want := 7
			if !tt.begins {
				want = -1 // killed by a signal
				cmd.Process.Kill()
			}
			cmd.Wait()
			if cmd.ProcessState.ExitCode() != want {
				t.Errorf("unexpected exit status: %v", cmd.ProcessState)
			}
			if halted, err := halt(t.Context(), pid, waiting); halted || err != nil {
				t.Errorf("halt after the process exited: %t, %v", halted, err)
			}
		})
	}
}
