package containerizer

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/moby/sys/signal"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"mezzo/api/ids"
	"mezzo/internal/errs"
)

// drainTimeout is the longest time that an exit waits for the last output to be written. The
// logger needs a few milliseconds, but a disk may hang.
const drainTimeout = 2 * time.Second

// Wait waits until a container has ended, and returns how: its exit code, the limit that ended it
// if one did, and its last usage. Its output is complete in the files by then. Several callers
// may wait, and again after a restart of the agent, until Destroy.
//
// Errors: errs.NotFound if there is no such container.
func (c *Containerizer) Wait(ctx context.Context, id ids.ContainerID) (Termination, error) {
	t := c.turns.enter(id)
	defer c.turns.leave(id, t)
	c.turns.await(t, 1)
	defer c.turns.await(t, -1)

	x, waitErr := c.engine.wait(ctx, id)
	if ctx.Err() != nil {
		return Termination{}, fmt.Errorf("wait for container %s: %w", id, ctx.Err())
	}
	release, err := t.take(ctx)
	if err != nil {
		return Termination{}, fmt.Errorf("wait for container %s: %w", id, err)
	}
	defer release()
	if end := c.turns.theEnd(t); end != nil {
		return *end, nil // Destroy read it before the removal, so it knows more than x
	}
	if waitErr != nil {
		return Termination{}, fmt.Errorf("wait for container %s: %w", id, waitErr)
	}
	return c.termination(ctx, id, x), nil
}

// termination returns the end of a container with everything that is known about it. It logs what
// it can't find out and leaves it out: the caller must learn of the exit in any case.
func (c *Containerizer) termination(ctx context.Context, id ids.ContainerID, x exit) Termination {
	log := c.log.With("container_id", id)
	end := Termination{Code: x.code, At: x.at, Unknown: x.unknown, Unstarted: c.startFailed(id, x)}
	if err := c.drain(ctx, id); err != nil {
		log.Warn("output may be incomplete", "err", err)
	}
	var err error
	if end.Limitation, err = c.isolators.Explain(ctx, id); err != nil {
		log.Warn("cannot find out whether a limit ended the container", "err", err)
	}
	if end.Usage, err = c.Usage(ctx, id); err != nil {
		log.Debug("cannot measure the container's last usage", "err", err)
	}
	log.Info("container ended",
		"code", end.Code, "unknown", end.Unknown, "unstarted", end.Unstarted, "limitation", end.Limitation)
	return end
}

// initFailed are the exit codes of runc's process when it fails to become the command.
//
// Source: runc's init.go, before 1.2 and since.
var initFailed = []int{1, 255}

// startFailed reports whether a container ended because its start was interrupted, before its
// command began.
//
// If a command ended at that very moment with one of the same codes, startFailed takes it for a
// failed start. The task has failed in both cases.
func (c *Containerizer) startFailed(id ids.ContainerID, x exit) bool {
	m, err := c.marks.of(id)
	return err == nil && !m.done && !x.unknown && slices.Contains(initFailed, x.code) && c.engine.startCut(id)
}

// drain waits until the container's output is in its files.
func (c *Containerizer) drain(ctx context.Context, id ids.ContainerID) error {
	rec, err := c.engine.find(ctx, id)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	return awaitOutput(ctx, rec.labels[labelSandbox], rec.labels[labelTerminal] != "")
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

// Signal sends a signal to the container's first process. SIGTERM becomes the container's stop signal (see
// Spec.StopSignal). A process that has ended is not an error.
//
// The kernel drops signals to the first process of a container unless it handles them, so "sleep
// 1000" would ignore SIGTERM. For SIGTERM, SIGINT, SIGHUP and SIGQUIT, Signal makes up for that:
// the container's other processes get the signal or, if there are none, the container is killed.
// SIGKILL ends all processes, even while containerd is down if an isolator can.
//
// Errors: errs.NotFound if there is no such container.
func (c *Containerizer) Signal(ctx context.Context, id ids.ContainerID, sig syscall.Signal) error {
	killed := false
	if sig == syscall.SIGKILL {
		killed = c.isolators.Kill(ctx, id) == nil // if it fails, the runtime kills
	}
	if err := c.engine.kill(ctx, id, int(sig)); err != nil && (!killed || errors.Is(err, errs.NotFound)) {
		return fmt.Errorf("signal container %s: %w", id, err)
	}
	return nil
}

// Destroy kills everything in a container and removes all that was made for it, except its sandbox. It
// ends a Launch that is under way. It may be repeated; a container that does not exist is not an error.
// When ctx ends, Destroy still continues for up to a minute, so that little is left half removed.
func (c *Containerizer) Destroy(ctx context.Context, id ids.ContainerID) error {
	t := c.turns.enter(id)
	defer c.turns.leave(id, t)
	c.turns.overtake(t, errOvertaken)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
	defer cancel()
	release, err := t.take(ctx)
	if err != nil {
		return fmt.Errorf("destroy container %s: %w", id, err)
	}
	defer release()
	if err := c.remove(ctx, id, t); err != nil {
		return fmt.Errorf("destroy container %s: %w", id, err)
	}
	return nil
}

// remove does the work of Destroy; the caller has the container's turn. It stores the container's
// end in t for the calls that wait for it. t may be nil.
func (c *Containerizer) remove(ctx context.Context, id ids.ContainerID, t *turn) error {
	// This comes first because it works even while containerd is down.
	killed := c.isolators.Kill(ctx, id)
	if errors.Is(killed, errs.Unsupported) {
		killed = nil
	}
	rec, err := c.engine.find(ctx, id)
	if err != nil && !errors.Is(err, errs.NotFound) {
		return errors.Join(killed, err)
	}
	if rec.state != absent {
		if err := c.finish(ctx, id, t); err != nil {
			return errors.Join(killed, err)
		}
	}
	if err := c.engine.remove(ctx, id); err != nil {
		return errors.Join(killed, err)
	}
	return errors.Join(killed, c.isolators.Cleanup(ctx, id), c.marks.remove(id), c.cfg.secretFiles(id).release(), os.RemoveAll(c.etcDir(id)))
}

// finish kills the container's process and waits for its exit. If calls wait for the end, it
// stores the end in t.
func (c *Containerizer) finish(ctx context.Context, id ids.ContainerID, t *turn) error {
	if err := c.engine.kill(ctx, id, int(syscall.SIGKILL)); err != nil {
		return err
	}
	x, err := c.engine.wait(ctx, id)
	if err != nil {
		return fmt.Errorf("await the end: %w", err)
	}
	if t != nil && c.turns.awaited(t) {
		end := c.termination(ctx, id, x)
		c.turns.ended(t, &end)
	}
	return nil
}
