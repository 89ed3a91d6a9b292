package sim

import (
	"fmt"
	"strings"

	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/components/services/core"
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
	submitOneOff(w, s, api.Terms{Retries: s.Job.Retries, Preemptible: preemptible})
}

// runArray submits an array with one retry for each element. With one team, it waits for the end of the latest job or array.
func runArray(w *world, a arguments) {
	s := parseService(fmt.Sprint("array", w.user.made+1), append([]string{"takes=1s", "retries=1"}, a.step[1:]...), a)
	terms := api.Terms{Array: arrayElements, Parallel: arrayParallel, Retries: s.Job.Retries, Priority: w.user.made % 3}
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
			c.OneOffs().Submit(w.now, sub, job, author, nil)
		}
		return err
	}})
}

// checkTerms checks a task that has just started against those that run, if it belongs to an array.
func checkTerms(w *world, t *launched) {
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
			w.fail(OutOfTurn, "%s starts, but its prerequisite %s still runs on %s", t.id, o.id, other.host.name)
		case o.service == t.service:
			elements++
		}
	}
	if elements > arrayParallel {
		w.fail(OutOfTurn, "%s starts, and %d elements of its array run", t.id, elements)
	}
}
