package containerizer

import (
	"bufio"
	"io"
	"os/exec"
	"syscall"
	"testing"
)

// TestHalt checks that halt suspends a container's process only if its command has not begun. A
// command that has begun must continue, even if an earlier agent left it suspended.
//
// A real process runs runc until the container is started, and then execs the command. Here a first
// shell stands in for runc: when it reads a line, it execs a second shell, the command.
func TestHalt(t *testing.T) {
	for _, tt := range []struct {
		name        string
		begins      bool // the second shell runs before halt is called
		leftStopped bool // the process gets SIGSTOP before halt is called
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
			firstShell, err := programOf(pid) // fingerprint of the first shell
			if err != nil || firstShell == "" {
				t.Fatalf("program %q, %v", firstShell, err)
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
			halted, err := halt(t.Context(), pid, firstShell)
			if wantHalted := !tt.begins; err != nil || halted != wantHalted {
				t.Errorf("halt = %t, %v; want %t", halted, err, wantHalted)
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
			if halted, err := halt(t.Context(), pid, firstShell); halted || err != nil {
				t.Errorf("halt after the process exited: %t, %v", halted, err)
			}
		})
	}
}
