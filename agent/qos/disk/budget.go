package disk

// This file keeps the snapshots that no user has asked for out of the space that tasks need.

import (
	"context"
	"fmt"
	"time"

	"mezzo/agent/qos/disk/space"
	"mezzo/api/errs"
	"mezzo/internal/diskspace"
	"mezzo/internal/pause"
)

// Budget returns how many bytes the repositories in dir may have, if they have stored bytes now. See space.Budget.
func (m *Manager) Budget(dir string, stored int64) (int64, error) {
	t := m.newTicket(Request{Purpose: space.ForDefault, Dir: dir})
	m.work.mu.Lock()
	defer m.work.mu.Unlock()
	b, err := m.balanceOf(t, space.Use{})
	spare := b.shared.Bytes - b.forTasks.Bytes
	if t.local {
		spare -= m.Status().MissingBytes
	}
	return space.Budget(stored, spare), err
}

// ErrNeeded is the cause with which the Context of a Grant for space.ForStaging ends.
var ErrNeeded = fmt.Errorf("tasks need the free space of the agent's disk: %w", errs.Exhausted)

// admitStaging admits the scratch files of a default snapshot. Tasks may grow or reserve space while those files exist, so it ends the
// Grant's Context before the disk is short.
func (m *Manager) admitStaging(ctx context.Context, r Request) (Grant, error) {
	const interval = 250 * time.Millisecond
	grant, err := m.admitUntilFloor(ctx, r)
	if err != nil {
		return grant, err
	}
	dir, release := m.newTicket(r).Dir, grant.Release
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		for pause.For(ctx, interval) == nil {
			if disk, err := m.Unreserved(dir); err == nil && isLow(disk) {
				cancel(ErrNeeded)
			}
		}
	}()
	grant.Context, grant.Release = ctx, func() {
		cancel(nil)
		release()
	}
	return grant, nil
}

// isLow reports whether a result of Unreserved has less free than what ends a shortage.
func isLow(disk diskspace.Space) bool {
	free := space.Use{Bytes: freeOf(disk.FreeBytes, disk.Bytes), Files: freeOf(disk.FreeInodes, disk.Inodes)}
	return !free.Covers(space.Use(Low(disk)))
}
