package images

// The layers of an image are unpacked in parallel, and nobody knows in advance what they will cost. So each entry is admitted
// just before it is written, and each limit is a sum: over the image for Config.Unpack, and over the tenant for disk and memory.

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"mezzo/api/errs"
	"mezzo/internal/tenantfs/tarball"
)

// reserveStep is the least that a layer reserves of the disk at a time.
var reserveStep = tarball.Cost{Bytes: 1 << 20, Files: 64}

// imageBudget counts what the layers of one image cost together. It is safe for concurrent use.
type imageBudget struct {
	guard *guard
	payer *payer
	ctx   context.Context // of the unpacking
	fail  func(error)     // ends ctx with this cause

	mu     sync.Mutex
	cost   tarball.Cost
	worked time.Duration // the sum of all turns that have ended
}

func (g *guard) newImageBudget(ctx context.Context, fail func(error)) *imageBudget {
	return &imageBudget{guard: g, payer: g.payerOf(ctx), ctx: ctx, fail: fail}
}

// spend adds to what the image has cost, and returns the time that it has left. Beyond a limit, it fails the unpacking.
func (b *imageBudget) spend(cost tarball.Cost, worked time.Duration) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.cost = b.cost.Plus(cost)
	b.worked += worked
	limits := b.guard.limits
	if b.cost.Bytes > limits.Bytes || b.cost.Files > limits.Entries {
		b.fail(b.guard.tooCostly("its layers are too large together"))
	}
	if b.worked >= limits.Time {
		b.tooSlow()
	}
	return limits.Time - b.worked
}

func (b *imageBudget) tooSlow() { b.fail(b.guard.tooCostly("unpacking takes too long")) }

// layerUse is what one layer takes of the disk and of the memory. It is not safe for concurrent use.
type layerUse struct {
	budget *imageBudget
	writes bool // otherwise the layer is only verified

	disk     tarball.Cost // admitted so far
	staged   tarball.Cost // the part of disk that has been written, and that DiskUse counts
	reserved tarball.Cost // the Disk keeps the difference to staged free; at least disk if writes is set
	release  func()       // ends that reservation
	memory   int64        // in bytes
}

func (b *imageBudget) newLayerUse(writes bool) *layerUse {
	return &layerUse{budget: b, writes: writes, release: func() {}}
}

// admit implements tarball.Layer.Admit. A refusal fails the unpacking.
func (u *layerUse) admit(disk tarball.Cost, memory int64) error {
	b, written := u.budget, u.disk
	u.disk = disk
	b.spend(minus(disk, written), 0)
	held := b.guard.shares.addUnderWay(b.payer, underWay{memory: memory - u.memory}).memory
	u.memory = memory
	if held > b.guard.maxMemory {
		b.fail(fmt.Errorf("your pulls on this agent need more than %d MiB of memory together; "+
			"try again when the others have ended: %w", b.guard.maxMemory>>20, errs.Unavailable))
	}
	exceeds := disk.Bytes > u.reserved.Bytes || disk.Files > u.reserved.Files
	if u.writes && exceeds && b.ctx.Err() == nil {
		u.noteWritten(written)
		need := minus(disk, written)
		need = tarball.Cost{Bytes: max(need.Bytes, reserveStep.Bytes), Files: max(need.Files, reserveStep.Files)}
		release, err := b.guard.shares.reserve(b.ctx, b.payer, need)
		if err != nil {
			b.fail(err)
			return err
		}
		u.reserved, u.release = written.Plus(need), release
	}
	return context.Cause(b.ctx)
}

// noteWritten ends the reservation, and charges the tenant for all that the layer has written instead.
func (u *layerUse) noteWritten(all tarball.Cost) {
	u.budget.guard.shares.addUnderWay(u.budget.payer, underWay{disk: minus(all, u.staged)})
	u.staged = all
	u.release()
}

// finish is called when the layer has been read.
func (u *layerUse) finish() {
	u.budget.guard.shares.addUnderWay(u.budget.payer, underWay{memory: -u.memory})
	u.memory = 0
	if u.writes && u.budget.ctx.Err() == nil { // otherwise the last entry may have been refused
		u.noteWritten(u.disk)
	}
}

// close is called when the layer's files have been committed or removed.
func (u *layerUse) close() { u.noteWritten(tarball.Cost{}) }

func minus(a, b tarball.Cost) tarball.Cost {
	return tarball.Cost{Bytes: a.Bytes - b.Bytes, Files: a.Files - b.Files}
}

// turn is a layer's use of the CPU. A tenant has Config.MaxPulls turns at a time, and their duration counts against the image.
// A layer has none while it waits, so a slow registry delays no other pull. It is not safe for concurrent use.
type turn struct {
	budget *imageBudget
	end    func() // nil between turns
}

// yield calls wait without a turn, and then takes the next one.
func (t *turn) yield(wait func() error) error {
	t.leave()
	waitErr := wait()
	b := t.budget
	leave, err := b.guard.unpacking.Enter(b.ctx, b.payer.key)
	if err != nil {
		return err
	}
	began, timer := time.Now(), time.AfterFunc(b.spend(tarball.Cost{}, 0), b.tooSlow)
	t.end = func() {
		timer.Stop()
		b.spend(tarball.Cost{}, time.Since(began))
		leave()
	}
	return waitErr
}

func (t *turn) leave() {
	if t.end != nil {
		t.end()
		t.end = nil
	}
}

// reader returns a reader that yields while it reads r.
func (t *turn) reader(r io.Reader) io.Reader { return yieldingReader{t, r} }

type yieldingReader struct {
	turn *turn
	from io.Reader
}

func (r yieldingReader) Read(p []byte) (n int, err error) {
	err = r.turn.yield(func() (err error) {
		n, err = r.from.Read(p)
		return err
	})
	return n, err
}
