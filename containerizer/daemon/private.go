package daemon

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/internal/pause"
	"mezzo/internal/reexec"
)

// paths holds the file locations of a private containerd, one that mezzo starts itself. The package
// comment shows the layout.
type paths struct {
	dir, config, root, log string // on disk, in Config.Dir
	external               string // in Config.Dir; exists if another containerd is used instead, and contains its socket's path
	run, socket, state     string // in RunDir, which is in memory
	runc                   string // in RunDir; runc's state, kept apart from that of other containerds
}

// RunDir holds a directory for each private containerd of the machine, and the sockets through which
// the root user reaches masters and agents (package access/socket). Containers do not see it.
const RunDir = "/run/mezzo"

// newPaths returns the paths for a Config.Dir.
func newPaths(dir string) paths {
	dir = filepath.Clean(dir)
	sum := sha256.Sum256([]byte(dir))
	run := filepath.Join(RunDir, hex.EncodeToString(sum[:6]))
	return paths{
		dir:    dir,
		config: filepath.Join(dir, "config.toml"),
		root:   filepath.Join(dir, "root"),
		log:    filepath.Join(dir, "containerd.log"),
		run:    run,
		socket: filepath.Join(run, "containerd.sock"),
		state:  filepath.Join(run, "state"),
		runc:   filepath.Join(run, "runc"),

		external: filepath.Join(dir, "external"),
	}
}

// makeDir creates Config.Dir.
func (p paths) makeDir() error {
	// The parent is the agent's work directory. It needs 0711, since tasks open their files below it.
	if err := os.MkdirAll(filepath.Dir(p.dir), 0o711); err != nil {
		return err
	}
	return os.MkdirAll(p.dir, 0o700)
}

// startTries is the number of attempts that startOrFind makes. Two races make retries necessary:
//   - The running containerd may be about to exit.
//   - An earlier agent may have started containerd just before dying. That containerd is not
//     listening yet, but already prevents a second one from starting.
const startTries = 3

// startOrFind connects to the private containerd in cfg.Dir, and starts it if needed.
func startOrFind(ctx context.Context, cfg Config, p paths, log *slog.Logger) (d *Daemon, err error) {
	usersLock, err := p.lockShared(ctx) // shows other processes that this containerd is in use
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, usersLock.Close())
			return
		}
		d.usersLock = usersLock
	}()
	for try := range startTries {
		if try > 0 {
			log.Warn("private containerd does not answer, trying again", "err", err)
			_ = pause.For(ctx, restartPause)
		}
		if d, err = startOrFindOnce(ctx, cfg, p, log); err == nil || ctx.Err() != nil || !errors.Is(err, errs.Unavailable) {
			break
		}
	}
	return d, err
}

// startOrFindOnce is one attempt of startOrFind.
func startOrFindOnce(ctx context.Context, cfg Config, p paths, log *slog.Logger) (*Daemon, error) {
	var proc *process
	if probe(p.socket) != nil { // nothing is listening
		var err error
		if proc, err = start(cfg.Binary, p); err != nil {
			return nil, err
		}
		log.Info("private containerd started", "pid", proc.cmd.Process.Pid, "dir", p.dir)
	}
	c, w, err := newClient(p.socket, cfg.Namespace)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("connect to containerd at %s: %w", p.socket, err), proc.kill())
	}
	d := &Daemon{
		client: c, watchdog: w, address: p.socket, hidden: hiddenDirs(p.dir),
		runcRoot: p.runc, private: true, paths: p, binary: cfg.Binary, proc: proc,
	}
	err = d.awaitReadyOrExit(ctx, p)
	if err == nil {
		err = d.preflight(ctx, log) // this fails if containerd ends meanwhile
	}
	if err != nil {
		return nil, errors.Join(err, c.Close(), proc.kill())
	}
	return d, nil
}

// awaitReadyOrExit waits until containerd is serving. It fails early if the process exits.
func (d *Daemon) awaitReadyOrExit(ctx context.Context, p paths) error {
	if d.proc == nil {
		return d.awaitExistingReady(ctx)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-d.proc.done:
			cancel()
		case <-ctx.Done():
		}
	}()
	err := d.awaitReady(ctx)
	select {
	case <-d.proc.done:
		return fmt.Errorf("private containerd exited during startup (%v), its log %s ends with: %s: %w",
			d.proc.cmd.ProcessState, p.log, tail(p.log), errs.Unavailable)
	default:
		return err
	}
}

// awaitExistingReady waits until a containerd that an earlier process started is ready, and fails if
// it exits first. It is not a child of this process, so its exit is detected through a pidfd.
func (d *Daemon) awaitExistingReady(ctx context.Context) error {
	fd, err := d.pidfd()
	if err != nil {
		return err
	}
	if fd < 0 {
		return fmt.Errorf("containerd at %s has just exited: %w", d.address, errs.Unavailable)
	}
	ctx, cancel := context.WithCancel(ctx)
	var watch sync.WaitGroup
	watch.Go(func() {
		defer unix.Close(fd)
		if awaitExit(ctx, fd) == nil {
			cancel()
		}
	})
	err = d.awaitReady(ctx)
	cancel()
	watch.Wait()
	return err
}

