package daemon

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	containerd "github.com/containerd/containerd/v2/client"

	"mezzo/api/errs"
)

// Special values of Config.Address.
const (
	// SystemAddress is where a distribution's containerd listens.
	SystemAddress = "/run/containerd/containerd.sock"
	// Private asks for a private containerd, even if another one runs on the machine.
	Private = "private"
)

// Config chooses a containerd. All fields are optional, except that Dir is required unless Address is a socket.
type Config struct {
	// Address is the socket of a running containerd, or Private. If it is empty, Connect uses the
	// containerd that was last used with Dir, and fails if that is not a private one and is down. With a new
	// Dir, it tries the system's containerd, and falls back on starting a private one.
	Address string
	// Dir is the directory of a private containerd, an absolute path. It also records which containerd was used.
	Dir string
	// Namespace is the client's default namespace. Empty: DefaultNamespace.
	Namespace string
	// Binary is the program of a private containerd. Empty: "containerd" in PATH.
	Binary string
	// AutoRestart restarts a private containerd whenever it exits, until Stop or Close is called.
	AutoRestart bool
	// Running returns the IDs of the containers that may still run in the containerd that was last used with Dir. If
	// it returns some, or fails, Connect refuses to switch to another containerd.
	Running func() ([]string, error)
}

// DefaultNamespace is the containerd namespace of everything that mezzo creates.
const DefaultNamespace = "mezzo"

// Daemon is a connection to a containerd, either an existing one or a private one that mezzo starts
// itself (see the package comment).
type Daemon struct {
	// These never change after Connect.
	client   *containerd.Client
	address  string    // path of containerd's socket
	hidden   []string  // directories that no container may see
	runcRoot string    // runc's state directory; empty for runc's default
	version  string    // as containerd reports it, "v2.0.1"
	storage  storage   // where containerd keeps its data
	watchdog *watchdog // pings containerd, and ends calls that it does not answer

	// The following are only set for a private containerd.
	private   bool
	usersLock *os.File // shared flock that shows other processes that containerd is still in use
	paths     paths    // paths of its files and its socket
	binary    string   // the program to run when it is restarted
	proc      *process // containerd's process; nil if another mezzo process started it

	cancelSupervisor context.CancelFunc // stops the goroutines that watch and restart containerd
	supervisor       sync.WaitGroup     // waits for those goroutines
}

// Connect returns a connection to the containerd that cfg chooses, once it has answered. It logs
// the version that it finds.
//
// Errors: errs.Invalid if cfg is invalid, errs.NotFound if nothing listens at Address or no
// containerd is installed, errs.Unavailable if it does not answer in time, errs.Conflict if tasks may
// still run in another one.
func Connect(ctx context.Context, cfg Config, log *slog.Logger) (*Daemon, error) {
	log = log.With("component", "containerd")
	if cfg.Namespace == "" {
		cfg.Namespace = DefaultNamespace
	}
	if cfg.Binary == "" {
		cfg.Binary = "containerd"
	}
	// RunDir holds sockets that containers must not see. Create it now, because a directory can be
	// hidden from a container only if it exists when the container starts. Users other than root
	// usually can't create it, so their error is ignored.
	if err := os.MkdirAll(RunDir, 0o711); err != nil && os.Geteuid() == 0 {
		return nil, fmt.Errorf("make the directory for sockets: %w", err)
	}
	d, err := connect(ctx, cfg, log)
	if err != nil {
		return nil, err
	}
	if cfg.Dir != "" {
		if err := newPaths(cfg.Dir).remember(d); err != nil { // not fatal: an agent must start on a full disk, to free it
			log.Warn("can't record which containerd is in use; name it with --containerd", "address", d.address, "err", err)
		}
	}
	// The supervisor outlives the caller's context. Stop and Close cancel it.
	ctx, d.cancelSupervisor = context.WithCancel(context.WithoutCancel(ctx))
	d.supervisor.Go(func() { d.watchdog.run(ctx, d.client) })
	d.supervisor.Go(func() { d.storage.keepReserve(ctx) })
	if d.private && cfg.AutoRestart {
		d.supervisor.Go(func() { d.supervise(ctx, log) })
	}
	return d, nil
}

