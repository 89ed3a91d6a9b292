package core

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/orchestrator/core/effect"
	"mezzo/orchestrator/core/event"
)

// worldGap is the length of each gap in a world.
const worldGap = 5 * time.Minute

// gangDesk is a naive model of the allocator's part in gangs. It serves the first request that fits into the empty agents.
type gangDesk struct {
	requests []effect.GangRequest
	answered map[string]bool
	rescinds bool // the last offer of the next gang is rescinded
}

// nextGang returns the gang that gathers, or nil, and its offers if all of them are free.
func (w *world) nextGang() (*effect.GangRequest, map[*machine]resources.Quantities) {
	fit := func(r *effect.GangRequest, room func(*machine) resources.Quantities) map[*machine]resources.Quantities {
		taken, left := map[*machine]resources.Quantities{}, r.Count
		for _, m := range w.agents {
			usable := !m.lost && !m.draining && (len(r.Agents) == 0 || slices.Contains(r.Agents, m.id))
			for i := 0; usable && left > 0 && i < cmp.Or(r.PerAgent, r.Count) && room(m).Contains(taken[m].Add(r.Needs)); i++ {
				taken[m] = taken[m].Add(r.Needs)
				left--
			}
		}
		if left > 0 {
			return nil
		}
		return taken
	}
	for i := range w.desk.requests {
		if r := &w.desk.requests[i]; !w.desk.answered[r.ID] && fit(r, func(m *machine) resources.Quantities { return m.total }) != nil {
			return r, fit(r, w.free)
		}
	}
	return nil, nil
}

// offerGang offers the next gang if it is complete, and reports whether it was.
func (w *world) offerGang() bool {
	r, taken := w.nextGang()
	if taken == nil {
		return false
	}
	w.desk.answered[r.ID] = true
	var offers []*v1.Offer
	byOffer := map[string]*machine{}
	for _, m := range w.agents {
		if taken[m] != nil {
			o := w.offer(m, taken[m])
			o.GangId, byOffer[o.GetId().GetValue()] = &r.ID, m
			offers = append(offers, o)
		}
	}
	w.core.Handle(w.now, event.Offers{Offers: offers})
	if last := offers[len(offers)-1].GetId().GetValue(); w.desk.rescinds {
		w.desk.rescinds = false
		w.logf("an offer for %s is rescinded", r.ID)
		w.core.Handle(w.now, event.Rescind{Offer: last})
		delete(byOffer, last)
	}
	w.flush(byOffer, nil)
	return true
}

// playGang performs a line of a script that begins with "gang":
//
//	gang rescind               the last offer of the next gang is rescinded before the core has used it
//	gang status TEXT…          the master gives this reason for the first request
//	gang refuse                the master has refused the last list
//	gang requests | ranks      shows the requests, or what the running ranks know of each other
//	gang fail, evict, finish TASK
func (w *world) playGang(verb string, args []string) {
	w.wake = w.now
	end := func(state v1.TaskState, reason v1.TaskStatus_Reason, message string) {
		w.end(w.tasks[slices.IndexFunc(w.tasks, func(p *process) bool { return p.Task == args[0] })], state, reason, message)
	}
	switch verb {
	case "rescind":
		w.desk.rescinds = true
	case "status":
		w.core.Handle(w.now, event.GangStatus{ID: w.desk.requests[0].ID, Message: strings.Join(args, " ")})
	case "refuse":
		w.desk.requests = nil
		w.core.Handle(w.now, event.GangsRefused{Reason: "too many gangs"})
	case "requests":
		w.print("requests: %s", fmt.Sprint(w.desk.requests))
	case "ranks":
		for _, p := range w.tasks {
			w.print("task: %s %+v, lease %v, preemptible %t", p.name(), p.Member, p.Lease, p.Preemptible)
		}
	case "fail":
		end(v1.TaskState_TASK_FAILED, 0, "exit 3")
	case "finish":
		end(v1.TaskState_TASK_FINISHED, 0, "exit 0")
	case "evict":
		end(v1.TaskState_TASK_KILLED, v1.TaskStatus_REASON_CONTAINER_PREEMPTED, "preempted")
	}
}
