package cni

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/containernetworking/cni/pkg/invoke"
	"github.com/containernetworking/cni/pkg/types"
	"github.com/containernetworking/cni/pkg/version"

	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
)

const (
	// runningFile exists in a container's directory while a plugin runs. It holds the ID of the plugin's
	// process group, and the plugin inherits a lock on it.
	runningFile = "running"
	// maxOutput is the most bytes that the agent keeps of a plugin's stdout, and of its stderr.
	maxOutput = 1 << 20
	// systemPath is appended to the plugins' PATH, in which they look for iptables.
	systemPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
)

// runner runs the plugins of one container for libcni. Unlike libcni's own, it has a deadline, kills the
// programs that a plugin has started too, and lets a restarted agent find a plugin that is still running.
type runner struct {
	version.PluginDecoder
	dir     string // the container's directory
	timeout time.Duration

	// If keepGoing is set, ExecPlugin adds its errors to failures instead of returning them. Otherwise libcni
	// would skip the DEL of the remaining plugins.
	keepGoing bool
	failures  error
}

func (n *Networks) newRunner(id ids.ContainerID) *runner {
	return &runner{dir: n.dir(id), timeout: n.cfg.Timeout}
}

// FindInPath implements invoke.Exec.
func (*runner) FindInPath(plugin string, dirs []string) (string, error) {
	return invoke.FindInPath(plugin, dirs)
}

// ExecPlugin implements invoke.Exec.
func (r *runner) ExecPlugin(ctx context.Context, path string, stdin []byte, env []string) ([]byte, error) {
	out, err := r.run(ctx, path, stdin, env)
	if err != nil && r.keepGoing {
		r.failures = errors.Join(r.failures, fmt.Errorf("plugin %s: %w", filepath.Base(path), err))
		return nil, nil
	}
	return out, err
}

// run runs one plugin, and returns its stdout.
func (r *runner) run(ctx context.Context, path string, stdin []byte, env []string) ([]byte, error) {
	running, err := os.OpenFile(filepath.Join(r.dir, runningFile), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	defer os.Remove(running.Name())
	defer running.Close()
	if err := syscall.Flock(int(running.Fd()), syscall.LOCK_EX); err != nil {
		return nil, err
	}

	limited, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	var stdout, stderr cappedBuffer
	cmd := exec.CommandContext(limited, path)
	cmd.Env = append(env, "PATH="+strings.TrimPrefix(os.Getenv("PATH")+":"+systemPath, ":"))
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	cmd.ExtraFiles = []*os.File{running}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = 5 * time.Second // a daemon that the plugin has started may keep its output open
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("%w: %w", err, errs.Unavailable)
	}
	// The plugin can do nothing without its input, so the ID is in the file before it matters.
	_, noteErr := running.WriteString(strconv.Itoa(cmd.Process.Pid))
	go func() {
		defer input.Close()
		if noteErr == nil {
			_, _ = input.Write(stdin) // a plugin that does not read it fails, or times out
		}
	}()
	err = cmd.Wait()
	switch {
	case noteErr != nil:
		return nil, noteErr
	case err == nil || errors.Is(err, exec.ErrWaitDelay):
		return stdout.data, nil
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case limited.Err() != nil:
		return nil, fmt.Errorf("%s did not end within %s and was killed; check the daemon or server that it waits for: %w",
			path, r.timeout, errs.Unavailable)
	}
	var reported types.Error
	if json.Unmarshal(stdout.data, &reported) == nil && reported.Msg != "" {
		return nil, fmt.Errorf("%.1000s: %w", reported.Error(), errs.Unavailable)
	}
	return nil, fmt.Errorf("%w: %.1000q: %w", err, bytes.TrimSpace(stderr.data), errs.Unavailable)
}

// awaitOrphan waits for a plugin that a killed agent has left running, and kills it after the timeout.
// A DEL that overtook its ADD would release nothing.
func (r *runner) awaitOrphan(ctx context.Context) error {
	running, err := os.Open(filepath.Join(r.dir, runningFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer running.Close()
	poll := time.NewTicker(20 * time.Millisecond)
	defer poll.Stop()
	deadline := time.NewTimer(r.timeout)
	defer deadline.Stop()
	for syscall.Flock(int(running.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-poll.C:
		case <-deadline.C:
			text, _ := io.ReadAll(running)
			if group, _ := strconv.Atoi(string(text)); group > 1 && groupHolds(group, running) {
				_ = syscall.Kill(-group, syscall.SIGKILL) // it may just have ended
			}
			return os.Remove(running.Name())
		}
	}
	return os.Remove(running.Name())
}

// groupHolds reports whether a process of a process group has the file open. The lock alone does not prove that the group is still
// the plugin's: a daemon that has left the group can hold the lock, while another program has got the group's ID.
func groupHolds(group int, file *os.File) bool {
	want, err := file.Stat()
	if err != nil {
		return false
	}
	entries, _ := os.ReadDir("/proc") // without them, nothing is killed
	for _, e := range entries {
		pid, _ := strconv.Atoi(e.Name())
		if its, err := syscall.Getpgid(pid); pid == 0 || err != nil || its != group {
			continue
		}
		fds, _ := filepath.Glob(filepath.Join("/proc", e.Name(), "fd/*")) // the pattern is valid
		for _, fd := range fds {
			// Look at the name first, because Stat would hang on a file of a dead file server.
			if path, _ := os.Readlink(fd); filepath.Base(path) != runningFile {
				continue
			}
			if has, err := os.Stat(fd); err == nil && os.SameFile(has, want) {
				return true
			}
		}
	}
	return false
}

// cappedBuffer keeps the first maxOutput bytes that are written to it.
type cappedBuffer struct{ data []byte }

func (b *cappedBuffer) Write(p []byte) (int, error) {
	b.data = append(b.data, p[:min(len(p), maxOutput-len(b.data))]...)
	return len(p), nil
}