// connect finds or starts the containerd.
func connect(ctx context.Context, cfg Config, log *slog.Logger) (*Daemon, error) {
	if cfg.Address != "" && cfg.Address != Private {
		return dialChosen(ctx, cfg, log)
	}
	if !filepath.IsAbs(cfg.Dir) {
		return nil, fmt.Errorf("private containerd: directory %q is not an absolute path: %w", cfg.Dir, errs.Invalid)
	}
	p := newPaths(cfg.Dir)
	last, err := p.lastUsed()
	switch {
	case cfg.Address == Private, last == Private:
	case err != nil:
		return nil, err
	case last == "":
		if d, err := dial(ctx, SystemAddress, cfg.Namespace, log); err == nil {
			return d, nil
		}
	default:
		d, err := dial(ctx, last, cfg.Namespace, log)
		if err != nil {
			return nil, fmt.Errorf("this agent's tasks are in the containerd that it used before, which is down. Start that containerd. "+
				"If no task runs, you can choose another, as with --containerd=private: %w", err)
		}
		return d, nil
	}
	if last != Private {
		if err := checkSwitch(ctx, cfg, last, nil); err != nil {
			return nil, err
		}
	}
	return startOrFind(ctx, cfg, p, log)
}

// dial connects to a containerd that is expected to run.
func dial(ctx context.Context, address, namespace string, log *slog.Logger) (*Daemon, error) {
	if err := probe(address); err != nil {
		return nil, err
	}
	c, w, err := newClient(address, namespace)
	if err != nil {
		return nil, fmt.Errorf("connect to containerd at %s: %w", address, err)
	}
	d := &Daemon{client: c, watchdog: w, address: address, hidden: hiddenDirs(filepath.Dir(address))}
	err = d.awaitReady(ctx)
	if err == nil {
		err = d.preflight(ctx, log)
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return d, nil
}

// probe returns nil if a process is listening on the socket, and otherwise an error that explains
// why the connection failed. It does not retry.
func probe(address string) error {
	c, err := net.DialTimeout("unix", address, 5*time.Second)
	switch {
	case err == nil:
		return c.Close()
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("containerd at %s: %w: run this as root", address, err)
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("containerd at %s: there is no such socket, start containerd or name another one: %w",
			address, errs.NotFound)
	default:
		return fmt.Errorf("containerd at %s does not answer: %w: %w", address, err, errs.Unavailable)
	}
}

// readyTimeout is how long containerd may take to start serving. Delays of 10 s have been seen on a
// cold, loaded machine.
const readyTimeout = 60 * time.Second

// awaitReady waits until containerd reports that it is serving.
func (d *Daemon) awaitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	if ok, err := d.client.IsServing(ctx); err != nil || !ok {
		return fmt.Errorf("containerd at %s does not answer: %w: %w", d.address, errors.Join(err, ctx.Err()), errs.Unavailable)
	}
	return nil
}

// Client returns the connection. It reconnects by itself when containerd restarts.
func (d *Daemon) Client() *containerd.Client { return d.client }

// Address returns the path of containerd's socket.
func (d *Daemon) Address() string { return d.address }

// Version returns the version of containerd at the time of Connect, such as "v2.0.1".
func (d *Daemon) Version() string { return d.version }

// Private reports whether this containerd is the agent's own.
func (d *Daemon) Private() bool { return d.private }

// RuncRoot returns the directory in which the OCI runtime must keep its state, so that two containerds
// don't mix theirs. Empty: the shim's default.
func (d *Daemon) RuncRoot() string { return d.runcRoot }

// Hidden returns the directories that no container may see: access to containerd's socket or
// files makes a process root on the host.
func (d *Daemon) Hidden() []string { return d.hidden }

// hiddenDirs returns the directories to hide from containers. ownDir belongs to the containerd in
// use. The rest belong to others that may run on the machine: the system's and the private ones.
func hiddenDirs(ownDir string) []string {
	return []string{ownDir, "/run/containerd", "/var/lib/containerd", RunDir}
}

// Close closes the connection. A private containerd and all tasks continue.
func (d *Daemon) Close() error {
	d.stopSupervisor()
	err := d.client.Close()
	if d.usersLock != nil {
		err = errors.Join(err, d.usersLock.Close())
	}
	return err
}

// stopSupervisor stops the goroutines that watch and restart containerd, and waits for them to return.
func (d *Daemon) stopSupervisor() {
	if d.cancelSupervisor != nil {
		d.cancelSupervisor()
	}
	d.supervisor.Wait()
}
