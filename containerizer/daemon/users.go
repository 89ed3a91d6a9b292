package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/containerd/containerd/v2/pkg/namespaces"
	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/internal/pause"
)

// A private containerd is one that mezzo started itself.
//
// It may be stopped only when no process uses it and it has no containers. Each
// connected process holds a shared flock on the file "users" in containerd's directory; the kernel
// releases the lock if the process dies. CloseAndStopIfUnused tries to upgrade to an exclusive lock.
// If that succeeds, the process is the last user and may stop containerd. An agent that starts at
// that moment waits for its shared lock and then starts a new containerd, instead of connecting to
// one that is about to exit.

// usersPoll is the pause between two attempts to get the lock.
const usersPoll = 20 * time.Millisecond

// lockShared registers this process as a user of the private containerd by taking the shared lock.
// Closing the returned file releases the lock.
func (p paths) lockShared(ctx context.Context) (*os.File, error) {
	if err := p.makeDir(); err != nil {
		return nil, fmt.Errorf("private containerd: %w", err)
	}
	f, err := os.OpenFile(filepath.Join(p.dir, "users"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("private containerd: %w", err)
	}
	for {
		err := syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB)
		if err == nil {
			return f, nil
		}
		if !errors.Is(err, syscall.EWOULDBLOCK) && !errors.Is(err, syscall.EINTR) {
			return nil, errors.Join(fmt.Errorf("lock %s: %w", f.Name(), err), f.Close())
		}
		if pause.For(ctx, usersPoll) != nil {
			err := fmt.Errorf("another process is stopping the private containerd, try again: %w: %w", ctx.Err(), errs.Unavailable)
			return nil, errors.Join(err, f.Close())
		}
	}
}

// CloseAndStopIfUnused closes the connection like Close. It also stops a private containerd that has no container
// and no other user.
func (d *Daemon) CloseAndStopIfUnused(ctx context.Context) error {
	err := d.stopIfUnused(ctx)
	return errors.Join(err, d.Close())
}

// stopIfUnused stops a private containerd that has no container and no other user.
func (d *Daemon) stopIfUnused(ctx context.Context) error {
	if !d.private {
		return nil
	}
	err := syscall.Flock(int(d.usersLock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return nil // another process uses it
	}
	if err != nil {
		return fmt.Errorf("lock %s: %w", d.usersLock.Name(), err)
	}
	d.stopSupervisor()   // or it would restart containerd
	fd, err := d.pidfd() // only to learn whether containerd is running
	if fd < 0 || err != nil {
		return err // nil if containerd has already exited
	}
	unix.Close(fd)
	if empty, err := d.empty(ctx); err != nil || !empty {
		return err
	}
	return d.Stop(ctx)
}

// empty reports whether containerd has no container, in any namespace.
func (d *Daemon) empty(ctx context.Context) (bool, error) {
	spaces, err := d.client.NamespaceService().List(ctx)
	if err != nil {
		return false, fmt.Errorf("list the namespaces of containerd: %w", err)
	}
	for _, space := range spaces {
		all, err := d.client.ContainerService().List(namespaces.WithNamespace(ctx, space))
		if err != nil {
			return false, fmt.Errorf("list the containers of containerd: %w", err)
		}
		if len(all) > 0 {
			return false, nil
		}
	}
	return true, nil
}
