package space

// The policy judges a tenant's share from measurements, but one call of fallocate can take all free space between two measurements. So
// the preallocated file also contains the last part of the shared space: the holdback. The policy releases the holdback step by step as
// the disk fills, and keeps about keptFree units really free.
//
// If that free space disappears at once, the disk is drained. The policy then releases nothing more until the agent has measured all
// containers and unused volumes, or MaxPause has passed. So the container that took the space is frozen before it can take more. If a
// tenant has used up its share and drains the disk again, for example with a service that restarts, the tenant is barred: all its
// borrowers are frozen, and it launches nothing.

import (
	"slices"
	"time"
)

// The thresholds of the holdback, in units.
const (
	minHoldback  = 8  // a smaller holdback could not end a shortage
	keptFree     = 11 // the shared space that is really free after a release
	releaseAt    = 9  // a release begins when fewer units are really free; that is still more than the 1 GiB that a new volume requires
	drainedBelow = 4
)

// holdback is the part of a Policy that decides about the holdback.
type holdback struct {
	bytes     int64              // the shared space to keep in the file
	drainedAt time.Time          // zero unless the disk is drained
	drainers  map[string]drainer // the tenants that were large enough to have drained the disk
}

// drainer is what the policy remembers about a tenant after the disk was drained.
type drainer struct {
	held      int64 // the most bytes that it has used beyond its reservations, until the next drain begins
	shared    int64 // the shared space after the drain, in bytes
	room      int64 // the fewest bytes that have been free since the drain, counting the preallocated file as free
	overShare bool  // it had used up its share
	barred    bool
}

func (h *holdback) isDrained() bool { return !h.drainedAt.IsZero() }

// judgeDrain begins or ends the wait for measurements after the disk was drained. It reports whether the wait has just begun.
func (p *Policy) judgeDrain(now time.Time, d Disk, all []*account, held map[string]Use, shared, unit int64) bool {
	h, room := &p.holdback, int64(d.FreeBytes)+d.ReserveFile
	for tenant, before := range h.drainers {
		// Forget a tenant that is within its share again, once the disk has gained space. A drop in the tenant's measured use is not
		// enough, because a volume is not counted between the end of its container and its next measurement.
		//
		// For a barred tenant, more free space is enough, even if the shared space has not grown. A reservation that was waiting for
		// room may have got all that the tenant has freed.
		madeRoom := before.barred && !d.IdleAt.IsZero() && room > before.room+drainedBelow*unit
		if !p.overShare[tenant] && (madeRoom || shared > before.shared+drainedBelow*unit) {
			delete(h.drainers, tenant)
		}
	}
	if !h.isDrained() {
		if h.bytes > 0 && int64(d.FreeBytes) < drainedBelow*unit {
			h.drainedAt = now
			return true
		}
		for tenant, before := range h.drainers { // what a tenant adds between two drains does not count towards the second
			before.held, before.room = max(before.held, held[tenant].Bytes), min(before.room, room)
			h.drainers[tenant] = before
		}
		return false
	}
	isStale := func(a *account) bool { return a.MeasuredAt.Before(h.drainedAt) }
	if (d.IdleAt.Before(h.drainedAt) || slices.ContainsFunc(all, isStale)) && now.Sub(h.drainedAt) < MaxPause {
		return false
	}
	h.drainedAt = time.Time{}
	if h.drainers == nil {
		h.drainers = make(map[string]drainer)
	}
	isLastRelease := shared < (keptFree+releaseAt)*unit
	for tenant, use := range held {
		before, known := h.drainers[tenant]
		again := known && use.Bytes > before.held+drainedBelow*unit
		barred := before.barred || again && p.overShare[tenant] && (before.overShare || isLastRelease)
		if use.Bytes > drainedBelow*unit {
			h.drainers[tenant] = drainer{held: use.Bytes, shared: shared, room: room, overShare: p.overShare[tenant], barred: barred}
		}
	}
	return false
}

// freezeBarred freezes all borrowers of barred tenants, and returns those tenants.
func (h *holdback) freezeBarred(all []*account) (barred map[string]bool) {
	for tenant, d := range h.drainers {
		if d.barred {
			if barred == nil {
				barred = make(map[string]bool)
			}
			barred[tenant] = true
		}
	}
	for _, a := range all {
		a.Frozen = a.Frozen || barred[a.Tenant] && a.borrows() && !a.Stopping
	}
	return barred
}

// resize updates h.bytes. The holdback is at most limit bytes, and at most an eighth of the disk.
func (h *holdback) resize(d Disk, limit, shared, unit int64) {
	limit = min(limit, int64(d.Bytes/8))
	switch free := shared - h.bytes; {
	case limit < minHoldback*unit || unit == 0:
		h.bytes = 0
	case h.isDrained():
		h.bytes = max(0, min(h.bytes, shared))
	case free < releaseAt*unit || free > keptFree*unit:
		h.bytes = max(0, min(limit, shared-keptFree*unit))
	}
}
