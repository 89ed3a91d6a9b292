package mpich

// These tests check that Start returns the commands that mpiexec prints, and that a Job passes on the
// output and exit code of the ranks (the MPI processes). TestJob uses the real mpiexec and runs the
// commands on this machine. Other tests replace mpiexec with scripts. A correct mpiexec prints
// "HYDRA_LAUNCH: <command>" (launchLine) per host, and then "HYDRA_LAUNCH_END" (lastLine).

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"mezzo/api/errs"
	"mezzo/internal/testenv"
)

// script returns the path of a shell script that pretends to be mpiexec.
func script(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "mpiexec")
	if err := os.WriteFile(path, []byte("#!/bin/sh\n"+text), 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

// TestJob checks the output and exit code of three ranks on two hosts, with the real mpiexec.
func TestJob(t *testing.T) {
	testenv.NeedProgram(t, "mpiexec.hydra")
	for _, tt := range []struct {
		program    []string
		code       int
		wantOutput string // expected in the output of the ranks, wantCount times
		wantCount  int
	}{
		{[]string{"/bin/echo", "a rank"}, 0, "a rank\n", 3},
		{[]string{"/bin/sh", "-c", "exit 7"}, 7, "", 0},
	} {
		var out, stderr bytes.Buffer
		j, err := Start(t.Context(), Config{
			Ranks: []int{2, 1}, Address: "127.0.0.1", WorkDir: "/", Program: tt.program,
			Stdout: &out, Stderr: &stderr,
		})
		if err != nil {
			t.Fatal(err)
		}
		var wg sync.WaitGroup
		for _, command := range j.Commands {
			wg.Go(func() { _ = exec.Command("sh", "-c", command).Run() })
		}
		code, err := j.Wait()
		wg.Wait()
		if code != tt.code || err != nil {
			t.Errorf("%v: Wait = %d, %v; want %d; stdout %q, stderr %q", tt.program, code, err, tt.code, &out, &stderr)
		}
		if tt.wantOutput != "" && strings.Count(out.String(), tt.wantOutput) != tt.wantCount {
			t.Errorf("%v: stdout = %q, want %q %d times", tt.program, &out, tt.wantOutput, tt.wantCount)
		}
	}
}

// TestStartRefuses checks the error class for invalid configurations and a misbehaving mpiexec.
func TestStartRefuses(t *testing.T) {
	program := []string{"/bin/true"}
	for name, tt := range map[string]struct {
		cfg   Config
		class error
	}{
		"no program":      {Config{Ranks: []int{1}}, errs.Invalid},
		"no hosts":        {Config{Program: program}, errs.Invalid},
		"no ranks":        {Config{Ranks: []int{1, 0}, Program: program}, errs.Invalid},
		"flag as program": {Config{Ranks: []int{1}, Program: []string{"-launcher"}}, errs.Invalid},
		"no mpiexec":      {Config{Mpiexec: "/none/mpiexec", Ranks: []int{1}, Program: program}, errs.NotFound},
		"exits at once":   {Config{Mpiexec: script(t, "exit 3"), Ranks: []int{1}, Program: program}, errs.Unavailable},
		"wrong output": {Config{Mpiexec: script(t, "echo hello; exec sleep 1000"),
			Ranks: []int{1}, Program: program}, errs.Unavailable},
		"too few commands": {Config{Mpiexec: script(t, "echo HYDRA_LAUNCH_END; exec sleep 1000"),
			Ranks: []int{1}, Program: program}, errs.Unavailable},
		"a line too long": {Config{Mpiexec: script(t, "yes | tr -d '\\n' | head -c 100000; exec sleep 1000"),
			Ranks: []int{1}, Program: program}, errs.Unavailable},
	} {
		if _, err := Start(t.Context(), tt.cfg); !errors.Is(err, tt.class) {
			t.Errorf("%s: %v, want %v", name, err, tt.class)
		}
	}
}

// TestCancel checks that canceling the context kills mpiexec and makes Wait fail.
func TestCancel(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	j, err := Start(ctx, Config{Mpiexec: script(t, "echo HYDRA_LAUNCH: true; echo HYDRA_LAUNCH_END; exec sleep 1000"),
		Ranks: []int{1}, Program: []string{"x"}})
	if err != nil {
		t.Fatal(err)
	}
	cancel()
	if code, err := j.Wait(); err == nil {
		t.Errorf("Wait = %d, nil for a killed job, want an error", code)
	}
}

// FuzzReadCommands checks that readCommands succeeds only if the input contains lastLine, returns at
// most one command per launchLine, and fails only with errs.Unavailable.
func FuzzReadCommands(f *testing.F) {
	f.Add("HYDRA_LAUNCH: a b\nHYDRA_LAUNCH_END\nrank 0\n")
	f.Add("HYDRA_LAUNCH: a")
	f.Fuzz(func(t *testing.T, text string) {
		commands, err := readCommands(bufio.NewReaderSize(strings.NewReader(text), maxLine))
		switch {
		case err != nil && !errors.Is(err, errs.Unavailable):
			t.Fatalf("%q: got %v, want errs.Unavailable", text, err)
		case err == nil && !strings.Contains(text, lastLine):
			t.Fatalf("%q was accepted without %s", text, lastLine)
		case len(commands) > strings.Count(text, launchLine):
			t.Fatalf("%q: too many commands: %q", text, commands)
		}
	})
}
