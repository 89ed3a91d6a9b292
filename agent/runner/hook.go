package runner

import (
	"context"
	"slices"

	"mezzo/agent/core"
	"mezzo/api/mesos/ids"
	"mezzo/internal/lanes"
)

// A hook gives containers one thing that they need. It may also implement any of the interfaces below.
type hook interface {
	// prepare runs in the launch's worker, before the container exists. It may block, and may add to l.Plan.Spec. What only the
	// launch needs is released with l.atEnd; what the container keeps is released by undo.
	prepare(l *launch) error
}

type (
	// recoverHook drops what an earlier agent process has left for any container but the known ones, before the loop runs.
	recoverHook interface{ recover(known []ids.ContainerID) }
	// adoptHook restores what a running container has lost with the earlier agent process. It runs on the loop.
	adoptHook interface{ adopt(e core.Adopt) }
	// watchHook follows a running container in a worker of its own. It must return after the container's exit.
	watchHook interface {
		watch(ctx context.Context, id ids.ContainerID)
	}
	// exitHook completes the report of a container's exit, in a worker.
	exitHook interface {
		exited(ctx context.Context, e *core.Exited)
	}
	// undoHook releases what a container has, in a worker. It also runs if prepare has not, because an earlier agent process may have
	// begun the launch, and if the container could not be removed yet.
	undoHook interface {
		undo(ctx context.Context, id ids.ContainerID)
	}
)

// newHooks returns the hooks in the order in which they prepare.
func (r *Runner) newHooks() []hook {
	c := r.cfg
	hooks := []hook{
		leaseHook{c.Leases, r.ctx}, // first, so that the lease is renewed while the launch waits
		grantHook{},
		predecessorHook{c.Volumes.Persistent, r.tracks},        // before the slot, because it may wait for minutes
		checkpointHook{c.Volumes.Checkpoints, r.report, c.Log}, // likewise
		slotHook{active: lanes.New(MaxLaunches), open: lanes.New(MaxOpenLaunches), removals: r.removals},
		sandboxHook{c.WorkDir, c.Log},
		checkpointNoteHook{c.Log},
		volumeHook{c.Volumes, c.Disk, r.report, c.Mounters},
		diskHook{c.Disk}, // after the directories exist, and before anything fills them
		fetchHook{c.Fetcher, c.WorkDir, c.Runtime, c.Network, c.Log},
		networkHook{c.Network, c.Runtime, c.Log},
	}
	if c.Results != nil {
		hooks = append(hooks, &resultsHook{store: c.Results, workDir: c.WorkDir, log: c.Log})
	}
	if c.Logs != nil {
		hooks = append(hooks, logsHook{c.Logs, c.WorkDir})
	}
	return hooks
}

// only returns the hooks that implement H.
func only[H any](hooks []hook) (found []H) {
	for _, h := range hooks {
		if h, ok := h.(H); ok {
			found = append(found, h)
		}
	}
	return found
}

// undo releases all that the hooks have given a container, unless the agent is stopping. It is called from a worker.
func (r *Runner) undo(id ids.ContainerID) {
	if r.ctx.Err() != nil {
		return
	}
	for _, h := range slices.Backward(only[undoHook](r.hooks)) {
		h.undo(r.ctx, id)
	}
}
