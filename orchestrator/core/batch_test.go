package core

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/event"
	"mezzo/orchestrator/core/state"
)

// These verbs show what the clients of one-off jobs see, and control the order of events:
//
//	job_resolve REF… [user=NAME]   shows the ID that each means
//	job_fields ID FIELD…           of its api.OneOff
//	job_follow ID FIELD…           from now on, the log has each update that its clients get; without fields, it has none
//	job_grace TASK [DURATION]      kills it with that grace period; shows the one that the shell would use
//	job_verified TASK [unseen]     the shell has searched the history of its agent
//	job_answer ID STATE [TEXT…]    the master answers a RECONCILE, and the task stays as it is
//	job_forget_results             as when the team is removed
//	offer_only HOST[/CPUS][:GAP]… [gang=ID] [rescind=HOST]   offers what the team's tasks leave free, even on an occupied agent
//	in_one_flush LINE ; LINE…
//	fill_journal                   the next Flush has no room for further changes
//	job_rows FIELD…                of each row of the queue
//	add_gpu HOST                   the key "one_gpu" asks for it
func init() {
	serviceKeys["one_gpu"] = func(s *spec.Service, _ string) { s.Task.Size.Scalars = map[string]int64{"gpus": 1} }
	addVerbs(map[string]verb{
		"job_resolve": func(w *world, args []string) {
			refs, options := split(args)
			for _, ref := range refs {
				id, err := w.core.OneOffs().Resolve(ref, cmp.Or(options["user"], "ann"))
				if err != nil {
					id = err.Error()
				}
				w.print("%s: %s", ref, id)
			}
		},
		"job_fields": func(w *world, args []string) {
			job, _ := w.core.OneOffs().Get(args[0])
			w.print("%s: %s", args[0], w.fields(job, args[1:]))
		},
		"job_follow": func(w *world, args []string) {
			if w.followed == nil {
				w.followed = map[string][]string{}
			}
			w.followed[args[0]] = args[1:]
		},
		"job_grace": func(w *world, args []string) {
			id := w.task(args[0]).Task
			if len(args) > 1 {
				w.core.OneOffs().Kill(w.now, id, new(spec.Duration(duration(args[1]))))
				w.wake = w.now
			}
			w.print("grace of %s: %v", args[0], w.core.OneOffs().GraceOf(id))
		},
		"job_verified": func(w *world, args []string) {
			w.handle(event.Verified{Task: w.task(args[0]).Task, Unseen: len(args) > 1})
		},
		"job_answer": func(w *world, args []string) {
			job, _ := w.core.OneOffs().Get(args[0])
			s := statusOf(args[0], job.AgentID, v1.TaskState(v1.TaskState_value["TASK_"+strings.ToUpper(args[1])]))
			s.Source, s.Reason = v1.TaskStatus_SOURCE_MASTER.Enum(), v1.TaskStatus_REASON_RECONCILIATION.Enum()
			s.Message = new("reconciliation: " + strings.Join(args[2:], " "))
			w.handle(event.Status{Status: s})
		},
		"job_forget_results": func(w *world, _ []string) {
			w.core.OneOffs().ForgetResults()
			w.wake = w.now
		},
		"job_rows": func(w *world, args []string) { printEach(w, "queue", w.core.OneOffs().List(w.now, "").Jobs, args) },
		"fill_journal": func(w *world, _ []string) {
			for i := range state.MaxChangedSlots {
				w.core.store.Journal.Put("filler/"+strconv.Itoa(i), nil)
			}
			w.wake = w.now
		},
		"offer_only": (*world).offerOnly,
		"in_one_flush": func(w *world, args []string) {
			for line := range strings.SplitSeq(strings.Join(args, " "), ";") {
				w.play(strings.Fields(line))
			}
		},
		"add_gpu": func(w *world, args []string) {
			m := w.machine(args[0])
			m.total = m.total.Add(resources.Quantities{{Name: "gpus", Amount: 1000}})
			w.listAgents()
		},
	})
}

func (w *world) logFollowed(updates []api.OneOff) {
	for _, job := range updates {
		if names := w.followed[job.ID]; len(names) > 0 {
			w.logf("update %s: %s", job.ID, w.fields(job, names))
		}
	}
}

func (w *world) offerOnly(args []string) {
	words, options := split(args)
	byOffer := map[string]*machine{}
	for _, word := range words {
		host, gap, isGap := strings.Cut(word, ":")
		host, cpus, isPart := strings.Cut(host, "/")
		m := w.machine(host)
		defer func(foreign resources.Quantities) { m.foreign = foreign }(m.foreign)
		m.foreign = nil
		free := slices.Clone(w.free(m))
		if isPart {
			free[0].Amount = must(resources.ParseScalar(cpus))
		}
		o := w.offer(m, free)
		if isGap {
			o.Gap = &v1.DurationInfo{Nanoseconds: new(int64(duration(gap)))}
		}
		o.GangId = new(options["gang"])
		w.handle(event.Offers{Offers: []*v1.Offer{o}})
		if id := o.GetId().GetValue(); host == options["rescind"] {
			w.handle(event.Rescind{Offer: id})
		} else {
			byOffer[id] = m
		}
	}
	w.flush(byOffer, nil)
}
