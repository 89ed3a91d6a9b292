package containerizer

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"github.com/moby/sys/signal"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/internal/tenantfs"
)

// Wait blocks until a container has exited. It returns the exit code, the resource limit that caused
// the exit (if any) and the final usage. By then, all output has been written to the sandbox, or its
// files are marked as incomplete. Until the container is destroyed, Wait may be called any number of
// times: concurrently, and after a restart of the agent.
//
// Errors: errs.NotFound if there is no such container. After another error, call it again.
func (c *Containerizer) Wait(ctx context.Context, id ids.ContainerID) (Termination, error) {
	return c.WaitAndTell(ctx, id, func() {})
}

// WaitAndTell is Wait, and calls exited as soon as it has the exit code. The rest can take half a minute.
func (c *Containerizer) WaitAndTell(ctx context.Context, id ids.ContainerID, exited func()) (Termination, error) {
	// Register as a waiter, so that a concurrent Destroy saves the Termination for this call. The
	// lock is acquired only after the exit, because holding it while waiting would block Destroy.
	entry := c.locks.enter(id)
	defer c.locks.leave(id, entry)
	c.locks.addWaiters(entry, 1)
	defer c.locks.addWaiters(entry, -1)

	x, waitErr := c.engine.wait(ctx, id)
	if ctx.Err() != nil {
		return Termination{}, fmt.Errorf("wait for container %s: %w", id, ctx.Err())
	}
	if waitErr == nil && !x.unknown {
		exited()
	}
	release, err := entry.acquire(ctx)
	if err != nil {
		return Termination{}, fmt.Errorf("wait for container %s: %w", id, err)
	}
	defer release()
	if end := c.locks.termination(entry); end != nil {
		return *end, nil // a concurrent Destroy collected this before it removed the container
	}
	if waitErr != nil {
		return Termination{}, fmt.Errorf("wait for container %s: %w", id, waitErr)
	}
	end, err := c.termination(ctx, id, x)
	if err != nil {
		return Termination{}, fmt.Errorf("wait for container %s: %w", id, err)
	}
	if !x.unknown {
		c.exited.Store(id, nil)
	}
	return end, nil
}

// termination waits for the remaining output of an exited container and builds its Termination.
// Other details that can't be collected are logged and omitted, because the caller must learn of the
// exit regardless.
func (c *Containerizer) termination(ctx context.Context, id ids.ContainerID, x exit) (Termination, error) {
	log := c.log.With("container_id", id)
	end := Termination{Code: x.code, At: x.at, Unknown: x.unknown}
	if err := c.isolators.ReleaseHelpers(id); err != nil {
		log.Debug("cannot remove the limits of the logger", "err", err)
	}
	if err := c.settleOutput(ctx, id); err != nil {
		return Termination{}, err
	}
	if !x.unknown { // Otherwise the container may still run. Nobody who learns of the exit must see files change.
		end.LacksFiles = !c.settleDirectory(id)
	}
	if end.Code != 0 {
		if rec, err := c.engine.find(ctx, id); err == nil {
			end.Hint = hintFor(rec)
		}
	}
	var err error
	if end.Limitation, err = c.isolators.Explain(ctx, id); err != nil {
		log.Warn("cannot find out whether a limit ended the container", "err", err)
	}
	if end.Usage, err = c.Usage(ctx, id); err != nil {
		log.Debug("cannot measure the container's last usage", "err", err)
	}
	log.Info("container ended", "code", end.Code, "unknown", end.Unknown, "limitation", end.Limitation)
	return end, nil
}

// stopSignal returns the signal that asks a container to end: the Spec's, or the image's
// STOPSIGNAL, or SIGTERM.
func stopSignal(s *Spec, c *ocispec.ImageConfig) syscall.Signal {
	if s.StopSignal > 0 {
		return syscall.Signal(s.StopSignal)
	}
	if c != nil && c.StopSignal != "" {
		if sig, err := signal.ParseSignal(c.StopSignal); err == nil && sig > 0 {
			return sig
		}
	}
	return syscall.SIGTERM
}

// PlainTERM makes Signal send SIGTERM itself, also to a container that has another stop signal.
const PlainTERM = -syscall.SIGTERM

