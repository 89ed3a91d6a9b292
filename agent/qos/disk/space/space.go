// Package space decides how the tasks of an agent share its disk. Package disk measures and acts.
//
// A container's reservation is its disk resource. The policy pledges as much of it as the disk has room for. The unused part of
// all pledges is owed. That space stays free, so that its owners see it and can allocate it, and the policy stops all others
// before they reach it. The rest of the free space is shared. A borrower is a container that has no pledge, or has outgrown it.
//
// All thresholds are multiples of a unit: 128 MiB, or 2 % of a small disk (see diskspace.Space.Minimum).
//
//	shared space    what happens
//	below 32 units  a tenant that uses three times the shared space is frozen if it grows (share.go)
//	above 8 units   new reservations are pledged
//	below 4 units   the disk is short until 6 units are free again, and then all containers are thawed
//	while short     if the borrowers have grown by more than is left, the one that grew most is frozen (growth.go)
//	below 1 unit    all borrowers are paused, each until a measurement shows that it did not fill the disk
//
// For example, a database uses 1 GiB of its 5 GiB, and a neighbour writes without end. The neighbour is frozen when a little more
// than 4 GiB are left, and the database notices nothing.
//
// One call of fallocate is faster than these rules. With project quotas the kernel refuses it (quota.go). Without them it can take
// space that is owed: overdraft.go limits the damage, and jump.go gets the space back. floor.go has the rule for what the agent itself
// writes for a tenant.
//
//mezzo:pure package
package space

import (
	"cmp"
	"slices"
	"time"

	"mezzo/api/mesos/ids"
	"mezzo/internal/diskspace"
)

// The thresholds of the package comment, in units.
const (
	pauseBelow  = 1
	pauseStep   = 2
	maxReserve  = 4 // the most that the reserve file holds of what is owed
	shortBelow  = 4
	shortUntil  = 6
	pledgeAbove = 8
)

// MaxPause limits how long a borrower is paused for a measurement.
const MaxPause = 10 * time.Second

// Disk is the state of the file system.
type Disk struct {
	diskspace.Space
	ReserveFile int64 // the bytes in the reserve file, which Space counts as used
	// Idle has the size of each tenant's volumes that no running container uses.
	Idle   map[string]Use
	Quotas *Quotas // nil if the file system has no project quotas
}

func unitOf(d Disk) Use {
	bytes, files := d.Minimum()
	return Use{int64(bytes), int64(files)}
}

// Use is an amount on the disk.
type Use struct{ Bytes, Files int64 }

// Container is what the policy needs to know about a running container.
type Container struct {
	ID       ids.ContainerID
	Tenant   string // the account of its principal; empty if no share limits it
	Reserved int64  // in bytes
	Stopping bool   // it was asked to end, and can do that only while it is thawed

	// These describe a container when the policy first sees it.
	Pledged bool // an earlier agent process had pledged its whole reservation
	Frozen  bool // its newest status says that it is frozen
	Adopted bool // an earlier agent process launched it

	MeasuredAt time.Time // when its newest measurement began; zero before the first
	Used       Use       // the result of that measurement
	Disposable int64     // the bytes of Used that disappear with the container: all but volumes
	Inherited  Use       // the part of Used that may be older than the container, or than this agent process
}

// State says whether a container may run.
type State int

// States.
const (
	Running State = iota
	Paused        // frozen for a moment, until it has been measured; its framework is not informed
	Frozen        // frozen until the disk has room
)

// Decision is the state that the agent must establish. It must freeze containers before it shrinks the file.
type Decision struct {
	States      map[ids.ContainerID]State // has no entry for a running container
	ReserveFile int64                     // the size that the file should have, in bytes
	// MeasureAfter asks for a new measurement of each container whose newest one began before this time.
	MeasureAfter time.Time
	Evict        ids.ContainerID // the container to kill; usually empty
	Jumps        Jumps

	Held      map[string]Use  // what each tenant uses beyond its reservations
	OverShare map[string]bool // the tenants that have used up their share

	Short       bool  // too little is left to share
	Unconfirmed bool  // Short may only mean that containers have used their pledges since their last measurements
	Shared      int64 // the bytes that are free and belong to no reservation
	Owed        int64 // the unused bytes of all pledges
	Promised    int64 // Owed, plus a little room for the daemons
	Missing     int64 // the bytes of reservations that are not pledged, for lack of room
	Needed      int64 // the bytes that must be freed to thaw the containers

	Rooms    map[Project]Use // how much each claimed project may grow (see quota.go)
	Tightest int64           // the smallest room, in bytes, among the tenants' projects that got less than they want
}

