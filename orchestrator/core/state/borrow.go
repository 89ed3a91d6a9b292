package state

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/containerizer/dockerrun"
	"mezzo/orchestrator/core/effect"
	"mezzo/orchestrator/core/restart"
	"mezzo/orchestrator/core/sizing"
)

// A preemptible job takes a normal reservation if it can, and otherwise borrows idle CPUs and memory. Package placement makes
// that choice. A preemptible service borrows whenever it may; see Service.Size. The reasons are in docs/design/oversubscription.md.

// MaxPreemptions is the number of preemptions after which a job fails if it can only borrow.
const MaxPreemptions = 10

// maxBorrowDelay limits how long a job does not borrow after agents have dropped its launches.
const maxBorrowDelay = 30 * time.Second

// Borrowing says whether the next task of a job may borrow instead of taking a reservation.
type Borrowing int

// The values of Borrowing.
const (
	NoBorrowing  Borrowing = iota
	MayBorrow              // if no reservation is free
	BorrowsAgain           // the job was preempted before, so it borrows only if it could never get a reservation
)

// Preemptible reports whether the user has agreed that the cluster may preempt the tasks of this version.
func (v *Version) Preemptible() bool {
	switch s := v.service; {
	case s == nil || s.Current == nil:
	case s.OneOff != nil && s.OneOff.Entry.Preemptible:
		return true
	case v.IsCurrent(): // A change of this setting alone also applies to the active run.
		v = s.Current
	}
	if v.IsPreemptible != nil {
		return *v.IsPreemptible
	}
	return v.Spec.Task.Size.Revocable
}

// Unborrowable names something that a job's tasks need and can't borrow, such as "gpus", or returns "". Such a job does not borrow
// at all, because it would keep that resource, or the memory of its tmpfs, from a task with a reservation.
func (v *Version) Unborrowable() string {
	size := &v.Spec.Task.Size
	first := ""
	for name, amount := range size.Scalars {
		if amount > 0 && (first == "" || name < first) {
			first = name
		}
	}
	switch {
	case first != "":
		return first
	case size.DiskMB > 0 && (!size.Revocable || v.IsPreemptible != nil): // An old revocable job may rely on borrowing.
		return "disk space"
	case len(v.LocalPorts) > 0:
		return "a port of its agent"
	case v.largeTmpfs:
		return "a large tmpfs or /dev/shm"
	}
	return ""
}

// hasLargeTmpfs reports whether a task with these options has more in-memory file systems than an agent allows a borrower.
func hasLargeTmpfs(options []spec.Option) bool {
	var mounts []dockerrun.Parameter
	for _, o := range options {
		if o.Key == "tmpfs" || o.Key == "shm-size" || o.Key == "mount" {
			mounts = append(mounts, dockerrun.Parameter{Key: o.Key, Value: o.Value})
		}
	}
	if len(mounts) == 0 {
		return false
	}
	parsed, err := dockerrun.Parse(mounts)
	return err == nil && parsed.HasLargeTmpfs() // after an error, no agent runs the task
}

// Borrowing returns whether the slot's next task of version v may choose to borrow now.
func (sl *Slot) Borrowing(v *Version) Borrowing {
	switch {
	case v.Spec.Job == nil || !v.Preemptible() || v.Unborrowable() != "":
		return NoBorrowing
	case !sl.Service.DueOrRequeue(sl.borrowAfter):
		return NoBorrowing
	case sl.Preempted > 0:
		return BorrowsAgain
	}
	return MayBorrow
}

// Borrows reports whether the task runs on revocable resources.
func (t *TaskRecord) Borrows() bool { return t.Size.Lent != sizing.Reserved }

// NotePreemption counts the end of a job's task if it was a preemption. It returns whether the job may start again without using a
// retry, and a final message if the job must fail because it was preempted too often.
func (t *Task) NotePreemption(cause restart.Cause) (free bool, tooOften string) {
	sl := t.Slot
	if !t.Version.Preemptible() && !t.Borrows() {
		return false, ""
	}
	if cause == restart.Evicted || cause == restart.EvictedEarly {
		sl.Edit().Preempted++
		sl.Probed, sl.Unreservable = time.Time{}, false
		if t.Borrows() && sl.Preempted >= MaxPreemptions {
			return false, fmt.Sprintf("it was preempted %d times, and services and limits leave no reservation of its size; "+
				"make it smaller, or add capacity", sl.Preempted)
		}
	}
	return sl.Preempted <= api.MaxRestarts-api.MaxRetries, ""
}

// BackOffRelaunch delays the next launch of a job after its task t has started nothing. If t was a borrower, only borrowing is
// delayed, so that the job still takes a reservation at once. That delay is never zero, because the master needs a moment to
// learn that the agent has less to lend.
func (t *Task) BackOffRelaunch() {
	sl := t.Slot
	if !t.Borrows() {
		sl.BackOffLaunch()
		return
	}
	sl.borrowDrops++
	sl.borrowAfter = t.Store().Now.Add(min(restart.Backoff(sl.borrowDrops+1, 0), maxBorrowDelay))
}

