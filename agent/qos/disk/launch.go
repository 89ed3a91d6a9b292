package disk

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"mezzo/agent/qos/disk/space"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/readable"
	"mezzo/internal/diskspace"
	"mezzo/internal/pause"
	"mezzo/internal/tenantfs"
)

// Launch is a container that is being created. The agent downloads its URIs and fills its volumes before it becomes a Target.
type Launch struct {
	Container     ids.ContainerID
	ReservedBytes int64
	CanWait       bool     // its framework launches it again if the agent refuses it
	Dirs          []string // its sandbox, and the other directories that disappear with it
	Volumes       []string // as in Target
	Nested        bool     // it shares the size of its parent, and is frozen together with it
}

// admitLaunch refuses a container if its tenant is banned, if it has no size and its tenant has used up its share, or if its size does
// not fit. It watches what any other launch writes.
func (m *Manager) admitLaunch(ctx context.Context, r Request) (Grant, error) {
	l, status := &r.Launch, m.Status()
	if err := status.checkBan(r); err != nil {
		return Grant{}, err
	}
	if status.overShare[r.Principal] && l.ReservedBytes == 0 && !l.Nested {
		return Grant{}, fmt.Errorf("%s: %s: %w", overShareMessage(r.Principal, status.held[r.Principal]), shareFix, errs.Exhausted)
	}
	if !m.cfg.Enforce {
		return Grant{Context: ctx, Release: func() {}}, nil
	}
	if l.needsWholeSize() {
		if err := m.admitSize(ctx, l); err != nil {
			return Grant{}, err
		}
	}
	for _, dir := range l.Volumes {
		if m.device.Has(dir) && isEmptyVolume(dir) { // the agent fills only empty volumes
			l.Dirs = append(l.Dirs, dir)
		}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() { cancel(m.watchLaunch(ctx, &r)) })
	return Grant{Context: ctx, Release: func() {
		cancel(nil)
		watcher.Wait()
		m.idle.forget(l.Volumes) // a short task may never become a target
	}}, nil
}

// watchLaunch measures a launch until ctx ends, or returns the reason why it must stop.
func (m *Manager) watchLaunch(ctx context.Context, r *Request) error {
	const fastest = 200 * time.Millisecond
	defer m.work.setWritten(r, space.Use{})
	covered := limitOf(r.Launch.ReservedBytes)
	var before space.Use
	for cost := time.Duration(0); pause.For(ctx, max(fastest, 10*cost)) == nil; {
		began := time.Now()
		var use space.Use
		for _, dir := range r.Launch.Dirs {
			_ = tenantfs.Measure(ctx, dir, (*tenantfs.Use)(&use)) // a part is better than nothing
		}
		cost = time.Since(began)
		more := Request{Principal: r.Principal, Purpose: space.ForLaunch}
		more.Written = m.work.setWritten(r, use.Minus(covered).Max(space.Use{}))
		if covered.Covers(use) {
			more.Purpose, more.Written = space.ForSizedLaunch, use
		}
		grows := !before.Covers(use)
		before = use
		if disk, err := diskspace.Of(m.cfg.WorkDir); err != nil || !grows || space.IsSmallLaunch(disk, more.Written) {
			continue
		}
		if release, err := m.reserve(ctx, more); err == nil {
			release()
		} else if errors.Is(err, errs.Exhausted) {
			return fmt.Errorf("the task's URIs, uploads and new volumes take %s in %d files, and %s: "+
				"fetch less, or give the task a larger disk size: %w",
				readable.Bytes(float64(use.Bytes)), use.Files, errs.Text(err), errs.Exhausted)
		}
	}
	return nil
}

// setWritten records what a launch has written beyond its reservation, and returns the sum for its principal.
func (all *admitted) setWritten(r *Request, use space.Use) (sum space.Use) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.launches == nil {
		all.launches = make(map[*Request]space.Use)
	}
	all.launches[r] = use
	for other, theirs := range all.launches {
		if other.Principal == r.Principal {
			sum = sum.Plus(theirs)
		}
	}
	if use == (space.Use{}) {
		delete(all.launches, r)
	}
	return sum
}