// Policy holds what the decisions of one agent depend on. The zero value is ready to use.
type Policy struct {
	NothingOwed bool // the reservations are for another disk, and only tell borrowers from other containers

	accounts               map[ids.ContainerID]*account // of the running containers
	overShare              map[string]bool              // see Decision; replaced, never changed
	shortBytes, shortFiles bool
	shortAt                time.Time // when the latest shortage began
	measureAfter           time.Time // see Decision
	mark                   Use       // the most that was free since measureAfter, including the file

	overdraft
	quotaState
}

// account is what the policy remembers about a container.
type account struct {
	Container       // as of the latest step, except for Frozen, which is the policy's decision
	pledge    int64 // the use in bytes up to which room is kept free; at most Reserved
	base      Use   // its use before the disk became short; growth is counted from here
	settled   int64 // its use in bytes when the disk last had room, and its tenant was within its share
	charge

	reported bool      // the latest decision had it as Frozen, and not only as Paused
	pausedAt time.Time // it is paused until a measurement that begins after this time has ended
}

func (a *account) measured() bool { return !a.MeasuredAt.IsZero() }

// covered returns the bytes that the container may use without borrowing. A reservation that the disk has no room for covers
// nothing once its pledge is used up, because the container would then take what is owed to others.
func (a *account) covered() int64 {
	if a.measured() && a.pledge < a.Reserved && a.owed() == 0 {
		return 0
	}
	return a.Reserved
}

func (a *account) borrows() bool { return a.covered() == 0 || a.Used.Bytes > a.Reserved }

// owed returns the bytes to keep free for the container.
func (a *account) owed() int64 {
	if !a.measured() && !a.counted {
		return 0
	}
	return max(0, a.pledge-a.taken())
}

// Step returns the decision for the current state of the disk and of all running containers.
func (p *Policy) Step(now time.Time, d Disk, containers []Container) Decision {
	unit := unitOf(d)
	room := Use{int64(d.FreeBytes) + d.ReserveFile, int64(d.FreeInodes)}
	all := p.update(containers)
	p.chargeProjects(all, d.Quotas)
	forDaemons := unit.Bytes / 2
	owed, missing := p.pledge(all, room.Bytes-forDaemons-pledgeAbove*unit.Bytes)
	promised := owed + forDaemons
	shared := Use{room.Bytes - promised, room.Files}

	wasShort, wasOverShare := p.short(), p.overShare
	p.judgeShortage(all, shared, unit)
	becameShort := p.short() && !wasShort
	if becameShort {
		p.shortAt = now
	}
	unconfirmed := p.shortBytes && now.Sub(p.shortAt) < MaxPause && !isOwedKnown(all, p.shortAt)
	p.addUpProjects(all, d.Quotas)
	held := p.judgeShares(all, d.Idle, shared, unit)
	nearCeiling := p.judgeCeilings(held, wasOverShare, shared, unit)
	pausedTenant := p.pauseNewlyOverShare(now, all, wasOverShare)
	pausedAll := p.moveWatermark(now, room.Bytes, promised, unit.Bytes)
	p.freeze(all, shared, unit)
	suspectsLoss := p.judgeLoss(now, all, room.Bytes, owed)
	if cmp.Or(becameShort, nearCeiling, pausedTenant, pausedAll, suspectsLoss, p.hasLostTrack(all, room, shared, unit)) {
		p.measureAfter, p.mark = now, room
	}
	p.mark = p.mark.Max(room)

	file := min(p.watermark, forDaemons+maxReserve*unit.Bytes)
	rooms, tightest := p.rooms(d.Quotas, Use{min(int64(d.FreeBytes), room.Bytes-file), room.Files}, shared, unit)
	return Decision{
		States: p.states(now, all, unconfirmed), ReserveFile: file, MeasureAfter: p.measureAfter, Held: held, OverShare: p.overShare,
		Evict: p.victim(now, all, room.Bytes, owed, unit.Bytes), Jumps: p.judgeJumps(all, d.Quotas, shared, unit),
		Short: p.short(), Unconfirmed: unconfirmed, Shared: max(0, shared.Bytes), Owed: owed, Promised: promised, Missing: missing,
		Needed: max(0, shortUntil*unit.Bytes-shared.Bytes),
		Rooms:  rooms, Tightest: tightest,
	}
}

// freeze updates which containers are frozen.
func (p *Policy) freeze(all []*account, shared, unit Use) {
	for _, a := range all {
		a.rebase(p.short() || p.overShare[a.Tenant])
	}
	p.freezeBelowCeiling(all)
	if p.short() {
		p.freezeFastest(all, shared, unit)
	} else {
		p.freezeBeyondShare(all, unit)
	}
}

