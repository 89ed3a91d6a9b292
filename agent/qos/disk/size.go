package disk

// This file keeps a task from starting with a disk size for which the disk has no space. The agent offers its whole disk, but volumes,
// tasks without a size and other programs use it too.

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"mezzo/agent/qos/disk/space"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/readable"
	"mezzo/internal/pause"
)

// A launch whose size does not fit looks again sizeTries times, after sizeRetry each. Its predecessor may just have ended, or the agent
// may be removing old sandboxes for it.
const sizeTries, sizeRetry = 20, 250 * time.Millisecond

// sizes has the disk sizes of the launches that were admitted. The policy knows nothing of them until their containers are measured.
type sizes struct {
	admitted map[ids.ContainerID]admittedSize // only Run's goroutine uses it
	needed   atomic.Int64                     // see TakeNeeded
}

type admittedSize struct {
	bytes int64
	since time.Time
}

// needsWholeSize reports whether a launch must wait until its size fits. A task with data starts in any case: its size includes that
// data, and it can't use another agent.
func (l *Launch) needsWholeSize() bool {
	hasData := func(dir string) bool {
		_, err := os.Lstat(dir)
		return err == nil && !isEmptyVolume(dir)
	}
	return l.CanWait && l.ReservedBytes > 0 && !slices.ContainsFunc(l.Volumes, hasData)
}

// admitSize sets the size of a launch aside until its container has been measured, or has ended.
//
// Errors: errs.Exhausted; those of statfs and of ctx.
func (m *Manager) admitSize(ctx context.Context, l *Launch) error {
	for try := 0; ; try++ {
		var missing, free int64
		done := make(chan error, 1)
		m.quotas.ask(ctx, func() {
			var err error
			missing, free, err = m.trySize(l)
			done <- err
		})
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case err := <-done:
			if err != nil || missing == 0 {
				return err
			}
		}
		if try == sizeTries {
			return fmt.Errorf("the task's disk size is %s, but the agent can reserve only %s more: free up its disk, or ask for less: %w",
				readable.Bytes(float64(l.ReservedBytes)), readable.Bytes(float64(max(0, l.ReservedBytes-missing))), errs.Exhausted)
		}
		if try == 0 {
			m.sizes.needed.Store(free + missing)
			m.Hurry() // What a task has written into its reservation counts twice until the task is measured.
		}
		if err := pause.For(ctx, sizeRetry); err != nil {
			return err
		}
	}
}

// trySize admits the size of a launch if nothing is missing for it. free is the disk's free space, as Unreserved counts it. It runs on
// Run's goroutine.
func (m *Manager) trySize(l *Launch) (missing, free int64, err error) {
	disk, err := m.Unreserved(m.cfg.WorkDir)
	if err != nil {
		return 0, 0, err
	}
	free = freeOf(disk.FreeBytes, disk.Bytes)
	room := free - space.KeptFromPledges(disk) - m.decision.Missing
	admitted := maps.Clone(m.sizes.admitted)
	for _, e := range m.entries {
		delete(admitted, e.Container)
		if e.last.began.IsZero() {
			room -= e.ReservedBytes
		}
	}
	for _, other := range admitted {
		room -= other.bytes
	}
	if room < l.ReservedBytes {
		return l.ReservedBytes - room, free, nil
	}
	if m.sizes.admitted == nil {
		m.sizes.admitted = make(map[ids.ContainerID]admittedSize)
	}
	m.sizes.admitted[l.Container] = admittedSize{l.ReservedBytes, time.Now()}
	return 0, free, nil
}

// endLaunches forgets the launches that are over. list may be nil.
func (s *sizes) endLaunches(list *launchList) {
	if list != nil {
		maps.DeleteFunc(s.admitted, func(id ids.ContainerID, a admittedSize) bool { return a.since.Before(list.at) && !list.containers[id] })
	}
}

// IsSpaceNeeded reports whether TakeNeeded has a result.
func (m *Manager) IsSpaceNeeded() bool { return m.sizes.needed.Load() > 0 }

// TakeNeeded returns the free bytes, as Unreserved counts them, at which the size of the latest waiting launch fits. It returns that only
// once, and otherwise 0.
func (m *Manager) TakeNeeded() int64 { return m.sizes.needed.Swap(0) }
