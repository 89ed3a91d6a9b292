package space

// Without project quotas, fallocate can take a tenant far beyond its share before the policy freezes anything, and freezing frees no
// space. But the blocks that such a call takes hold no data, so the agent can release them. This file finds the containers that may have
// done that, and says how long their tenant must then wait. A tenant that only has much data, or has preallocated it while the disk had
// room, is never affected.

import (
	"time"

	"mezzo/api/mesos/ids"
)

// jumpUnits is the least preallocation that the agent takes back, in units.
const jumpUnits = 2

// Jumps describes the growth that the policy has failed to stop.
type Jumps struct {
	// Least is the number of bytes that a tenant must have preallocated to lose them. It is 0 while the disk has room, and with
	// project quotas.
	Least int64
	// Bytes has the growth of each container beyond its reservation, since its tenant was last within its share. It lists only the
	// containers of tenants that have used up their share.
	Bytes map[ids.ContainerID]int64
}

// judgeJumps returns Decision.Jumps.
func (p *Policy) judgeJumps(all []*account, q *Quotas, shared, unit Use) (j Jumps) {
	isTight := shared.Bytes < pledgeAbove*unit.Bytes
	if isTight && q == nil {
		j = Jumps{Least: jumpUnits * unit.Bytes, Bytes: make(map[ids.ContainerID]int64)}
	}
	for _, a := range all {
		if !isTight && !p.overShare[a.Tenant] {
			a.settled = a.Used.Bytes
		}
		if grown := a.Used.Bytes - max(a.settled, a.Reserved); j.Least > 0 && p.overShare[a.Tenant] && grown > 0 {
			j.Bytes[a.ID] = grown
		}
	}
	return j
}

// The lengths of a Ban.
const (
	firstBan   = 10 * time.Minute
	longestBan = 24 * time.Hour
)

// Ban is the time in which a tenant whose preallocation was taken back starts no new work on the agent. Otherwise its service would
// restart, and fill the disk again. The zero value is no ban.
type Ban struct {
	Until  time.Time
	length time.Duration
}

// Renew returns the ban after another jump. A ban that has ended is followed by one of twice its length, unless it has expired.
func (b Ban) Renew(now time.Time) Ban {
	switch {
	case now.Before(b.Until):
		return b
	case b.Expired(now):
		b.length = firstBan
	default:
		b.length = min(2*b.length, longestBan)
	}
	b.Until = now.Add(b.length)
	return b
}

// Expired reports whether the ban has ended so long ago that it no longer lengthens the next.
func (b Ban) Expired(now time.Time) bool { return now.Sub(b.Until) > longestBan }