// Signal sends a signal to the container's main process. SIGTERM becomes the container's stop signal (see
// Spec.StopSignal). A process that has exited is not an error.
//
// If the main process dies of the signal, the init sends it to the processes that are left, and waits
// for them. A main process that is PID 1 itself receives only the signals that it handles.
//
// SIGKILL kills all processes. If an isolator supports killing, this works even while containerd
// is down.
//
// Errors: errs.NotFound if there is no such container.
func (c *Containerizer) Signal(ctx context.Context, id ids.ContainerID, sig syscall.Signal) error {
	killed := false
	if sig == syscall.SIGKILL {
		killed = c.isolators.Kill(ctx, id) == nil // on failure, engine.kill is the fallback
	}
	// If an isolator has killed the container, ignore the engine's errors, except for NotFound.
	if err := c.engine.kill(ctx, id, int(sig)); err != nil && (!killed || errors.Is(err, errs.NotFound)) {
		return fmt.Errorf("signal container %s: %w", id, err)
	}
	return nil
}

// Destroy kills all processes in a container and removes everything that was created for it, except
// its sandbox. It cancels a Launch in progress. It is idempotent: a container that does not exist is
// not an error. To avoid leaving a container half removed, Destroy ignores the cancellation of ctx
// and uses its own timeout of one minute.
func (c *Containerizer) Destroy(ctx context.Context, id ids.ContainerID) error {
	entry := c.locks.enter(id)
	defer c.locks.leave(id, entry)
	c.locks.abortLaunch(entry, errDestroyed)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
	defer cancel()
	release, err := entry.acquire(ctx)
	if err != nil {
		return fmt.Errorf("destroy container %s: %w", id, err)
	}
	defer release()
	if err := c.remove(ctx, id, entry); err != nil {
		return fmt.Errorf("destroy container %s: %w", id, err)
	}
	return nil
}

// remove does the work of Destroy. The caller must hold the container's lock. entry receives the
// Termination for concurrent Wait calls; it is nil when Launch cleans up after an unsuccessful
// attempt.
func (c *Containerizer) remove(ctx context.Context, id ids.ContainerID, entry *lockEntry) error {
	// Kill through the isolators first, because that works even while containerd is down.
	killErr := c.isolators.Kill(ctx, id)
	if errors.Is(killErr, errs.Unsupported) {
		killErr = nil // no isolator can kill, so killAndWait does it
	}
	now, err := c.stateForRemoval(ctx, id)
	if err != nil && !errors.Is(err, errs.NotFound) {
		return errors.Join(killErr, err)
	}
	// Wait calls in progress need the exit of a stopped container too.
	if now != absent && (now != stopped || c.awaited(entry)) {
		if err := c.killAndWait(ctx, id, entry); err != nil {
			return errors.Join(killErr, err)
		}
	}
	if err := c.engine.remove(ctx, id); err != nil {
		return errors.Join(killErr, err)
	}
	c.removeDirectory(id)
	c.releaseCache(id)
	return errors.Join(killErr, c.isolators.Cleanup(ctx, id), c.marks.remove(id), c.cfg.secretsDir(id).release(),
		c.cfg.sharesDir(id).release(), c.etc.Remove(string(id)), tenantfs.RemoveAll(c.cfg.imageVolumesDir(id)), c.bundles.Release(string(id)),
		c.networks.store.Leave(ctx, id))
}

// stateForRemoval returns the state of a container's first process. The first removal after Wait needs no call to the engine for that.
func (c *Containerizer) stateForRemoval(ctx context.Context, id ids.ContainerID) (state, error) {
	if _, known := c.exited.LoadAndDelete(id); known {
		return stopped, nil
	}
	rec, err := c.engine.find(ctx, id)
	return rec.state, err
}

// killAndWait kills the container's process and waits for it to exit. If Wait calls are in progress,
// it stores the Termination in entry for them.
func (c *Containerizer) killAndWait(ctx context.Context, id ids.ContainerID, entry *lockEntry) error {
	if err := c.engine.kill(ctx, id, int(syscall.SIGKILL)); err != nil {
		return err
	}
	x, err := c.engine.wait(ctx, id)
	if err != nil {
		return fmt.Errorf("wait for exit: %w", err)
	}
	if c.awaited(entry) {
		end, err := c.termination(ctx, id, x)
		if err != nil {
			return err
		}
		c.locks.setTermination(entry, &end)
	}
	return nil
}

// awaited reports whether a Wait call is in progress for the container of entry, which may be nil.
func (c *Containerizer) awaited(entry *lockEntry) bool {
	return entry != nil && c.locks.hasWaiters(entry)
}
