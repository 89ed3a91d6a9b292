package failover

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"mezzo/internal/testenv"
	"mezzo/test/native"
)

// TestJavaDrivers checks that a framework built on Mesos's old Java drivers runs unchanged with
// several releases of the Mesos jar, and survives the restart of the master and the agent. The
// tasks of testdata/jvm/Drivers.java keep running until the test creates a file, after both
// restarts.
func TestJavaDrivers(t *testing.T) {
	for _, mesos := range []struct{ classes, protobuf string }{{"0.21.0", "2.5.0"}, {"1.4.3", "3.5.0"}, {"1.11.0", "3.5.0"}} {
		t.Run(mesos.classes, func(t *testing.T) {
			classpath := native.Jars(t, "org.apache.mesos:mesos:"+mesos.classes, "com.google.protobuf:protobuf-java:"+mesos.protobuf)
			classes := native.Compile(t, classpath, "testdata/jvm/Drivers.java")
			masters := launchMasters(t, freeAddrs(t, 1))
			masters.awaitLeader()
			s := newTestClusterWith(t, masters.addrs[0], native.Binary(t))
			// Remove the fixture's framework, which would otherwise hold on to all offers.
			testenv.Until(t, "the fixture's framework is torn down", func() bool { return s.client.Teardown(t.Context()) == nil })
			file := filepath.Join(t.TempDir(), "end")
			p := startJava(t, classes+":"+classpath, "Drivers", "scheduler", s.master, "4", file)
			p.awaitLine("message hello back")
			masters.procs[0].kill()
			p.awaitLine("disconnected")
			masters.procs[0].start()
			p.awaitLine("reregistered")
			s.agent.kill()
			s.agent.start()
			if err := os.WriteFile(file, nil, 0o600); err != nil {
				t.Fatal(err)
			}
			p.awaitLine("all finished")
			if err := p.wait(); err != nil {
				t.Errorf("%v\n%s", err, p.output())
			}
		})
	}
}

// javaProcess is a running JVM. It collects stdout and stderr so that a test can wait for output.
type javaProcess struct {
	t    *testing.T
	done chan error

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

// awaitLine waits until line appears anywhere in the output. It fails the test if the JVM exits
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

// checkPrinted checks, without waiting, that the output contains line. Use it after wait.
func (p *javaProcess) checkPrinted(line string) {
	p.t.Helper()
	if !strings.Contains(p.output(), line+"\n") {
		p.t.Errorf("the JVM did not print %q:\n%s", line, p.output())
	}
}

func (p *javaProcess) wait() error {
	p.t.Helper()
	select {
	case err := <-p.done:
		return err
	case <-time.After(waitTimeout):
		p.t.Fatal("the JVM did not exit")
		return nil
	}
}
