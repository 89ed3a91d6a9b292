package core

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/readable"
	"mezzo/api/resources"
	"mezzo/components/services/sizing"
)

// A running task gets a new size in place, for two reasons:
//
//	an update that changes only the size   in the slot's turn; without room, the slot replaces the task (takeVersion)
//	the measured usage                     at any other time; the core tries again later if that fails (followUsage)
//
// The core saves nothing about a resize that is under way. Each status of a resized task includes the task's size, and a request
// is safe to repeat. So a new core only compares each task's actual size with the desired one.

const (
	// resizeTime is how long a growing task waits for an offer of the extra resources, and then for each answer.
	resizeTime = 15 * time.Second
	// The master refuses a resize if its offer was rescinded, or while the agent reconnects. The core asks again after
	// refusalPause, up to maxRefusals times.
	refusalPause = 5 * time.Second
	maxRefusals  = 4
	// retryTime is how long the core waits before it repeats a resize that has failed.
	retryTime = 5 * time.Minute
)

// resize is the attempt to give a task a size.
type resize struct {
	to       sizing.Size
	since    time.Time // when it began, or will go on after a refusal
	sent     time.Time // of the request that has no answer yet; zero if there is none
	refusals int
	failure  string // why the core has given up; empty if it has not
	// tooLarge is set if only the lower memory limit is still missing. The agent sets that limit once the task uses less.
	tooLarge bool
}

// hasSizeOf reports whether the task has every amount that a version names.
func (t *task) hasSizeOf(v *version) bool {
	asked := &v.spec.Task.Size
	return cmp.Or(asked.CPUMilli, t.Size.CPUMilli) == t.Size.CPUMilli && cmp.Or(asked.MemMB, t.Size.MemMB) == t.Size.MemMB &&
		asked.CPULimitMilli == t.Size.CPULimitMilli && cmp.Or(asked.MemLimitMB, t.Size.MemLimitMB) == t.Size.MemLimitMB
}

// sizeIn returns the size that the task needs to join version v. next is the size that a new task of v would get. An automatic
// reservation does not grow here, so the task needs no room for it, and an automatic limit does not fall.
func (t *task) sizeIn(v *version, next sizing.Size) sizing.Size {
	asked := &v.spec.Task.Size
	if asked.CPUMilli == 0 {
		next.CPUMilli = min(next.CPUMilli, t.Size.CPUMilli)
	}
	if asked.MemMB == 0 {
		next.MemMB = min(next.MemMB, t.Size.MemMB)
	}
	if asked.MemLimitMB == 0 && next.MemLimitMB != 0 {
		next.MemLimitMB = max(next.MemLimitMB, t.Size.MemLimitMB)
	}
	next.Lent = t.Size.Lent
	return next
}

// takeVersion moves the task to version v without a restart, if v differs only in its size. next is the size that a new task of v
// would get. takeVersion returns false if the slot has to replace the task.
func (t *task) takeVersion(v *version, next sizing.Size) bool {
	if t.version.Family != v.Family || v.Family == "" {
		return false
	}
	if !t.confirmed { // Its agent makes no offer before it has registered with this leader.
		return true
	}
	if to := t.sizeIn(v, next); to == t.Size {
		t.withdrawResize()
	} else {
		t.resizeTo(to)
		if !t.isTooLarge() {
			return t.resize != nil && t.resize.failure == ""
		}
	}
	s := t.slot.service
	t.version.tasks--
	v.tasks++
	t.version, t.Version = v, v.Number
	t.Proven, t.Ready = false, s.core.now // It must prove itself with its new size.
	t.slot.save()
	s.unsettle()
	return true
}

// followUsage adjusts the automatic parts of the task's size. next is the size of its version's next task.
func (t *task) followUsage(next sizing.Size) {
	s, asked := t.slot.service, &t.version.spec.Task.Size
	if t.State != v1.TaskState_TASK_RUNNING || t.Stopping || t.slot.Busy || s.blocked() != "" || !t.hasSizeOf(t.version) ||
		t.version.StandsFor != "" || t.resize != nil && !t.resize.sent.IsZero() {
		return
	}
	to := t.Size
	if asked.MemLimitMB == 0 && to.MemLimitMB != 0 && next.MemLimitMB > to.MemLimitMB {
		to.MemLimitMB = next.MemLimitMB // This needs no room, so it does not wait for the reservation.
	} else if s.Profile.WarmedUp() && s.current.spec.Job == nil {
		to = s.Profile.Follow(t.Size, next)
	}
	if to == t.Size {
		t.dropResize()
	} else {
		t.resizeTo(to)
	}
}

// resizeTo starts a resize of the task, unless the same resize is under way or has recently failed.
func (t *task) resizeTo(to sizing.Size) {
	s := t.slot.service
	if r := t.resize; r == nil || r.to != to || r.failure != "" && s.reached(r.since.Add(retryTime)) {
		t.dropResize()
		t.resize = &resize{to: to, since: s.core.now}
	}
	t.pursueResize()
}

func (t *task) dropResize() {
	t.resize = nil
	delete(t.slot.service.core.cluster.growing, t)
}

// withdrawResize drops the task's resize. If the agent may still apply that resize, the core requests the present size again.
func (t *task) withdrawResize() {
	if r := t.resize; r != nil && (r.tooLarge || !r.sent.IsZero()) {
		r.to = t.Size
		effects := &t.slot.service.core.effects
		effects.Resize = append(effects.Resize, t.request())
	}
	t.dropResize()
}

// isTooLarge reports whether the task keeps a memory limit because it uses more than its new one.
func (t *task) isTooLarge() bool { return t.resize != nil && t.resize.tooLarge }