// process is a containerd that this process started and must therefore reap.
type process struct {
	cmd  *exec.Cmd
	done chan struct{} // closed once cmd has exited; cmd.ProcessState is then set
}

// start writes the configuration and starts containerd, without waiting for it to become ready.
func start(binary string, p paths) (*process, error) {
	path, err := exec.LookPath(binary)
	if err != nil {
		return nil, fmt.Errorf("no containerd on this machine: %w: install it (Debian: apt install containerd runc) "+
			"or name a running one's socket with --containerd: %w", err, errs.NotFound)
	}
	err = os.MkdirAll(p.root, 0o700)
	// Everyone must be able to traverse these directories: in a user namespace, a container's root
	// is an unprivileged user, and its root directory is below p.state.
	for _, dir := range []string{RunDir, p.run, p.state} {
		err = errors.Join(err, os.MkdirAll(dir, 0o711), os.Chmod(dir, 0o711))
	}
	err = errors.Join(err, os.MkdirAll(p.runc, 0o700))
	if err != nil {
		return nil, fmt.Errorf("private containerd: %w", err)
	}
	if old, _ := os.ReadFile(p.config); string(old) != p.toml() { // a needless write would fail on a full disk
		if err := os.WriteFile(p.config, []byte(p.toml()), 0o600); err != nil {
			return nil, fmt.Errorf("private containerd: %w", err)
		}
	}
	logFile, err := os.OpenFile(p.log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, fmt.Errorf("private containerd: %w", err)
	}
	defer logFile.Close()

	// containerd and its shims must outlive the agent's unit. Shims and loggers ignore SIGTERM, and the short timeout keeps
	// them from holding up a shutdown after the tasks' end. The kernel never reclaims MemoryMin, whatever the tasks do.
	scope := reexec.Scope("containerd", "TasksMax=infinity", "TimeoutStopSec=10s", "MemoryMin=128M")
	args := append(scope, path, "--config", p.config)
	cmd := exec.Command(args[0], args[1:]...) // It inherits PATH, so its shims find the runc that the agent has checked.
	cmd.Stdout, cmd.Stderr, cmd.Dir = logFile, logFile, "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", path, err)
	}
	proc := &process{cmd: cmd, done: make(chan struct{})}
	go func() {
		defer close(proc.done)
		_ = cmd.Wait() // how it ended is in cmd.ProcessState
	}()
	return proc, nil
}

// kill kills a containerd that never answered. p may be nil.
func (p *process) kill() error {
	if p == nil {
		return nil
	}
	if err := p.cmd.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	<-p.done
	return nil
}

// toml returns containerd's configuration. Format 2 works with 1.6 and with 2.x. It disables
// everything for Kubernetes; containerd ignores names of plugins that it lacks.
func (p paths) toml() string {
	return fmt.Sprintf(`# Written by mezzo at each start of its private containerd.
version = 2
root = %q
state = %q
oom_score = -900
disabled_plugins = [
  "io.containerd.grpc.v1.cri", "io.containerd.cri.v1.images", "io.containerd.cri.v1.runtime",
  "io.containerd.podsandbox.controller.v1.podsandbox", "io.containerd.nri.v1.nri",
  "io.containerd.internal.v1.opt", "io.containerd.internal.v1.restart",
  "io.containerd.monitor.v1.cgroups", "io.containerd.monitor.task.v1.cgroups",
  "io.containerd.snapshotter.v1.aufs", "io.containerd.snapshotter.v1.blockfile", "io.containerd.snapshotter.v1.btrfs",
  "io.containerd.snapshotter.v1.devmapper", "io.containerd.snapshotter.v1.erofs", "io.containerd.snapshotter.v1.zfs",
  "io.containerd.tracing.processor.v1.otlp", "io.containerd.internal.v1.tracing",
]
[grpc]
address = %q
[debug]
level = "warn" # at "info", each container adds 1.4 KB to a log that is never rotated
[plugins."io.containerd.gc.v1.scheduler"]
pause_threshold = 0.002 # the collector's share of the time; with 0.02, it runs and syncs for almost every short task
`, p.root, p.state, p.socket)
}

// Stop terminates a private containerd and waits for it to exit. Tasks and their shims keep running.
// Stop does nothing if the containerd is not private.
func (d *Daemon) Stop(ctx context.Context) error {
	d.stopSupervisor()
	return d.signalAndWait(ctx, unix.SIGTERM)
}

// StopPrivate is Stop for the private containerd of a Config.Dir, without a connection. It reports whether one was running.
func StopPrivate(ctx context.Context, dir string) (stopped bool, err error) {
	d := &Daemon{private: true, address: newPaths(dir).socket}
	if probe(d.address) != nil {
		return false, nil
	}
	err = d.signalAndWait(ctx, unix.SIGTERM)
	return err == nil, err
}

