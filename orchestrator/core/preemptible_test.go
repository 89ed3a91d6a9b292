package core

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/wire/usage"
	"mezzo/orchestrator/core/event"
	"mezzo/orchestrator/core/state"
)

// newIn03 matches the stored fields about preemptible jobs that old records lack. Without "lent", a task of a
// revocable spec has borrowed only its CPUs.
var newIn03 = regexp.MustCompile(`,"(preemptible|preemptible_chosen|lent)":\w+`)

// These are the verbs of testdata/preemptible.txt.
//
//	unmark_preemptible   a new leader finds the records as they were written before release 0.3.0
//	imply_preemptible    a new leader finds the records as release 0.3.0 wrote them if only retries made the jobs preemptible
//	mark_preemptible     likewise, for one-off jobs that were preemptible by choice, and may have got a reservation
//	unmeasured HOST      the agent lends by stated sizes
//	starve TASK [no]     a sample shows that the task gets no CPU time, or that it does again
//	borrowing [ARRAY]    shows what the queue says about preemptions
//	by_default BOOL      sets whether the team's jobs are preemptible by default
//	borrows_only         shows what the last REQUEST has said
//	add_disk HOST        the agent has disk space too
//	occupy_mem HOST      another team takes the agent's free memory
//	offer_kind HOST KIND [LINE]   plays the line; the agent's "regular" or "revocable" resources then arrive first, and alone
//	shown_revocable JOB  shows whether the spec that clients get says "revocable"; `mezzo run JOB` submits that spec
//	needs TASK           shows the resources that the core counts for it
func init() {
	serviceKeys["disk"] = func(s *spec.Service, value string) { s.Task.Size.DiskMB = int64(must(strconv.Atoi(value))) }
	serviceKeys["shm"] = func(s *spec.Service, value string) { s.Task.Options = []spec.Option{{Key: "shm-size", Value: value}} }
	addVerbs(map[string]verb{
		"unmark_preemptible": func(w *world, _ []string) {
			for key, record := range w.records {
				w.records[key] = newIn03.ReplaceAll(record, nil)
			}
			w.failover(0)
		},
		"imply_preemptible": func(w *world, _ []string) {
			w.replaceInRecords(`"entry":{`, `"entry":{"preemptible":true,"follows_retries":true,`)
			w.replaceInRecords(`"shown":{`, `"shown":{"preemptible":true,`)
			w.replaceInRecords(`"preemptible":false`, `"preemptible":true`)
			w.failover(0)
		},
		"mark_preemptible": func(w *world, _ []string) {
			w.replaceInRecords(`"entry":{`, `"entry":{"preemptible":true,`)
			w.failover(0)
		},
		"by_default": func(w *world, args []string) {
			w.core.OneOffs().SetDefaults(api.QueueDefaults{Preemptible: args[0] == "true"})
			w.wake = w.now
		},
		"borrows_only": func(w *world, _ []string) { w.print("borrows only: %t", w.borrowsOnly) },
		"unmeasured":   func(w *world, args []string) { w.machine(args[0]).statedOnly = true },
		"starve": func(w *world, args []string) {
			used := &usage.ContainerUsage{Memory: &usage.Memory{}, Cpu: &usage.CPU{}}
			if len(args) == 1 {
				used.Cpu.Pressure = &usage.Pressure{FullAvg10: new(99.0)}
			}
			w.handle(event.Usage{Tasks: []*usage.TaskUsage{{TaskId: &v1.TaskID{Value: new(w.task(args[0]).Task)}, Used: used}}})
		},
		"borrowing": func(w *world, args []string) {
			for _, job := range w.core.OneOffs().List(w.now, strings.Join(args, "")).Jobs {
				w.print("queue: %s %s, preemptible %t, preempted %d, starved %d %s", job.ID, job.State, job.Preemptible, job.Preemptions,
					job.Starved, job.ToOrdinary)
			}
		},
		"shown_revocable": func(w *world, args []string) {
			w.log = append(w.log, fmt.Sprint("revocable: ", w.core.Versions("p", args[0])[0].Spec.Task.Size.Revocable))
		},
		"add_disk": func(w *world, args []string) {
			m := w.machine(args[0])
			m.total = m.total.Add(resources.Quantities{{Name: "disk", Amount: 1_000_000}})
			w.listAgents()
		},
		"occupy_mem": func(w *world, args []string) {
			m := w.machine(args[0])
			m.foreign = resources.Quantities{{Name: "mem", Amount: w.free(m).Get("mem")}}
		},
		"offer_kind": func(w *world, args []string) {
			if len(args) > 2 {
				w.play(args[2:])
			}
			m, arrived := w.machine(args[0]), slices.Clone(w.updates)
			for _, u := range arrived {
				w.core.Handle(w.now, event.Status{Status: u.status})
			}
			o := w.offer(m, slices.DeleteFunc(slices.Clone(w.free(m)), func(q resources.Quantity) bool {
				return strings.HasPrefix(q.Name, state.RevocablePrefix) != (args[1] == "revocable")
			}))
			w.core.Handle(w.now, event.Offers{Offers: []*v1.Offer{o}})
			w.flush(map[string]*machine{o.GetId().GetValue(): m}, arrived)
		},
		"needs": func(w *world, args []string) { w.print("needs: %v", w.core.store.Tasks[w.task(args[0]).Task].Needs) },
	})
}

func (w *world) replaceInRecords(old, next string) {
	for key, record := range w.records {
		w.records[key] = bytes.ReplaceAll(record, []byte(old), []byte(next))
	}
}
