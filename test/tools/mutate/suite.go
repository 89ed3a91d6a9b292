package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"mezzo/test/tools/mutate/probe"
)

// suite is the instrumented test binary of the package in dir.
type suite struct {
	dir, binary string
	skip        string // as in go test -skip
}

// test is a test, or a subtest of the first level, with what it did without a mutant.
type test struct {
	suite
	name      string
	cpu, wall time.Duration
	memoryKiB int64
	infected  map[int]bool // has a key for each mutant that the test reaches
}

func (t *test) String() string { return filepath.Base(t.dir) + "." + t.name }

// pattern returns the argument of -run that selects only this test.
func (t *test) pattern() string {
	return "^" + strings.ReplaceAll(regexp.QuoteMeta(t.name), "/", "$/^") + "$"
}

// command returns a command that runs tests, after the shell commands in limits.
// It passes -short, because a mutant must not get near a daemon or the machine's settings.
func (s suite) command(ctx context.Context, limits, pattern string, env ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "sh", "-c", limits+`exec "$@"`, "sh",
		s.binary, "-test.short", "-test.failfast", "-test.run="+pattern, "-test.skip="+s.skip)
	cmd.Dir = s.dir
	// Mutants run side by side, so each gets one CPU. A test that crashes leaves its temporary files behind.
	cmd.Env = slices.Concat(cmd.Environ(), env, []string{"GOMAXPROCS=1", "GOGC=400", "TMPDIR=" + filepath.Dir(s.binary)})
	// An interrupt from the terminal must not look like a failed test.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

var passedLine = regexp.MustCompile(`(?m)^ *--- PASS: ([^/ ]+)(/[^/ ]+)?`)

// baseline finds the tests that match the pattern, and traces each alone. Only a run reveals the names of subtests.
func (s suite) baseline(ctx context.Context, pattern string) ([]*test, error) {
	cmd := s.command(ctx, "", pattern)
	cmd.Args = append(cmd.Args, "-test.v")
	out, err := cmd.CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("the tests of %s fail without a mutant: %w\n%s", s.dir, err, out[max(0, len(out)-4000):])
	}
	var parents []string
	subtests := map[string][]string{}
	for _, match := range passedLine.FindAllStringSubmatch(string(out), -1) {
		parent, name := match[1], match[1]+match[2]
		if name == parent {
			parents = append(parents, parent)
		} else if !slices.Contains(subtests[parent], name) {
			subtests[parent] = append(subtests[parent], name)
		}
	}
	var all []*test
	for _, parent := range parents {
		tests, err := s.traceEach(ctx, subtests[parent]...)
		if len(tests) == 0 { // it has no subtests, or they depend on each other
			tests, err = s.traceEach(ctx, parent)
		}
		if err != nil {
			return nil, err
		}
		all = append(all, tests...)
	}
	return all, nil
}

func (s suite) traceEach(ctx context.Context, names ...string) ([]*test, error) {
	var tests []*test
	for _, name := range names {
		t := &test{suite: s, name: name, infected: map[int]bool{}}
		if err := t.trace(ctx); err != nil {
			return nil, err
		}
		tests = append(tests, t)
	}
	return tests, nil
}

// trace runs the test without a mutant, and records its cost and the mutants that it reaches.
func (t *test) trace(ctx context.Context) error {
	path := t.binary + ".trace"
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		return err
	}
	start := time.Now()
	cmd := t.command(ctx, "", t.pattern(), probe.TraceVar+"="+path)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s fails alone, without a mutant: %w\n%s", t, err, out)
	}
	t.wall = time.Since(start)
	t.cpu = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	t.memoryKiB = cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	for r := bytes.NewReader(text); r.Len() > 0; {
		var id int
		var infects bool
		if _, err := fmt.Fscanln(r, &id, &infects); err != nil {
			return fmt.Errorf("read the trace of %s: %w", t, err)
		}
		t.infected[id] = t.infected[id] || infects
	}
	return nil
}

// try runs the test with a mutant. A limit on CPU time ends endless loops, whatever the load of the machine.
// The much longer deadline ends tests that block.
func (t *test) try(ctx context.Context, m *mutant) (outcome, error) {
	limited, cancel := context.WithTimeout(ctx, 2*time.Minute+20*t.wall)
	defer cancel()
	limits := fmt.Sprintf("ulimit -t %d; ulimit -d %d; ", 2+int(5*t.cpu.Seconds()), 1<<20+4*t.memoryKiB)
	err := t.command(limited, limits, t.pattern(), fmt.Sprint(probe.ActiveVar, "=", m.id)).Run()
	var exit *exec.ExitError
	switch {
	case err == nil:
		return survived, nil
	case ctx.Err() != nil:
		return untried, context.Cause(ctx)
	case !errors.As(err, &exit):
		return untried, err
	case exit.Exited():
		return killed, nil
	default:
		return timedOut, nil
	}
}
