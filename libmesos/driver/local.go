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

	"mezzo/election"
	"mezzo/internal/errs"
)

const (
	// localMaster is the name of a master with which a driver starts its own cluster.
	localMaster = "local"
	// localPatience is the time that this cluster may take to start, and to stop.
	localPatience = time.Minute
	// localGreeting is the text that `mezzo local` prints before its master's address.
	localGreeting = "mezzo is up at http://"
)

// detect returns a detector for the master that a framework names, and a function to call
// when the driver ends.
func detect(ctx context.Context, master string) (election.Detector, func(), error) {
	leave := func() {}
	if master == localMaster {
		l, err := startLocal(ctx)
		if err != nil {
			return nil, nil, fmt.Errorf("master %q: %w", master, err)
		}
		master, leave = l.addr, l.stop
	}
	d, err := election.Parse(master)
	return d, leave, err
}

// local is a child process `mezzo local`. It has a port and a work_dir of its own, and
// ends with this process at the latest.
type local struct {
	addr string // address of its master
	dir  string // its work_dir, removed after its end
	cmd  *exec.Cmd
	done chan struct{} // closed when it has ended, and dir is gone
	logs tail          // the end of its log
}

func startLocal(ctx context.Context) (*local, error) {
	program, err := exec.LookPath("mezzo")
	if err != nil {
		return nil, fmt.Errorf("mezzo is not in PATH: install it to run a local cluster, or name a running master as host:port: %w",
			errs.NotFound)
	}
	dir, err := os.MkdirTemp("", "mezzo")
	if err != nil {
		return nil, err
	}
	l := &local{dir: dir, done: make(chan struct{})}
	l.cmd = exec.Command(program, "local", "--ip=127.0.0.1", "--port=0", "--work_dir="+dir)
	l.cmd.Env = os.Environ() // MESOS_RESOURCES and the like are its flags
	if library := os.Getenv("MESOS_NATIVE_JAVA_LIBRARY"); library != "" && os.Getenv("MEZZO_LIBMESOS") == "" {
		l.cmd.Env = append(l.cmd.Env, "MEZZO_LIBMESOS="+library)
	}
	// Ctrl-C is for the framework, which may want to end its tasks itself.
	l.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM}
	l.cmd.Stderr = &l.logs
	out, said, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, os.Remove(dir))
	}
	l.cmd.Stdout = said
	started := make(chan error)
	go func() {
		// The kernel ends the child with the thread that started it.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := l.cmd.Start()
		said.Close()
		started <- err
		if err == nil {
			_ = l.cmd.Wait() // the log says why it ended
		}
		os.RemoveAll(dir)
		close(l.done)
	}()
	if err := <-started; err != nil {
		out.Close()
		return nil, err
	}
	up := make(chan string, 1)
	go func() {
		defer close(up)
		defer out.Close()
		for lines := bufio.NewScanner(out); lines.Scan(); {
			if rest, ok := strings.CutPrefix(lines.Text(), localGreeting); ok {
				up <- strings.Fields(rest + " ")[0]
				break
			}
		}
		_, _ = io.Copy(io.Discard, out) // more output must not block it
	}()
	ctx, cancel := context.WithTimeout(ctx, localPatience)
	defer cancel()
	select {
	case addr, ok := <-up:
		if ok {
			l.addr = addr
			return l, nil
		}
		<-l.done
		return nil, fmt.Errorf("`%s local` ended: %s: %w", program, cmp.Or(l.logs.text(), "it printed nothing"), errs.Unavailable)
	case <-ctx.Done():
		l.stop()
		return nil, fmt.Errorf("`%s local` is not up after %v: %s: %w", program, localPatience, l.logs.text(), errs.Unavailable)
	}
}

// stop ends the cluster with its tasks.
func (l *local) stop() {
	_ = l.cmd.Process.Signal(syscall.SIGTERM) // it may have ended
	select {
	case <-l.done:
	case <-time.After(localPatience):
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
