package logger

import (
	"io"
	"os"
	"os/exec"
	"testing"
)

// TestLoggerForRelease010 starts this program as an agent of 0.1.0 does after an upgrade has replaced its file.
func TestLoggerForRelease010(t *testing.T) {
	if len(os.Args) > 1 && os.Args[1] == "logger" {
		t.Fatal("this process should have become a logger") // and must not start itself without end
	}
	for _, form := range [][2]string{{"", ""}, {"1000:2:", ""}, {"1000:2:", "//sys/no/such/cgroup"}} {
		dir := emptySandbox(t)
		outR, outW := pipe(t)
		errR, errW := pipe(t)
		readyR, readyW := pipe(t)
		cmd := exec.Command(os.Args[0], "logger", form[0]+dir+form[1])
		cmd.Env = []string{"CONTAINER_ID=c"}
		cmd.ExtraFiles = []*os.File{outR, errR, readyW}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		readyW.Close()
		if got, err := io.ReadAll(readyR); len(got) != 1 {
			t.Errorf("%q: the logger has signalled its readiness with %q, %v; want one byte", form, got, err)
		}
		io.WriteString(outW, "out")
		io.WriteString(errW, "err")
		outW.Close()
		errW.Close()
		if err := cmd.Wait(); err != nil {
			t.Errorf("%q: %v", form, err)
		}
		for name, want := range map[string]string{Stdout: "out", Stderr: "err"} {
			if got, err := os.ReadFile(dir + "/" + name); string(got) != want {
				t.Errorf("%q: %s has %q, %v; want %q", form, name, got, err, want)
			}
		}
	}
}
