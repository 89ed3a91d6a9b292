// Package resize gives a running task a new size in place. That has two reasons:
//
//	an update that changes only the size   in the slot's turn; without room, the slot replaces the task (TakeVersion)
//	the measured usage                     at any other time; the core tries again later if that fails (Measure)
//
// The core saves nothing about a resize that is under way. Each status of a resized task includes the task's size, and a request
// is safe to repeat. So a new core only compares each task's actual size with the desired one.
//
//mezzo:pure package
package resize

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/readable"
	"mezzo/orchestrator/core/effect"
	"mezzo/orchestrator/core/sizing"
	"mezzo/orchestrator/core/state"
)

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

// sizeIn returns the size that the task needs to join version v. next is the size that a new task of v would get. An automatic
// reservation does not grow here, so the task needs no room for it, and an automatic limit does not fall.
func sizeIn(t *state.Task, v *state.Version, next sizing.Size) sizing.Size {
	asked := &v.Spec.Task.Size
	if asked.Cores() > 0 { // It keeps the CPUs that they cost on its agent.
		next.CPUMilli = t.Size.CPUMilli
	} else if asked.CPUMilli == 0 {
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

// TakeVersion moves a ready task to version v without a restart, if v differs only in its size and host names. next is the size that
// a new task of v would get. TakeVersion returns false if the slot has to replace the task.
func TakeVersion(t *state.Task, v *state.Version, next sizing.Size) bool {
	if t.Version.Family != v.Family || v.Family == "" || !t.ListensFor(v.Spec) {
		return false
	}
	if !t.Confirmed { // Its agent makes no offer before it has registered with this leader.
		return true
	}
	if to := sizeIn(t, v, next); to == t.Size {
		Withdraw(t)
	} else {
		begin(t, to)
		if !t.IsTooLarge() {
			return t.Resize != nil && t.Resize.Failure == ""
		}
	}
	t.SetVersion(v)
	return true
}

// ToOwnVersion resizes a task that lacks an amount that its version names.
func ToOwnVersion(t *state.Task) { begin(t, sizeIn(t, t.Version, t.Service().Size(t.Version))) }

// begin starts a resize of the task, unless the same resize is under way or has recently failed.
func begin(t *state.Task, to sizing.Size) {
	s := t.Service()
	mayRepeat := func(r *state.Resize) bool { return r.Failure != "" && s.DueOrRequeue(r.Since.Add(retryTime)) }
	if r := t.Resize; r == nil || r.To != to || mayRepeat(r) {
		t.DropResize()
		t.Resize = &state.Resize{To: to, Since: s.Store.Now}
	}
	advance(t)
}

// Withdraw drops the task's resize. If the agent may still apply that resize, the core requests the present size again.
func Withdraw(t *state.Task) {
	if r := t.Resize; r != nil && (r.TooLarge || !r.Sent.IsZero()) {
		r.To = t.Size
		effects := &t.Store().Effects
		effects.Resize = append(effects.Resize, request(t))
	}
	t.DropResize()
}

// gain returns what the task needs of an offer for its resize.
func gain(t *state.Task) resources.Quantities { return t.Version.Needs(t.Resize.To).Minus(t.Needs) }

// Reconcile takes the next step of each resize of a service.
func Reconcile(s *state.Service) {
	for _, sl := range s.Slots {
		for _, t := range sl.Tasks {
			advance(t)
		}
	}
}

// advance takes the next step of the task's resize, if it has one.
func advance(t *state.Task) {
	r, s := t.Resize, t.Service()
	store := s.Store
	switch {
	case r == nil || r.Failure != "" || r.TooLarge:
	case t.Stopping || t.Lost() || s.WhyCannotLaunch() != "":
		t.DropResize()
	case !r.Sent.IsZero():
		// The core repeats the request without offers. The master forwards it if the first one arrived, and otherwise refuses.
		if s.DueOrRequeue(r.Sent.Add(resizeTime)) {
			store.Effects.Resize = append(store.Effects.Resize, request(t))
		}
	case !s.DueOrRequeue(r.Since):
	case len(gain(t)) == 0:
		store.Effects.Resize = append(store.Effects.Resize, request(t))
	case s.DueOrRequeue(r.Since.Add(resizeTime)): // The node's total can't decide this earlier: it is too low soon after a failover.
		fail(t, "its agent has no free capacity, or the team's quota is used up")
	case !store.Cluster.Growing[t]:
		store.Cluster.Growing[t] = true
		store.ReviveOffers()
	}
}

// request returns the call for the task's resize, and starts the timeout for the answer.
func request(t *state.Task) effect.Resize {
	s := t.Service()
	t.Resize.Sent = s.Store.Now
	s.RequeueAt(s.Store.Now.Add(resizeTime))
	delete(s.Store.Cluster.Growing, t)
	return effect.Resize{Task: t.ID, Size: state.ShowSize(t.Resize.To, &t.Version.Spec.Task.Size)}
}

func fail(t *state.Task, why string) {
	s := t.Service()
	t.Resize.Failure, t.Resize.Sent = why, time.Time{}
	delete(s.Store.Cluster.Growing, t)
	t.Report(fmt.Sprintf("can't be resized to %s: %s", sizeText(t.Resize.To), why))
	s.MarkDirty()
}

// UseOffers resizes each growing task whose agent offers the extra resources.
func UseOffers(k *state.Cluster) {
	for _, t := range slices.SortedFunc(maps.Keys(k.Growing), state.CompareTasks) {
		if n, gain := t.Node, gain(t); n.Offers(gain) && !t.Stopping {
			n.AddResize(request(t), gain)
		}
	}
}

// NoteSize records the size that a status reports, and handles the status as the answer to the task's resize, if any.
func NoteSize(t *state.Task, status *v1.TaskStatus) {
	s := t.Service()
	if reported, ok := labels.SizeOf(status.GetLabels()); ok {
		setSize(t, SizeOf(reported))
	}
	r := t.Resize
	switch {
	case r == nil:
	case r.To == t.Size:
		t.DropResize()
		s.MarkDirty()
	case r.Sent.IsZero() || status.GetReason() != v1.TaskStatus_REASON_CONTAINER_UPDATE_FAILED:
	case status.GetSource() != v1.TaskStatus_SOURCE_MASTER:
		rest := r.To
		rest.MemLimitMB = t.Size.MemLimitMB
		if rest == t.Size { // Otherwise it answers an earlier request.
			r.TooLarge, r.Sent = true, time.Time{}
			t.Report(t.WhyTooLarge())
			s.MarkDirty()
		}
	case r.Refusals == maxRefusals:
		fail(t, readable.Cut(status.GetMessage(), state.MaxMessageBytes))
	default:
		r.Refusals++
		r.Sent, r.Since = time.Time{}, s.Store.Now.Add(refusalPause)
		s.MarkDirty()
	}
}

// setSize records the size that the task's agent has reported.
func setSize(t *state.Task, size sizing.Size) {
	size.Lent = t.Size.Lent
	if size != t.Size {
		t.SetSize(size)
		t.Report("is resized to " + sizeText(size))
		t.Service().Controller.TaskResized(t)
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
