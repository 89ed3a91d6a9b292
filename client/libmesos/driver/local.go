package driver

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"

	"mezzo/api/errs"
	"mezzo/client/election"
)

const (
	// localMaster is the special master address that makes a driver start its own cluster.
	localMaster = "local"
	// localTimeout limits how long that cluster may take to start or stop.
	localTimeout = time.Minute
	// masterAssignment precedes the master's address in the shell command that `mezzo local` prints once it is up.
	masterAssignment = "export MEZZO_MASTER="
)

// newDetector returns a detector for a framework's master address, and a cleanup function to call
// when the driver ends. For the address "local" it first starts a cluster, which cleanup stops.
func newDetector(ctx context.Context, master string) (election.Detector, func(), error) {
	cleanup := func() {}
	if master == localMaster {
		l, err := startLocal(ctx)
		if err != nil {
			return nil, nil, fmt.Errorf("master %q: %w", master, err)
		}
		master, cleanup = l.addr, l.stop
	}
	d, err := election.Parse(master)
	return d, cleanup, err
}

// localCluster is a `mezzo local` child process with its own port and work_dir. It receives SIGTERM
// if this process dies.
type localCluster struct {
	addr string // address of its master
	dir  string // its work_dir, removed when it exits
	cmd  *exec.Cmd
	done chan struct{} // closed when it has exited and dir has been removed
	logs tail          // the end of its log
}

// startLocal starts `mezzo local` and waits until it prints its master's address.
func startLocal(ctx context.Context) (*localCluster, error) {
	program, err := exec.LookPath("mezzo")
	if err != nil {
		return nil, fmt.Errorf("mezzo is not in PATH: install it to run a local cluster, or name a running master as host:port: %w",
			errs.NotFound)
	}
	dir, err := os.MkdirTemp("", "mezzo")
	if err != nil {
		return nil, err
	}
	l := &localCluster{dir: dir, done: make(chan struct{})}
	l.cmd = exec.Command(program, "local", "--ip=127.0.0.1", "--port=0", "--work_dir="+dir)
	l.cmd.Env = os.Environ() // variables such as MESOS_RESOURCES configure the cluster
	// Let the agent give Java executors the same libmesos.so that the framework uses.
	if library := os.Getenv("MESOS_NATIVE_JAVA_LIBRARY"); library != "" && os.Getenv("MEZZO_LIBMESOS") == "" {
		l.cmd.Env = append(l.cmd.Env, "MEZZO_LIBMESOS="+library)
	}
	// A separate process group keeps Ctrl-C from reaching the cluster, because the framework may
	// want to kill its tasks first.
	l.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM}
	l.cmd.Stderr = &l.logs
	stdoutR, stdoutW, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, os.Remove(dir))
	}
	l.cmd.Stdout = stdoutW
	started := make(chan error)
	go func() {
		// Pdeathsig fires when the thread that started the child exits, so keep that thread alive.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := l.cmd.Start()
		stdoutW.Close()
		started <- err
		if err == nil {
			_ = l.cmd.Wait() // the log says why it ended
		}
		os.RemoveAll(dir)
		close(l.done)
	}()
	if err := <-started; err != nil {
		stdoutR.Close()
		return nil, err
	}
	// addrCh receives the master's address, or is closed without one if the child exits first.
	addrCh := make(chan string, 1)
	go func() {
		defer close(addrCh)
		defer stdoutR.Close()
		for lines := bufio.NewScanner(stdoutR); lines.Scan(); {
			if addr, ok := strings.CutPrefix(strings.TrimSpace(lines.Text()), masterAssignment); ok {
				addrCh <- addr
				break
			}
		}
		_, _ = io.Copy(io.Discard, stdoutR) // drain the pipe so that the child never blocks
	}()
	ctx, cancel := context.WithTimeout(ctx, localTimeout)
	defer cancel()
	select {
	case addr, ok := <-addrCh:
		if ok {
			l.addr = addr
			return l, nil
		}
		<-l.done
		return nil, fmt.Errorf("`%s local` ended: %s: %w", program, cmp.Or(l.logs.text(), "it printed nothing"), errs.Unavailable)
	case <-ctx.Done():
		l.stop()
		return nil, fmt.Errorf("`%s local` is not up after %v: %s: %w", program, localTimeout, l.logs.text(), errs.Unavailable)
	}
}

// stop terminates the cluster and its tasks, and waits for the process to exit.
func (l *localCluster) stop() {
	_ = l.cmd.Process.Signal(syscall.SIGTERM) // it may already have exited
	select {
	case <-l.done:
	case <-time.After(localTimeout):
		_ = l.cmd.Process.Kill()
		<-l.done
	}
}

// tail keeps the last bytes that are written to it.
type tail struct {
	mu   sync.Mutex
	last []byte
}

const tailBytes = 2000

func (t *tail) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.last = append(t.last, b...)
	t.last = t.last[max(0, len(t.last)-tailBytes):]
	return len(b), nil
}

func (t *tail) text() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return strings.TrimSpace(string(t.last))
}
