package containerizer

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/containerd/containerd/api/services/tasks/v1"
	"github.com/containerd/containerd/api/types/task"
	"github.com/containerd/errdefs/pkg/errgrpc"

	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
)

// Delays before a failed containerd call is retried. wait backs off exponentially from retryMin to
// retryMax; the other retry loops always use retryMin.
const (
	retryMin = 50 * time.Millisecond
	retryMax = 2 * time.Second
)

// wait blocks until a container's first process exits. A failed call does not imply that the
// container is gone, since containerd may just have restarted. So after an error, wait queries the
// container's state, and retries unless the container has exited or does not exist.
//
// If the shim dies, the exit status is lost.
func (e *containerdEngine) wait(ctx context.Context, id ids.ContainerID) (exit, error) {
	ctx = e.context(ctx)
	for delay := retryMin; ; delay = min(2*delay, retryMax) {
		r, err := e.client.TaskService().Wait(ctx, &tasks.WaitRequest{ContainerID: string(id)})
		if err == nil {
			return exit{code: int(r.ExitStatus), at: r.ExitedAt.AsTime()}, nil
		}
		x, exited, err := e.pollExit(ctx, id)
		if exited || errors.Is(err, errs.NotFound) {
			return x, err
		}
		select {
		case <-ctx.Done():
			return exit{}, ctx.Err()
		case <-time.After(delay):
		}
	}
}

// pollExit returns a container's exit status and true if the container has exited. It does not wait.
func (e *containerdEngine) pollExit(ctx context.Context, id ids.ContainerID) (exit, bool, error) {
	rec, p, err := e.inspect(ctx, id)
	switch {
	case err != nil:
		return exit{}, false, err
	case rec.state == absent: // the record exists but the process does not, so the status is lost
		return exit{unknown: true, at: time.Now()}, true, nil
	case rec.state == stopped:
		return exit{code: int(p.ExitStatus), at: p.ExitedAt.AsTime()}, true, nil
	}
	return exit{}, false, nil
}

func (e *containerdEngine) find(ctx context.Context, id ids.ContainerID) (record, error) {
	rec, _, err := e.inspect(e.context(ctx), id)
	return rec, err
}

func (e *containerdEngine) labels(ctx context.Context, id ids.ContainerID) (map[string]string, error) {
	c, err := e.client.ContainerService().Get(e.context(ctx), string(id))
	if err != nil {
		return nil, fmt.Errorf("container %s: %w", id, classify(err))
	}
	return c.Labels, nil
}

// inspect returns what containerd knows of a container, and the container's first process. If that
// process was never created or its shim was lost, the process is nil and the record has the zero
// state, absent.
func (e *containerdEngine) inspect(ctx context.Context, id ids.ContainerID) (record, *task.Process, error) {
	c, err := e.client.ContainerService().Get(ctx, string(id))
	if err != nil {
		return record{}, nil, fmt.Errorf("container %s: %w", id, classify(err))
	}
	rec := record{id: id, labels: c.Labels, spec: c.Spec.GetValue()}
	if err := e.shims.Await(ctx, id); err != nil { // containerd would guess the state of a stuck shim's container, or hang
		return record{}, nil, fmt.Errorf("container %s: %w", id, err)
	}
	r, err := e.client.TaskService().Get(ctx, &tasks.GetRequest{ContainerID: string(id)})
	if err := classify(errgrpc.ToNative(err)); errors.Is(err, errs.NotFound) {
		return rec, nil, nil
	} else if err != nil {
		return record{}, nil, fmt.Errorf("process of container %s: %w", id, err)
	}
	rec.pid, rec.state = r.Process.Pid, stateOf(r.Process.Status)
	if rec.state == created {
		rec.state, err = e.actualState(rec)
	}
	return rec, r.Process, err
}

// actualState returns the real state of a container that containerd reports as created. During a
// start, the shim reports "created" although the command may have begun (see program.go).
func (e *containerdEngine) actualState(rec record) (state, error) {
	// The container's marker file says whether the agent has requested the start, and whether that
	// succeeded.
	m, err := e.cfg.marks().read(rec.id)
	if err != nil || !m.requested {
		return created, err
	}
	if m.started {
		return running, nil
	}
	// The start was requested but not confirmed. The process begins the command with execve, so it
	// is still waiting only if it runs the same program as before the request.
	if current, err := programOf(rec.pid); err != nil || current.is(m.waiting) {
		return created, err
	}
	return running, nil
}

// stateOf converts containerd's state of a process.
func stateOf(s task.Status) state {
	switch s {
	case task.Status_CREATED:
		return created
	case task.Status_STOPPED:
		return stopped
	default: // a paused process has begun as well
		return running
	}
}

// list returns the containers of the agent that owner identifies. It includes incomplete ones, of
// which only a writable layer, a root directory or a place in a shim exists. Their records have only
// an ID.
func (e *containerdEngine) list(ctx context.Context, owner string) ([]record, error) {
	ctx = e.context(ctx)
	filter := fmt.Sprintf("labels.%q==%q", labelOwner, owner)
	found, err := e.client.ContainerService().List(ctx, filter)
	if err != nil {
		return nil, fmt.Errorf("list containers: %w", classify(err))
	}
	prepared, err := e.images.Pinned(ctx, owner) // prepare comes before the container's record
	if err != nil {
		return nil, err
	}
	roots, err := os.ReadDir(filepath.Dir(e.hostRoot("any"))) // all IDs have the same parent directory
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	var all []record
	seen := make(map[ids.ContainerID]bool)
	add := func(rec record) {
		if !seen[rec.id] {
			seen[rec.id] = true
			all = append(all, rec)
		}
	}
	late := e.shims.Late(ctx)
	for _, c := range found {
		if id := ids.ContainerID(c.ID); slices.Contains(late, id) { // The agent's start must not wait for one shim.
			add(record{id: id, labels: c.Labels, shimLate: true})
			continue
		}
		rec, err := e.find(ctx, ids.ContainerID(c.ID))
		if errors.Is(err, errs.NotFound) {
			continue // removed meanwhile
		}
		if err != nil {
			return nil, err
		}
		add(rec)
	}
	for _, id := range prepared {
		add(record{id: ids.ContainerID(id)})
	}
	for _, d := range roots {
		add(record{id: ids.ContainerID(d.Name())})
	}
	for _, id := range e.shims.Members() { // an interrupted removal may have left only this
		add(record{id: id})
	}
	return all, nil
}
