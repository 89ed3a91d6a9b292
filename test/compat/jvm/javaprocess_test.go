package jvm

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"mezzo/internal/testenv"
	"mezzo/test/harness/daemons"
	"mezzo/test/harness/native"
)

// javaProcess is a running JVM. It collects stdout and stderr so that a test can wait for output.
type javaProcess struct {
	t    *testing.T
	done chan error // buffered; receives the result of cmd.Wait

	mu  sync.Mutex
	out bytes.Buffer
}

// startJava starts a JVM that uses the libmesos.so under test. It is killed when the test ends.
func startJava(t *testing.T, classpath string, args ...string) *javaProcess {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	cmd := exec.CommandContext(ctx, "java", append([]string{"-Xmx200m", "-cp", classpath}, args...)...)
	cmd.Env = append(os.Environ(), "MESOS_NATIVE_JAVA_LIBRARY="+native.Libmesos(t), "LIBPROCESS_IP=127.0.0.1")
	p := &javaProcess{t: t, done: make(chan error, 1)}
	cmd.Stdout, cmd.Stderr = p, p
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() { p.done <- cmd.Wait() }()
	t.Cleanup(func() {
		cancel()
		if t.Failed() {
			t.Logf("output of the JVM:\n%s", p.output())
		}
	})
	return p
}

func (p *javaProcess) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.out.Write(b)
}

func (p *javaProcess) output() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.out.String()
}

// awaitLine waits until the given line appears anywhere in the output. It fails the test if the JVM exits
// without printing it.
func (p *javaProcess) awaitLine(line string) {
	p.t.Helper()
	testenv.Until(p.t, "Java prints "+line, func() bool {
		exited := len(p.done) > 0 // read first, because the output is complete only after the exit
		printed := strings.Contains(p.output(), line+"\n")
		if exited && !printed {
			p.t.Fatalf("the JVM exited while the test waited for %q: %v", line, <-p.done)
		}
		return printed
	})
}

// checkPrinted checks, without waiting, that the output contains the given line. Use it after the JVM
// has exited.
func (p *javaProcess) checkPrinted(line string) {
	p.t.Helper()
	if !strings.Contains(p.output(), line+"\n") {
		p.t.Errorf("the JVM did not print %q:\n%s", line, p.output())
	}
}

// wait waits for the JVM to exit and returns the result of cmd.Wait. Call it at most once.
func (p *javaProcess) wait() error {
	p.t.Helper()
	select {
	case err := <-p.done:
		return err
	case <-time.After(daemons.WaitTimeout):
		p.t.Fatal("the JVM did not exit")
		return nil
	}
}