// hasLostTrack reports whether so much has been written since the last request for measurements that new ones are needed.
func (p *Policy) hasLostTrack(all []*account, room, shared, unit Use) bool {
	if p.short() {
		return p.hasShrunk(room, p.allowance(all, shared, unit))
	}
	// What a container writes into its pledge seems to come from the shared space, until it is measured.
	if p.mark.Bytes-room.Bytes > shared.Bytes/2 && slices.ContainsFunc(all, (*account).isOwedByMeasurement) {
		return true
	}
	return p.needsShareMeasurement(room, shared, unit) && slices.ContainsFunc(all, func(a *account) bool { return a.Tenant != "" })
}

func (a *account) isOwedByMeasurement() bool { return !a.counted && a.owed() > 0 }

// isOwedKnown reports whether the figures of what is owed are all from time t or later.
func isOwedKnown(all []*account, t time.Time) bool {
	return !slices.ContainsFunc(all, func(a *account) bool { return a.isOwedByMeasurement() && a.MeasuredAt.Before(t) })
}

func (p *Policy) short() bool { return p.shortBytes || p.shortFiles }

// update returns the accounts of the containers, in their order, and drops all others.
func (p *Policy) update(containers []Container) []*account {
	all := make([]*account, len(containers))
	accounts := make(map[ids.ContainerID]*account, len(containers))
	for i, c := range containers {
		a := p.accounts[c.ID]
		if a == nil {
			a = &account{Container: Container{Frozen: c.Frozen}, reported: c.Frozen}
			p.shortBytes = p.shortBytes || c.Frozen
			if c.Pledged {
				a.pledge = c.Reserved
			}
		}
		if !a.measured() {
			a.base = c.Inherited
			if c.Adopted {
				a.settled = c.Used.Bytes
			}
		}
		c.Frozen = a.Frozen
		if c.Stopping && !a.Stopping && a.measured() {
			c.Frozen, a.base = false, c.Used // it is frozen again if it goes on growing
		}
		a.Container, a.pledge = c, min(a.pledge, c.Reserved)
		all[i], accounts[c.ID] = a, a
	}
	p.accounts = accounts
	return all
}

// pledge raises each container's pledge towards its reservation, as long as all that is owed fits into room bytes. It
// never lowers a pledge, so a new reservation takes nothing from an older one. It returns the bytes that are owed, and the
// bytes that don't fit.
func (p *Policy) pledge(all []*account, room int64) (owed, missing int64) {
	if p.NothingOwed {
		for _, a := range all {
			a.pledge = a.Reserved
		}
		return 0, 0
	}
	for _, a := range all {
		owed += a.owed()
	}
	for _, a := range all {
		if !a.measured() {
			continue
		}
		covered := max(a.pledge, a.taken())
		more := max(0, min(a.Reserved-covered, room-owed))
		a.pledge = min(a.Reserved, covered+more)
		owed += more
		missing += a.Reserved - a.pledge
	}
	return owed, missing
}

// judgeShortage begins or ends the shortage of bytes and of files. A shortage can't end before all pledges are known.
func (p *Policy) judgeShortage(all []*account, shared, unit Use) {
	unknown := slices.ContainsFunc(all, func(a *account) bool { return !a.measured() && (a.pledge > 0 || a.Frozen) })
	factor := int64(shortBelow)
	if p.short() {
		factor = shortUntil
	}
	p.shortBytes = shared.Bytes < factor*unit.Bytes || p.shortBytes && unknown
	p.shortFiles = shared.Files < factor*unit.Files
}

// rebase updates a.base, from which the container's growth is counted. It also thaws the container if the disk is no longer
// short for its tenant, or if the container is back within its reservation.
func (a *account) rebase(short bool) {
	switch {
	case !a.measured():
	case !short:
		a.base, a.Frozen = a.Used, false
	default:
		a.base = Use{min(a.base.Bytes, a.Used.Bytes), min(a.base.Files, a.Used.Files)}
		a.Frozen = a.Frozen && a.borrows()
	}
}

// states returns the containers that must not run. While a shortage is unconfirmed, it reports no further container as frozen.
func (p *Policy) states(now time.Time, all []*account, unconfirmed bool) map[ids.ContainerID]State {
	states := make(map[ids.ContainerID]State)
	for _, a := range all {
		a.reported = a.Frozen && (a.reported || !unconfirmed)
		switch {
		case a.reported:
			states[a.ID] = Frozen
		case a.Frozen, p.isSuspect(now, a), a.MeasuredAt.Before(a.pausedAt):
			states[a.ID] = Paused
		}
	}
	return states
}
