package operation

// This file has the agent's rules for a snapshot that no user has asked for: see volumes.Take.Default.

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"mezzo/agent/qos/disk"
	"mezzo/agent/qos/disk/space"
	"mezzo/api/errs"
	"mezzo/api/mezzo/volumes"
	"mezzo/isolator/freezer"
)

func (w *work) isDefault() bool { return w.spec.Take != nil && w.spec.Take.Default }

// purpose returns the purpose for which the operation's worker writes to the disk.
func (w *work) purpose() space.Purpose {
	if w.isDefault() {
		return space.ForStaging
	}
	return space.ForCopy
}

var (
	errNoFreezer = fail(volumes.NoFreezer, "tasks are writing to the volume, and its agent can't freeze them for a snapshot: "+
		"boot the machine with cgroups v2, or stop the service for a snapshot")
	errNoStaging = fail(volumes.NoStaging, "the volume's agent has no spare disk space for the changes that a snapshot collects: "+
		"free some space there, enlarge the disk, or move the volume")
)

// explain returns the error that the masters get for a failed Take.
func (f *freeze) explain(err error) error {
	switch failureOf(err) {
	case volumes.NoFreezer:
		return errNoFreezer
	case volumes.LongPause:
		return f.tooLong()
	default:
		return err
	}
}

// explainStaging gives one error for both ways in which a default snapshot can lack space on its own agent.
func explainStaging(err error) error {
	if errors.Is(err, disk.ErrNeeded) || failureOf(err) == volumes.NoStaging {
		return errNoStaging
	}
	return err
}

// lacksFreezer reports whether a running writer of the operation's volumes can't be frozen.
func (w *work) lacksFreezer(ctx context.Context) (bool, error) {
	users, err := w.users(ctx)
	if err != nil {
		return false, err
	}
	var all []freezer.Cgroup
	for _, u := range slices.DeleteFunc(users, func(u User) bool { return !u.Writes }) {
		for _, id := range u.Containers {
			if c, err := w.r.cfg.Host.Cgroup(ctx, id); err == nil {
				all = append(all, c)
			} else if !errors.Is(err, errs.NotFound) {
				return false, err
			}
		}
	}
	return slices.ContainsFunc(all, func(c freezer.Cgroup) bool { return !c.CanFreeze() && len(c.Processes()) > 0 }), nil
}

// cautionFor is how long after a pause that was too long a default snapshot pauses only if its last pass predicts success. That
// prediction is pessimistic, because the pass competes with the tasks, so it must not hold forever.
const cautionFor = 24 * time.Hour

// longPauses remembers the volumes whose tasks were frozen in vain. The zero value is empty.
type longPauses struct {
	mu sync.Mutex
	at map[longPause]time.Time
}

type longPause struct {
	dir   string // of the first volume of the Take
	limit time.Duration
}

func (l *longPauses) add(p longPause) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.at == nil {
		l.at = map[longPause]time.Time{}
	}
	maps.DeleteFunc(l.at, func(_ longPause, at time.Time) bool { return time.Since(at) > cautionFor })
	l.at[p] = time.Now()
}

func (l *longPauses) isRecent(p longPause) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	at, ok := l.at[p]
	return ok && time.Since(at) < cautionFor
}

// restrict adds the rules for a default snapshot's pause to a Job.
func (f *freeze) restrict(ctx context.Context, job *Job) (err error) {
	if !f.isDefault() {
		return nil
	}
	if f.r.longPauses.isRecent(longPause{f.volumes[0].Dir, f.limit()}) {
		job.MaxLastPass = f.limit()
	}
	if job.NoFreezer, err = f.lacksFreezer(ctx); job.NoFreezer && len(f.spec.Take.Hooks) > 0 {
		return errNoFreezer
	}
	return err
}

// notePause records a pause in the metrics, and remembers one that has reached its limit.
func (f *freeze) notePause(took time.Duration, tooLong bool) {
	f.r.meters.paused(f.owner.Principal, took, tooLong)
	if tooLong {
		f.r.longPauses.add(longPause{f.volumes[0].Dir, f.limit()})
	}
}
