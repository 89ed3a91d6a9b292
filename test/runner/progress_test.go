package main

import (
	"bufio"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// TestProgress runs a silent command that ends only after test/progress.sh has said that it still runs.
func TestProgress(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), "../progress.sh", "build", "sh", "-c", "read line; exit 7")
	cmd.Env = append(os.Environ(), "PROGRESS_SECONDS=0.05")
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stderr, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var said string
	for lines := bufio.NewScanner(stderr); lines.Scan(); {
		said += lines.Text() + "\n"
		if strings.Contains(lines.Text(), "still runs") {
			_ = stdin.Close() // the second time, it is closed already
		}
	}
	_ = cmd.Wait() // the exit code is compared below
	if cmd.ProcessState.ExitCode() != 7 || !strings.Contains(said, "== build: begins\n") || !strings.Contains(said, "== build: FAILED after") {
		t.Errorf("got %v and:\n%s", cmd.ProcessState, said)
	}
}
