package sim

import (
	"fmt"
	"slices"
	"strings"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core"
)

// labelAfter has the ID of the prerequisite of an array's tasks, or "-". The name of such a task is the ID of its array.
const labelAfter = "after"

// The terms of each array.
const (
	arrayElements = 3
	arrayParallel = 2
)

// run submits a one-off job, as `mezzo run --detach` does.
func run(w *world, a arguments) {
	s := parseService(fmt.Sprint("run", w.user.made+1), append([]string{"takes=1s"}, a.step[1:]...), a)
	preemptible := s.Task.Labels[labelPreemptible] != ""
	if preemptible { // It may start more often than its retries allow.
		delete(s.Task.Labels, labelJob)
	}
	submitOneOff(w, s, api.Terms{Retries: s.Job.Retries, Preemptible: &preemptible})
}

// runArray submits an array with one retry for each element. With one team, it waits for the end of the latest job or array.
func runArray(w *world, a arguments) {
	s := parseService(fmt.Sprint("array", w.user.made+1), append([]string{"takes=1s", "retries=1"}, a.step[1:]...), a)
	terms := api.Terms{Array: arrayElements, Parallel: arrayParallel, Retries: s.Job.Retries, Priority: w.user.made % 3}
	terms.Preemptible = new(false)
	s.Task.Labels[labelAfter] = "-"
	if earlier := w.user.oneOffs; len(earlier) > 0 && w.elapsed < api.OneOffRetention/2 && !w.contest.begun {
		terms.After = []api.Prerequisite{{ID: earlier[len(earlier)-1], AnyEnd: true}}
		s.Task.Labels[labelAfter] = terms.After[0].ID
	}
	submitOneOff(w, s, terms)
}

func submitOneOff(w *world, s *spec.Service, terms api.Terms) {
	u, sub := w.user, &api.OneOffSubmission{ID: s.Name, Job: spec.OneOff{Name: s.Name, Task: s.Task}, Terms: terms}
	team := s.Task.Labels[labelTeam]
	w.contest.begun = w.contest.begun || team != ""
	u.teams[sub.ID] = team
	for i := range terms.Count() {
		u.teams[api.ElementID(sub.ID, i)] = team
	}
	acknowledged := func() {
		for i := range terms.Count() {
			u.oneOffs = append(u.oneOffs, api.ElementID(sub.ID, i))
		}
		u.oneOffs = append(u.oneOffs, sub.ID)
	}
	u.add(&request{team: team, acknowledged: acknowledged, apply: func(c *core.Core) error {
		if _, known := c.OneOffs().Get(sub.ID); known {
			return nil
		}
		job, err := c.OneOffs().Plan(sub)
		if err == nil {
			c.OneOffs().Submit(w.nowOf(c), sub, job, author, nil)
		}
		return err
	}})
}

// holdJob puts the latest job, array or gang on hold for a duration, if it still waits. It also changes its priority and its memory.
func holdJob(w *world, a arguments) {
	u := w.user
	if len(u.oneOffs) == 0 || len(u.onHold) > 0 {
		return
	}
	id := u.oneOffs[len(u.oneOffs)-1]
	var waiting []string // the tasks that the last attempt has put on hold
	change := func(c *core.Core, req api.OneOffChange) bool {
		planned, err := c.OneOffs().PlanChange(&req, author.Name)
		if err == nil { // Otherwise the job no longer waits.
			planned.Apply(w.nowOf(c))
		}
		return err == nil
	}
	hold := api.OneOffChange{ID: id, Hold: new(true), Priority: new(a.number(1)), MemMB: new(int64(32 + a.number(1)))}
	u.add(&request{team: u.teamOf(id), acknowledged: func() { u.onHold = waiting }, apply: func(c *core.Core) error {
		waiting = nil
		if !change(c, hold) {
			return nil
		}
		for _, job := range c.OneOffs().List(w.nowOf(c), id).Jobs {
			if job.State == api.OneOffWaiting {
				waiting = append(waiting, api.TaskOf(job.ID, job.Retried))
			}
		}
		return nil
	}})
	w.until(a.duration(0), func() {
		u.add(&request{team: u.teamOf(id), acknowledged: func() {}, apply: func(c *core.Core) error {
			u.onHold = nil
			change(c, api.OneOffChange{ID: id, Hold: new(false)})
			return nil
		}})
	})
}

// checkTerms checks that a task that has just started is not on hold. If it belongs to an array, it also checks it against those that run.
func checkTerms(w *world, t *launched) {
	if slices.Contains(w.user.onHold, t.id) {
		w.fail(OutOfTurn, "%s starts, but is on hold", t.id)
	}
	after := t.label(labelAfter)
	if after == "" {
		return
	}
	job, _ := api.JobOf(t.id)
	elements := 0
	for _, other := range w.running() {
		o := other.task
		switch otherJob, _ := api.JobOf(o.id); {
		case otherJob == job && o != t:
			w.fail(RanTwice, "%s starts, but %s still runs on %s", t.id, o.id, other.host.name)
		case otherJob == after || strings.HasPrefix(otherJob, after+"."):
			if w.user.retried[o.service] == 0 { // A user's retry does not hold back a job that the first end has released.
				w.fail(OutOfTurn, "%s starts, but its prerequisite %s still runs on %s", t.id, o.id, other.host.name)
			}
		case o.service == t.service:
			elements++
		}
	}
	if elements > arrayParallel {
		w.fail(OutOfTurn, "%s starts, and %d elements of its array run", t.id, elements)
	}
}
