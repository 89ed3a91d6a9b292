package operation

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"mezzo/agent/volume"
	"mezzo/agent/volume/quiesce"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/tenantfs"
)

var errDisturbed = fail(volumes.InUse, "a task has started with the volume, or the volume was imported or removed, during its snapshot")

func (w *work) take(ctx context.Context) ([]volumes.Snapshot, error) {
	switch t := w.spec.Take; {
	case t.Consistency == volumes.Live:
		return w.read(ctx, nil)
	case t.Consistency == volumes.Stopped:
		return w.readInPlace(ctx)
	case len(t.Hooks) == 0: // An unused volume needs no room for a copy.
		snapshots, err := w.readInPlace(ctx)
		if err == nil || failureOf(err) != volumes.InUse {
			return snapshots, err
		}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	return w.read(ctx, &freeze{work: w, cancel: cancel, hooks: hooks{work: w}})
}

// readInPlace makes the snapshots of volumes that no container has. A launch ends the worker, and waits only for that.
func (w *work) readInPlace(ctx context.Context) ([]volumes.Snapshot, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	open, err := w.claim(ctx, func() { cancel(errDisturbed) })
	if err != nil && ctx.Err() != nil {
		return nil, context.Cause(ctx)
	} else if err != nil {
		return nil, err
	}
	defer open()
	return w.read(ctx, nil)
}

// read has a worker make the snapshots. f is nil unless the worker must have the writers frozen.
func (w *work) read(ctx context.Context, f *freeze) (snapshots []volumes.Snapshot, err error) {
	var job Job
	var dirs []fs.FileInfo
	for _, v := range w.volumes {
		info, err := v.Stat()
		if err != nil {
			return nil, err
		}
		stateDir, err := v.MakeDir(volume.Taken)
		if err != nil {
			return nil, err
		}
		data, err := v.Identity()
		if err != nil {
			return nil, err
		}
		dirs = append(dirs, info)
		job.Places = append(job.Places, Place{Dir: v.Data(), StateDir: stateDir, Data: data})
	}
	if f == nil {
		return w.runWorker(ctx, job, nil)
	}
	f.dirs = dirs
	if err := f.restrict(ctx, &job); err != nil {
		return nil, err
	}
	if err := tenantfs.RemoveAll(w.volumes[0].Path(volume.Scratch)); err != nil { // of a crashed operation
		return nil, err
	}
	if job.ScratchDir, err = w.volumes[0].MakeDir(volume.Scratch); err != nil {
		return nil, err
	}
	snapshots, err = w.runWorker(ctx, job, f)
	if hookErr := f.hooks.wait(); err == nil {
		err = hookErr
	}
	if err := tenantfs.RemoveAll(job.ScratchDir); err != nil {
		w.log.Warn("can't remove the scratch space of a snapshot; retrying later", "err", err)
	}
	for i := range snapshots {
		snapshots[i].Pause = f.took
	}
	return snapshots, f.explain(err)
}

// freeze serves the calls of a worker that makes a frozen snapshot.
type freeze struct {
	*work
	cancel context.CancelCauseFunc // ends the worker
	dirs   []fs.FileInfo           // the volumes as the worker has found them
	hooks  hooks

	pause *quiesce.Pause // nil unless writers are frozen
	undo  []func()       // what thaw must do afterwards, in reverse
	took  time.Duration  // how long the writers were frozen
}

func (f *freeze) limit() time.Duration {
	return within(f.spec.Take.MaxPause, defaultPause, longestPause)
}

func (f *freeze) tooLong() error {
	return fail(volumes.LongPause, "the copy needs more than the %v for which the tasks may be frozen; "+
		"raise max_pause, or put the agent's work_dir on XFS or btrfs", f.limit())
}

// serve performs a call of the worker in a cgroup.
func (f *freeze) serve(ctx context.Context, call Call, worker *cgroup) error {
	switch call {
	case Prepare:
		return f.hooks.before(ctx)
	case Freeze:
		return f.freeze(ctx, worker)
	default:
		return f.thaw()
	}
}

func (f *freeze) freeze(ctx context.Context, worker *cgroup) error {
	open, err := f.closeGate(ctx, nil, volume.NestedKey(f.owner.Principal))
	if err != nil {
		return err
	}
	f.undo = append(f.undo, open)
	for i, v := range f.volumes {
		if now, err := v.Stat(); err != nil {
			return err
		} else if !os.SameFile(now, f.dirs[i]) {
			return errDisturbed
		}
	}
	users, err := f.users(ctx)
	if err != nil {
		return err
	}
	cfg := quiesce.Config{Limit: f.limit(), Expired: func() { f.cancel(f.tooLong()) }}
	var frozen []ids.ContainerID
	var idleCPU int64
	for _, u := range slices.DeleteFunc(users, func(u User) bool { return !u.Writes }) {
		idleCPU += u.CPUMilli
		for _, id := range u.Containers {
			c, err := f.r.cfg.Host.Cgroup(ctx, id)
			if errors.Is(err, errs.NotFound) || slices.Contains(frozen, id) { // It has ended, or waits at the gate.
				continue
			} else if err != nil {
				return err
			}
			cfg.Cgroups, frozen = append(cfg.Cgroups, c), append(frozen, id)
		}
	}
	if len(frozen) == 0 { // The closed gate must not hold back a launch for longer than a pause would.
		late := time.AfterFunc(cfg.Limit, cfg.Expired)
		f.undo = append(f.undo, func() { late.Stop() })
		return nil
	}
	watchdog, err := f.newCgroup(ctx, "watchdog", watchdogLimits)
	if err != nil {
		return err
	}
	cfg.Place = watchdog.add
	// The worker gets the weight that the frozen tasks can't use, which keeps their pause short on a busy machine.
	worker.addWeight(ctx, idleCPU)
	f.undo = append(f.undo, watchdog.remove, func() { worker.addWeight(ctx, 0) }, f.r.pauses.begin(frozen))
	f.pause, err = quiesce.Begin(ctx, cfg)
	if errors.Is(err, quiesce.ErrTooLong) {
		f.notePause(cfg.Limit, true)
		return f.tooLong()
	}
	if errors.Is(err, errs.Unsupported) {
		return errNoFreezer
	}
	return err
}

// thaw lets the writers and the launches go on, and begins the After hooks. It may be called at any time, and repeatedly.
func (f *freeze) thaw() (err error) {
	if f.pause != nil {
		f.took, err = f.pause.End()
		f.pause = nil
		tooLong := errors.Is(err, quiesce.ErrTooLong)
		f.notePause(f.took, tooLong)
		if tooLong {
			err = f.tooLong()
		}
	}
	for _, undo := range slices.Backward(f.undo) {
		undo()
	}
	f.undo = nil
	f.hooks.after(f.cancel)
	return err
}

// pauses remembers when containers were frozen for a snapshot. The zero value is empty.
type pauses struct {
	mu    sync.Mutex
	until map[ids.ContainerID]time.Time // far in the future during a pause
}

// keepPauses is longer than any check of a task runs.
const keepPauses = 2 * time.Hour

func (p *pauses) begin(containers []ids.ContainerID) (end func()) {
	set := func(until time.Time) {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.until == nil {
			p.until = map[ids.ContainerID]time.Time{}
		}
		maps.DeleteFunc(p.until, func(_ ids.ContainerID, t time.Time) bool { return time.Since(t) > keepPauses })
		for _, id := range containers {
			p.until[id] = until
		}
	}
	set(time.Now().AddDate(100, 0, 0))
	return func() { set(time.Now()) }
}

// PausedSince reports whether a container is frozen for a snapshot, or has been since t.
func (r *Manager) PausedSince(id ids.ContainerID, t time.Time) bool {
	r.pauses.mu.Lock()
	defer r.pauses.mu.Unlock()
	return r.pauses.until[id].After(t)
}
