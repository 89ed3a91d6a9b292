// Package space decides how the tasks of an agent share its disk. Package disk measures and acts.
//
// A container's reservation is its disk resource. The agent sets the unused part of all reservations aside in a
// preallocated file, together with a little room for the daemons. The rest of the free space is shared, and the file may hold
// a part of that too (see holdback.go). A borrower is a container that has no reservation, or uses more than that.
//
// All thresholds are multiples of a unit: 128 MiB, or 2 % of a small disk (see diskspace.Space.Minimum).
//
//	shared space    what happens
//	below 32 units  a tenant that uses three times the shared space is frozen if it grows (see share.go)
//	above 8 units   new reservations are set aside
//	below 4 units   the disk is short until 6 units are free again, and then all containers are thawed
//	while short     if the borrowers have grown by more than is left, the one that grew most is frozen
//
// When less than 1 unit is really free, the agent shrinks the file until 2 units are free, so that containers with
// reservations can write. Borrowers could take that space too, so the agent first pauses them all. Each stays paused until a
// new measurement shows that it did not fill the disk.
//
// For example, a database uses 1 GiB of its 5 GiB. A neighbour takes all other space with one call of fallocate. The
// agent pauses the borrowers, and gives up 256 MiB of the 4 GiB that it has set aside. The measurements show that the
// neighbour has grown, so it stays frozen. The database gets the rest of its 4 GiB piece by piece, as it writes.
//
// Freezing frees no space. So if the file is empty and the disk is full while a reservation is not used up, the agent kills
// the frozen container whose end frees most. That happens if a borrower has also taken the blocks that ext4 keeps for
// root, because all space that the agent releases goes to those first.
//
//mezzo:pure package
package space

import (
	"slices"
	"time"

	"mezzo/api/ids"
	"mezzo/internal/diskspace"
)

// The thresholds of the package comment, in units.
const (
	releaseBelow = 1
	releaseUpTo  = 2
	shortBelow   = 4
	shortUntil   = 6
	pledgeAbove  = 8
)

// MaxPause limits how long a borrower is paused for a measurement.
const MaxPause = 10 * time.Second

// Disk is the state of the file system.
type Disk struct {
	diskspace.Space
	ReserveFile int64 // the bytes in the preallocated file, which Space counts as used
	// Idle has the size of each tenant's volumes that no running container uses.
	Idle map[string]Use
	// IdleAt is when the measurement of Idle began. It is zero if a volume has been used since then.
	IdleAt time.Time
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
	Pledged bool // an earlier agent process had set its whole reservation aside
	Frozen  bool // its newest status says that it is frozen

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

	Held      map[string]Use  // what each tenant uses beyond its reservations
	OverShare map[string]bool // the tenants that have used up their share
	Barred    map[string]bool // the tenants that may launch nothing (see holdback.go)

	Holdback int64 // the bytes of Shared that are also in ReserveFile

	Short   bool  // too little is left to share
	Shared  int64 // the bytes that are free and belong to no reservation
	Owed    int64 // the bytes that are set aside for reservations, or were and have been released
	Missing int64 // the bytes of reservations that are not set aside, for lack of room or because of Policy.MaxReserveFile
	Needed  int64 // the bytes that must be freed to thaw the containers

	Rooms    map[Project]Use // how much each claimed project may grow (see quota.go)
	Tightest int64           // the smallest room, in bytes, among the tenants' projects that got less than they want
}

// Policy holds what the decisions of one agent depend on. The zero value is ready to use.
type Policy struct {
	MaxReserveFile int64 // the most bytes to set aside for reservations; 0: no limit
	MaxHoldback    int64 // the most bytes of the shared space to hold back; 0: none

	holdback               holdback                     // see holdback.go
	accounts               map[ids.ContainerID]*account // of the running containers
	overShare              map[string]bool              // see Decision; replaced, never changed
	shortBytes, shortFiles bool
	pausedAt               time.Time // when the file last had to shrink for lack of free space
	pausedBefore           time.Time // the value of pausedAt before that, if it belongs to the same shortage
	evictedAt              time.Time // when a decision last had a container to kill
	measureAfter           time.Time // see Decision
	mark                   Use       // the most that was free since measureAfter, including the file

	quotaState
}

// account is what the policy remembers about a container.
type account struct {
	Container       // as of the latest step, except for Frozen, which is the policy's decision
	pledge    int64 // the use in bytes up to which room is set aside; at most Reserved
	base      Use   // its use before the disk became short; growth is counted from here
	charge

	pausedAt time.Time // it is paused until a measurement that begins after this time has ended
}

func (a *account) measured() bool { return !a.MeasuredAt.IsZero() }

func (a *account) borrows() bool { return a.Reserved == 0 || a.Used.Bytes > a.Reserved }