// use subtracts the resources of a launch or a resize from the agent's offers. Free capacity is offered twice, as regular and as
// revocable resources, so a reservation is subtracted from both.
func (n *Node) use(q resources.Quantities) {
	borrowed := q.Get(RevocableMem)
	if borrowed > 0 && !n.hasBorrowers {
		n.hasBorrowers, n.idleMem = true, n.Free.Get(RevocableMem)
	}
	n.idleMem -= borrowed + q.Get("mem")
	n.Take(q)
	if n.Free.Get(RevocableCPUs)+n.Free.Get(RevocableMem) > 0 {
		n.Take(resources.Quantities{{Name: RevocableCPUs, Amount: q.Get("cpus")}, {Name: RevocableMem, Amount: q.Get("mem")}})
	}
}

// SparesBorrowers reports whether a new reservation fits into the agent's idle memory, so that it causes no preemption.
func (n *Node) SparesBorrowers(needs resources.Quantities) bool {
	return !n.hasBorrowers || needs.Get("mem") <= n.idleMem
}

// Sparing says which borrowers a new reservation must not displace.
type Sparing int

// The values of Sparing.
const (
	SparesNone Sparing = iota
	SparesOld          // the team's own jobs that have borrowed for longer than oldBorrower
	SparesAll
)

// oldBorrower is the age from which a borrower's preemption costs its team more than the wait of another preemptible job.
const oldBorrower = time.Hour

// Spares reports whether a new reservation on the agent displaces none of the borrowers that s names.
func (n *Node) Spares(s Sparing, needs resources.Quantities) bool {
	if s == SparesNone || n.SparesBorrowers(needs) {
		return true
	}
	for t := range n.Tasks {
		if t.Borrows() && t.Version.Spec.Job != nil && t.Store().Now.Sub(t.Launched) > oldBorrower {
			return false
		}
	}
	return s == SparesOld
}

// The master allocates regular and revocable resources independently. So an offer of one kind says nothing about the other kind,
// which may be on offer to another team, or declined by this one.

// declined is what was left of some offers that were neither for a gang nor for a gap.
type declined struct {
	left resources.Quantities
	at   time.Time
}

// offersKind reports whether the agent's present offers have revocable resources, or regular ones if revocable is false.
func (n *Node) offersKind(revocable bool) bool {
	return slices.ContainsFunc(n.offers, func(o *v1.Offer) bool { return hasKind(o, revocable) })
}

func hasKind(o *v1.Offer, revocable bool) bool {
	return slices.ContainsFunc(o.GetResources(), func(r *v1.Resource) bool { return (r.Revocable != nil) == revocable })
}

// noteDeclined remembers what is left of the agent's present offers.
func (n *Node) noteDeclined(now time.Time) {
	if n.offersKind(false /* revocable */) {
		n.declinedRegular = declined{n.Free, now}
	}
	if n.offersKind(true /* revocable */) {
		n.declinedRevocable = declined{n.Free, now}
	}
}

// LatestOffer returns what was left of the agent's latest offers for a task of that size, and when they were made.
func (n *Node) LatestOffer(size sizing.Size) (left resources.Quantities, at time.Time) {
	if size.Lent == sizing.Reserved {
		return n.Free, n.OfferedAt
	}
	regular := slices.DeleteFunc(slices.Clone(n.Free), func(q resources.Quantity) bool { return strings.HasPrefix(q.Name, RevocablePrefix) })
	return regular.Max(n.declinedRevocable.left), n.declinedRevocable.at
}

// WouldLend reports whether the agent's latest revocable offers had needs left, and are recent. While a task waits, the master
// repeats a declined offer after effect.RefuseFor.
func (n *Node) WouldLend(needs resources.Quantities, now time.Time) bool {
	return now.Sub(n.declinedRevocable.at) < effect.RefuseFor+UnplacedTime && n.declinedRevocable.left.Contains(needs)
}

// NeedsRevive reports whether an agent's present offers lack needs only because the team has declined the rest since its last REVIVE.
func (st *Store) NeedsRevive(n *Node, needs resources.Quantities) bool {
	return !n.Offers(needs) && !slices.ContainsFunc(needs, func(q resources.Quantity) bool {
		d := &n.declinedRegular
		revocable := strings.HasPrefix(q.Name, RevocablePrefix)
		if revocable {
			d = &n.declinedRevocable
		}
		if n.offersKind(revocable) {
			return n.Free.Get(q.Name) < q.Amount
		}
		return !d.at.After(st.demand.revived) || d.left.Get(q.Name) < q.Amount
	})
}