// whyTooLarge describes a task for which isTooLarge is true.
func (t *task) whyTooLarge() string {
	return fmt.Sprintf("uses more than %s, and keeps its old memory limit until it uses less; `mezzo restart` applies the new one now",
		readable.MiB(float64(t.resize.to.MemLimitMB)))
}

// gain returns what the task needs of an offer for its resize.
func (t *task) gain() resources.Quantities { return needsOf(t.version, t.resize.to).Minus(t.needs) }

// pursueResize takes the next step of the task's resize, if it has one.
func (t *task) pursueResize() {
	r, s := t.resize, t.slot.service
	c := s.core
	switch {
	case r == nil || r.failure != "" || r.tooLarge:
	case t.Stopping || t.lost() || s.blocked() != "":
		t.dropResize()
	case !r.sent.IsZero():
		// The core repeats the request without offers. The master forwards it if the first one arrived, and otherwise refuses.
		if s.reached(r.sent.Add(resizeTime)) {
			c.effects.Resize = append(c.effects.Resize, t.request())
		}
	case !s.reached(r.since):
	case len(t.gain()) == 0:
		c.effects.Resize = append(c.effects.Resize, t.request())
	case s.reached(r.since.Add(resizeTime)): // The node's total can't decide this earlier: it is too low soon after a failover.
		t.failResize("its agent has no room, or the team's quota is used up")
	case !c.cluster.growing[t]:
		c.cluster.growing[t] = true
		c.stale = true
	}
}

// request returns the call for the task's resize, and starts the timeout for the answer.
func (t *task) request() Resize {
	s := t.slot.service
	t.resize.sent = s.core.now
	s.reached(s.core.now.Add(resizeTime))
	delete(s.core.cluster.growing, t)
	return Resize{Task: t.ID, Size: showSize(t.resize.to, &t.version.spec.Task.Size)}
}

func (t *task) failResize(why string) {
	s := t.slot.service
	t.resize.failure, t.resize.sent = why, time.Time{}
	delete(s.core.cluster.growing, t)
	t.report(fmt.Sprintf("can't be resized to %s: %s", sizeText(t.resize.to), why))
	s.unsettle()
}

// growTasks resizes each growing task whose agent offers the extra resources.
func (k *cluster) growTasks() {
	for _, t := range slices.SortedFunc(maps.Keys(k.growing), func(a, b *task) int { return cmp.Compare(a.ID, b.ID) }) {
		if n, gain := t.node, t.gain(); len(n.offers) > 0 && n.free.Contains(gain) && !t.Stopping {
			n.free = n.free.Minus(gain)
			n.resizes = append(n.resizes, t.request())
		}
	}
}

// noteSize records the size that a status reports, and handles the status as the answer to the task's resize, if any.
func (t *task) noteSize(status *v1.TaskStatus) {
	s := t.slot.service
	if reported, ok := labels.SizeOf(status.GetLabels()); ok {
		t.setSize(SizeOf(reported))
	}
	r := t.resize
	switch {
	case r == nil:
	case r.to == t.Size:
		t.dropResize()
		s.unsettle()
	case r.sent.IsZero() || status.GetReason() != v1.TaskStatus_REASON_CONTAINER_UPDATE_FAILED:
	case status.GetSource() != v1.TaskStatus_SOURCE_MASTER:
		rest := r.to
		rest.MemLimitMB = t.Size.MemLimitMB
		if rest == t.Size { // Otherwise it answers an earlier request.
			r.tooLarge, r.sent = true, time.Time{}
			t.report(t.whyTooLarge())
			s.unsettle()
		}
	case r.refusals == maxRefusals:
		t.failResize(readable.Cut(status.GetMessage(), maxMessageBytes))
	default:
		r.refusals++
		r.sent, r.since = time.Time{}, s.core.now.Add(refusalPause)
		s.unsettle()
	}
}

// setSize records the size that the task has now.
func (t *task) setSize(size sizing.Size) {
	size.Lent = t.Size.Lent
	if size == t.Size {
		return
	}
	s := t.slot.service
	t.node.used = t.node.used.Minus(t.needs).Add(needsOf(t.version, size))
	t.Size, t.needs, t.slot.Reserved = size, needsOf(t.version, size), size
	t.slot.save()
	t.report("is resized to " + sizeText(size))
	s.unsettle()
	if s.OneOff != nil {
		s.OneOff.Shown.Size = showSize(size, &t.version.spec.Task.Size)
		oneOff{s}.changed()
	}
}

// SizeOf converts the size of a task as agents and masters report it.
func SizeOf(s labels.TaskSize) sizing.Size {
	whole := func(amount float64) int64 {
		if math.IsInf(amount, 1) {
			return 0
		}
		return int64(math.Round(amount))
	}
	return sizing.Size{
		CPUMilli: whole(1000 * s.CPUs), MemMB: whole(s.Mem), CPULimitMilli: whole(1000 * s.CPULimit), MemLimitMB: whole(s.MemLimit),
	}
}

// sizeText returns a text such as "0.5 CPUs and 256MiB (limit 1GiB)".
func sizeText(s sizing.Size) string {
	text := fmt.Sprintf("%v CPUs and %s", float64(s.CPUMilli)/1000, readable.MiB(float64(s.MemMB)))
	if s.MemLimitMB > s.MemMB {
		text += " (limit " + readable.MiB(float64(s.MemLimitMB)) + ")"
	}
	return text
}

// resizeNote says in a plan how the tasks get a new size.
const resizeNote = "its tasks keep running; one is replaced only if its agent has no room"