// owed returns the bytes to set aside for the container.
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
	owed += forDaemons
	shared := Use{room.Bytes - owed, room.Files}

	wasShort := p.short()
	p.judgeShortage(all, shared, unit)
	wasOverShare := p.overShare
	p.addUpProjects(all, d.Quotas)
	held := p.judgeShares(all, d.Idle, shared, unit)
	nearCeiling := p.judgeCeilings(held, wasOverShare, shared, unit)
	drained := p.judgeDrain(now, d, all, held, shared.Bytes, unit.Bytes)
	if p.pauseNewlyOverShare(now, all, wasOverShare) || drained || nearCeiling {
		p.measureAfter, p.mark = now, room
	}
	if !p.short() && !p.holdback.isDrained() {
		p.pausedAt, p.pausedBefore = time.Time{}, time.Time{}
	}
	for _, a := range all {
		a.rebase(p.short() || p.overShare[a.Tenant])
	}
	p.freezeBelowCeiling(all)
	barred := p.holdback.freezeBarred(all)
	if p.short() {
		p.freezeFastest(all, shared, unit)
		if !wasShort || p.hasShrunk(room, p.allowance(all, shared, unit)) {
			p.measureAfter, p.mark = now, room
		}
	} else if slices.ContainsFunc(all, func(a *account) bool { return a.Tenant != "" }) {
		p.freezeBeyondShare(all, unit)
		if p.needsShareMeasurement(room, shared, unit) {
			p.measureAfter, p.mark = now, room
		}
	}
	p.mark = Use{max(p.mark.Bytes, room.Bytes), max(p.mark.Files, room.Files)}

	p.holdback.resize(d, p.MaxHoldback, shared.Bytes, unit.Bytes)
	wanted := owed + p.holdback.bytes
	setAside := min(wanted, max(0, room.Bytes-releaseUpTo*unit.Bytes))
	switch {
	case setAside < min(wanted, d.ReserveFile) && int64(d.FreeBytes) < releaseBelow*unit.Bytes:
		p.pausedBefore, p.pausedAt = p.pausedAt, now
		p.measureAfter, p.mark = now, room
	case setAside < d.ReserveFile:
		setAside = min(wanted, d.ReserveFile)
	}
	rooms, tightest := p.rooms(d.Quotas, Use{min(int64(d.FreeBytes), room.Bytes-setAside), room.Files}, shared, unit)
	return Decision{
		States: p.states(now, all), ReserveFile: setAside, MeasureAfter: p.measureAfter, Held: held, OverShare: p.overShare,
		Barred: barred, Holdback: max(0, setAside-owed),
		Evict: p.victim(now, all, room.Bytes, owed-forDaemons, unit.Bytes),
		Short: p.short(), Shared: max(0, shared.Bytes), Owed: owed - forDaemons, Missing: missing,
		Needed: max(0, shortUntil*unit.Bytes-shared.Bytes),
		Rooms:  rooms, Tightest: tightest,
	}
}

func (p *Policy) short() bool { return p.shortBytes || p.shortFiles }

// update returns the accounts of the containers, in their order, and drops all others.
func (p *Policy) update(containers []Container) []*account {
	all := make([]*account, len(containers))
	accounts := make(map[ids.ContainerID]*account, len(containers))
	for i, c := range containers {
		a := p.accounts[c.ID]
		if a == nil {
			a = &account{Container: Container{Frozen: c.Frozen}}
			p.shortBytes = p.shortBytes || c.Frozen
			if c.Pledged {
				a.pledge = c.Reserved
			}
		}
		if !a.measured() {
			a.base = c.Inherited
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

// pledge raises each container's pledge towards its reservation, as long as the total to set aside fits into room bytes. It
// never lowers a pledge, so a new reservation takes nothing from an older one. It returns the bytes to set aside, and the
// bytes that don't fit.
func (p *Policy) pledge(all []*account, room int64) (owed, missing int64) {
	if p.MaxReserveFile > 0 {
		room = min(room, p.MaxReserveFile)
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
	if p.MaxReserveFile > 0 {
		owed = min(owed, p.MaxReserveFile)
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

// states returns the containers that must not run.
//
// A container that was within its reservation at its last measurement may have filled the disk since. The policy lets it run
// the first time the file shrinks, but pauses it if the file must shrink again before the container's next measurement.
func (p *Policy) states(now time.Time, all []*account) map[ids.ContainerID]State {
	var states map[ids.ContainerID]State
	for _, a := range all {
		suspect := a.borrows() && a.MeasuredAt.Before(p.pausedAt) || a.MeasuredAt.Before(p.pausedBefore)
		state := Frozen
		if !a.Frozen {
			if paused := suspect && now.Sub(p.pausedAt) < MaxPause || a.MeasuredAt.Before(a.pausedAt); !paused {
				continue
			}
			state = Paused
		}
		if states == nil {
			states = make(map[ids.ContainerID]State)
		}
		states[a.ID] = state
	}
	return states
}

// evictionPause gives the agent time to delete the files of one killed container before it kills another.
const evictionPause = 30 * time.Second

// victim returns the frozen container to kill, if the reservations are still owed more than the room that is left.
func (p *Policy) victim(now time.Time, all []*account, room, owed, unit int64) (id ids.ContainerID) {
	if room >= min(owed, unit/8) || now.Sub(p.evictedAt) < evictionPause {
		return ""
	}
	most := unit // freeing less is not worth a kill
	for _, a := range all {
		if a.Frozen && a.Disposable >= most {
			id, most = a.ID, a.Disposable
			p.evictedAt = now
		}
	}
	return id
}
