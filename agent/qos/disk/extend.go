package disk

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/agent/qos/disk/openfiles"
	"mezzo/internal/pause"
)

// This file preallocates blocks for the growing files of containers that have a reservation. A neighbour can fill any disk
// with one call of fallocate, and the owners of reservations must be able to write until the Manager has made room.

// The time between two inspections of a container's open files.
const (
	firstExtend   = 100 * time.Millisecond // after its start
	growingExtend = time.Second            // at most, while one of its files grows
	idleExtend    = 16 * time.Second       // at most, while none does
	// timePerDescriptor stretches that time so that the inspection takes less than 1 % of a CPU.
	timePerDescriptor = time.Millisecond
)

// maxSpare returns how many bytes the agent may preallocate beyond the ends of a container's files. A file that stops
// growing keeps those blocks. Measurements leave out up to this many bytes, so that preallocation can't push a container
// over its limit.
func maxSpare(reservedBytes int64) int64 { return reservedBytes / 16 }

// extension is what the goroutine that extends a container's files shares with the Manager.
type extension struct {
	stop   context.CancelFunc
	target atomic.Pointer[Target]
	budget atomic.Int64 // the bytes that may still be preallocated
}

// updateExtension starts to extend the files of a target, or passes on its newest measurement.
//
// Each target has a goroutine of its own, and Run does not wait for it. A hostile task can make that goroutine hang, by
// replacing a file with a socket that lingers when it is closed.
func (m *Manager) updateExtension(ctx context.Context, e *entry) {
	overwritesInPlace := m.fileSystem == unix.EXT4_SUPER_MAGIC || m.fileSystem == unix.XFS_SUPER_MAGIC
	if !m.cfg.Enforce || !overwritesInPlace || e.extension == nil && e.ReservedBytes == 0 {
		return
	}
	// Don't extend files that a project quota must limit. ext4 lets the agent exceed that quota, so a task could hide its extended
	// files from each measurement, and the agent would keep giving it new blocks.
	if m.cfg.Projects != nil && m.tenantOf(e.Principal) != "" {
		return
	}
	x, isNew := e.extension, e.extension == nil
	if isNew {
		x = &extension{}
		e.extension = x
	}
	x.target.Store(new(e.Target))
	x.budget.Store(min(maxSpare(e.ReservedBytes)-e.last.forgiven, e.ReservedBytes-e.last.local.Bytes))
	if isNew {
		ctx, x.stop = context.WithCancel(ctx)
		go func() { x.run(ctx, m.localDevices(x.target.Load())) }()
	}
}

func (x *extension) run(ctx context.Context, on openfiles.Devices) {
	var files openfiles.Extender
	for wait := firstExtend; ; {
		r := files.Extend(time.Now(), x.target.Load().processes(), on, x.budget.Load())
		x.budget.Add(-r.TakenBytes)
		if r.Growing {
			wait = min(wait, growingExtend)
		}
		if pause.For(ctx, max(wait, time.Duration(r.Descriptors)*timePerDescriptor)) != nil {
			return
		}
		wait = min(wait+wait/4, idleExtend)
	}
}