// Kill sends SIGKILL to a private containerd, to simulate a crash, and waits for it to exit. Unlike
// Stop, it does not prevent a restart by Config.AutoRestart.
func (d *Daemon) Kill(ctx context.Context) error { return d.signalAndWait(ctx, unix.SIGKILL) }

// signalAndWait signals a private containerd, and waits until it has exited.
func (d *Daemon) signalAndWait(ctx context.Context, sig unix.Signal) error {
	if !d.private {
		return nil
	}
	fd, err := d.pidfd()
	if fd < 0 || err != nil {
		return err
	}
	defer unix.Close(fd)
	if err := unix.PidfdSendSignal(fd, sig, nil, 0); err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("signal private containerd: %w", err)
	}
	return awaitExit(ctx, fd)
}

// pidfd returns a pidfd for the process that listens on containerd's socket, or -1 if there is none.
// The process may have been started by an earlier agent.
func (d *Daemon) pidfd() (int, error) {
	pid, err := listenerPID(d.address)
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ECONNREFUSED) {
		return -1, nil
	}
	if err != nil {
		return -1, fmt.Errorf("find private containerd: %w", err)
	}
	fd, err := unix.PidfdOpen(pid, 0)
	if errors.Is(err, unix.ESRCH) {
		return -1, nil
	}
	if err != nil {
		return -1, fmt.Errorf("find private containerd, pid %d: %w", pid, err)
	}
	if again, _ := listenerPID(d.address); again != pid { // containerd has exited, and another process may have its ID
		unix.Close(fd)
		return d.pidfd()
	}
	return fd, nil
}

// restartPause is the shortest time between two starts of containerd.
const restartPause = time.Second

// supervise restarts a private containerd whenever it exits, until ctx is done.
func (d *Daemon) supervise(ctx context.Context, log *slog.Logger) {
	for ctx.Err() == nil {
		if err := d.superviseOnce(ctx, log); err != nil && ctx.Err() == nil {
			log.Error("cannot restart the private containerd, trying again", "err", err)
		}
		_ = pause.For(ctx, restartPause)
	}
}

// superviseOnce starts containerd if it is not running, and waits for it to exit.
func (d *Daemon) superviseOnce(ctx context.Context, log *slog.Logger) error {
	fd, err := d.pidfd()
	if err != nil {
		return err
	}
	if fd >= 0 {
		defer unix.Close(fd)
		return awaitExit(ctx, fd)
	}
	log.Error("private containerd exited, restarting it", "dir", d.paths.dir)
	proc, err := start(d.binary, d.paths)
	if err != nil {
		return err
	}
	select {
	case <-proc.done:
		return fmt.Errorf("containerd exited (%v), its log %s ends with: %s", proc.cmd.ProcessState, d.paths.log, tail(d.paths.log))
	case <-ctx.Done():
		return nil
	}
}

// listenerPID returns the ID of the process that listens on a unix socket.
func listenerPID(socket string) (int, error) {
	c, err := net.Dial("unix", socket)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	raw, err := c.(*net.UnixConn).SyscallConn()
	if err != nil {
		return 0, err
	}
	var cred *unix.Ucred
	var credErr error
	if err := raw.Control(func(fd uintptr) {
		cred, credErr = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
	}); err != nil {
		return 0, err
	}
	if credErr != nil {
		return 0, credErr
	}
	return int(cred.Pid), nil
}

// awaitExit waits until the process that the pidfd fd refers to has exited.
func awaitExit(ctx context.Context, fd int) error {
	// Go's poller waits without waking a thread. It needs a non-blocking file, which gets a descriptor of its own.
	own, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("wait for containerd to exit: %w", err)
	}
	err = unix.SetNonblock(own, true)
	f := os.NewFile(uintptr(own), "pidfd")
	defer f.Close()
	defer context.AfterFunc(ctx, func() { _ = f.SetReadDeadline(time.Now()) })() // fails only once f is closed
	raw, rawErr := f.SyscallConn()
	if err = errors.Join(err, rawErr); err == nil {
		err = raw.Read(hasExited)
	}
	if err != nil {
		return fmt.Errorf("wait for containerd to exit: %w", cmp.Or(ctx.Err(), err))
	}
	return nil
}

// hasExited reports whether the process of a pidfd has exited.
func hasExited(pidfd uintptr) bool {
	for {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(pidfd), Events: unix.POLLIN}}, 0)
		if !errors.Is(err, unix.EINTR) {
			return n > 0
		}
	}
}

// tail returns the last bytes of a log file, for use in an error message.
func tail(path string) string {
	f, err := os.Open(path)
	if err != nil {
		return err.Error()
	}
	defer f.Close()
	const maxBytes = 600
	if st, err := f.Stat(); err == nil && st.Size() > maxBytes {
		f.Seek(-maxBytes, io.SeekEnd)
	}
	b, _ := io.ReadAll(f)
	return strings.TrimSpace(string(b))
}
