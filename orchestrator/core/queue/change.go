package queue

import (
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
)

// set copies a value of an api.OneOffChange, unless that is nil.
func set[T any](field, value *T) {
	if value != nil {
		*field = *value
	}
}

// ChangedTerms returns the terms that c sets, for Check. The others are zero.
func ChangedTerms(c *api.OneOffChange) (t api.Terms) {
	set(&t.Priority, c.Priority)
	set(&t.Retries, c.Retries)
	set(&t.Parallel, c.Parallel)
	set(&t.Expire, c.Expire)
	return t
}

// Changed returns the entry of a job after a change by a user, apart from its prerequisites. shown is the job's state.
func (e Entry) Changed(c *api.OneOffChange, user string, shown *api.OneOff) Entry {
	set(&e.Retries, c.Retries)
	set(&e.Preemptible, c.Preemptible)
	switch {
	case c.Hold == nil:
	case !*c.Hold:
		e.OnHoldBy = ""
	case e.OnHoldBy == "":
		e.OnHoldBy = user
	}
	if c.Expire != nil && shown.Retried == 0 { // A job that has started can no longer expire.
		e.Expires = time.Time{}
		if *c.Expire > 0 {
			e.Expires = shown.Submitted.Add(c.Expire.D())
		}
	}
	return e
}

// ChangeTask gives a task the size and the time limit of c.
func ChangeTask(t *spec.Task, c *api.OneOffChange) {
	set(&t.TimeLimit, c.TimeLimit)
	s := &t.Size
	s.Revocable = s.Revocable && (c.Preemptible == nil || *c.Preemptible) // Old jobs have it in their spec.
	if s.CPULimitMilli == s.CPUMilli {
		set(&s.CPULimitMilli, c.CPUMilli)
	}
	if s.MemLimitMB == s.MemMB && !s.NoMemLimit {
		set(&s.MemLimitMB, c.MemMB)
	}
	set(&s.CPUMilli, c.CPUMilli)
	set(&s.MemMB, c.MemMB)
	set(&s.CPULimitMilli, c.CPULimitMilli)
	if c.MemLimitMB != nil {
		s.MemLimitMB, s.NoMemLimit = *c.MemLimitMB, *c.MemLimitMB == 0
	}
}
