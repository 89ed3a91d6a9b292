package core

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/event"
	"mezzo/orchestrator/core/placement"
	"mezzo/orchestrator/core/state"
)

// playOneOff performs a line of a script that begins with "job":
//
//	job submit ID [attached] [unique] [name=NAME] [network=NAME] [of=SERVICE] [command] KEY=VALUE…   the keys are those of parseService
//	job submit ID [array=N] [parallel=N] [priority=N] [retries=N] [expire=DURATION] [after=ID+…] [after_any=ID+…] …
//	job submit ID [gang=N] [per_agent=N] [limit=DURATION] [[not_]preemptible] [managed] [hold] [user=NAME] …
//	job submit ID … [JSON] [elsewhere=VOLUME]   JSON sets more of the api.OneOffSubmission; team "ops" has that volume too
//	job queue [ARRAY]
//	job kill ID | clients ID N | show ID… | waiting | volumes
//	job lose_launch                the next launch does not reach its agent
//	job drop ID                    its agent drops the launch
//	job forget ID                  its agent loses its checkpoint, but not its history; its updates are lost
//	job reregistered ID            the master repeats that its task runs, as it does after a failover
//	job no_network HOST            tasks that ask for a network fail there
func (w *world) playOneOff(verb string, args []string) {
	w.wake = w.now
	switch verb {
	case "submit":
		w.submitOneOff(args[0], args[1:])
	case "kill":
		w.print("known: %t", w.core.OneOffs().Kill(w.now, args[0], nil))
	case "clients":
		w.core.Handle(w.now, event.Attendance{Job: args[0], Clients: int(args[1][0] - '0')})
	case "lose_launch":
		w.losesLaunch = true
	case "drop":
		delete(w.ran, args[0])
		w.end(w.task(args[0]), v1.TaskState_TASK_DROPPED, 0, "it no longer fits")
	case "forget":
		w.tasks = slices.DeleteFunc(w.tasks, func(p *process) bool { return p.Task == args[0] })
		w.updates = slices.DeleteFunc(w.updates, func(u update) bool { return u.status.GetTaskId().GetValue() == args[0] })
	case "reregistered":
		w.core.Handle(w.now, event.Status{Status: &v1.TaskStatus{
			TaskId: &v1.TaskID{Value: &args[0]}, State: v1.TaskState_TASK_RUNNING.Enum(), Source: v1.TaskStatus_SOURCE_MASTER.Enum(),
			Reason: v1.TaskStatus_REASON_AGENT_REREGISTERED.Enum(), Message: new("the agent came back with the task"),
		}})
	case "no_network":
		w.machine(args[0]).noNetwork = true
	case "waiting":
		for _, t := range w.core.Waiting(w.now) {
			why := placement.WithHint(cmp.Or(t.Why, "for room"), t.Hint)
			w.print("waiting: %s %v, agent %s: %s", t.ID, t.Want, cmp.Or(t.Agent, "any"), why)
		}
	case "queue":
		for _, job := range w.core.OneOffs().List(w.now, append(args, "")[0]).Jobs {
			line := fmt.Sprintf("queue: %s %s", job.ID, job.State)
			if job.Gang {
				line += fmt.Sprintf(", gang after %d restarts (%s)", job.Retried, job.Message)
			} else if job.Array.Count > 0 {
				a := job.Array
				line += fmt.Sprintf(" {Count:%d Launched:%d Succeeded:%d Failed:%v}", a.Count, a.Launched, a.Succeeded, a.Failed)
			}
			if job.Place > 0 {
				line += fmt.Sprintf(", place %d, waits for %s", job.Place, job.WaitsFor)
			} else if job.WaitsFor != "" {
				line += ", waits for " + job.WaitsFor
			}
			if job.FailsOn != "" {
				line += "; " + job.FailsOn
			}
			w.print("%s", line)
		}
	case "volumes":
		for _, v := range w.core.Volumes("") {
			w.print("volume: %s of %q on %q, used by %v", v.Name, v.Project, v.Host, v.UsedBy)
		}
	case "show":
		for _, id := range args {
			job, known := w.core.OneOffs().Get(id)
			line := fmt.Sprintf("job: %s %s on %s, mem %v", id, job.State, cmp.Or(job.Host, "-"), job.Size.MemMB)
			if job.ExitCode != nil {
				line += fmt.Sprint(", code ", *job.ExitCode)
			}
			if !known {
				line = "job: " + id + " is unknown"
			}
			parts := slices.Concat([]string{line, job.Message}, job.Notes)
			w.print("%s", strings.Join(slices.DeleteFunc(parts, func(s string) bool { return s == "" }), "; "))
		}
	}
}

// submitOneOff does what the shell does with a submission.
func (w *world) submitOneOff(id string, args []string) {
	_, options := split(args)
	sub := &api.OneOffSubmission{ID: id, Attached: slices.Contains(args, "attached"), UniqueName: slices.Contains(args, "unique")}
	const own = "name network of array parallel priority retries expire after after_any gang per_agent limit elsewhere driver user"
	keys := slices.DeleteFunc(slices.Clone(args), func(a string) bool {
		key, _, ok := strings.Cut(a, "=")
		return !ok || slices.Contains(strings.Fields(own), key)
	})
	sub.Terms = parseTerms(options)
	sub.Job = spec.OneOff{Name: cmp.Or(options["name"], id), Networks: strings.Fields(options["network"])}
	s := parseService(id + " " + strings.Join(keys, " "))
	sub.Job.Task, sub.Job.Placement = s.Task, s.Placement
	sub.Job.Task.TimeLimit = spec.Duration(duration(cmp.Or(options["limit"], "0")))
	sub.Job.Placement.MaxPerAgent = must(strconv.Atoi(cmp.Or(options["per_agent"], "0")))
	sub.Terms.Hold = slices.Contains(args, "hold")
	sub.Terms.Driver = options["driver"]
	if yes := slices.Contains(args, "preemptible"); yes || slices.Contains(args, "not_preemptible") {
		sub.Terms.Preemptible = &yes
	}
	sub.Terms.Managed = slices.Contains(args, "managed")
	if service := options["of"]; service != "" {
		sub.Job.Project, sub.Job.Service = "p", service
	}
	sub.Data.Share = slices.Contains(args, "share")
	if slices.Contains(args, "command") {
		sub.Job.Task.Command = []string{"backup"}
	}
	if i := slices.IndexFunc(args, func(a string) bool { return a[0] == '{' }); i >= 0 {
		decoder := json.NewDecoder(strings.NewReader(args[i]))
		decoder.DisallowUnknownFields()
		if err := decoder.Decode(sub); err != nil {
			w.fatalf("%v", err)
		}
	}
	if _, known := w.core.OneOffs().Get(id); known {
		w.print("%s is known", id)
		return
	}
	by := state.Author{Name: cmp.Or(options["user"], "ann")}
	next, err := w.core.OneOffs().Plan(sub)
	if err = cmp.Or(err, w.core.OneOffs().CheckName(sub, by.Name)); err != nil {
		w.print("refused: %v", err)
		return
	}
	w.core.OneOffs().Submit(w.now, sub, next, by, map[string]string{options["elsewhere"]: "ops"})
}

func parseTerms(options map[string]string) api.Terms {
	number := func(key string) int { return must(strconv.Atoi(cmp.Or(options[key], "0"))) }
	t := api.Terms{
		Array: number("array"), Parallel: number("parallel"), Priority: number("priority"), Retries: number("retries"),
		Gang: number("gang"), Expire: spec.Duration(must(time.ParseDuration(cmp.Or(options["expire"], "0")))),
	}
	for _, key := range []string{"after", "after_any"} {
		for id := range strings.FieldsSeq(strings.ReplaceAll(options[key], "+", " ")) {
			t.After = append(t.After, api.Prerequisite{ID: id, AnyEnd: key == "after_any"})
		}
	}
	return t
}

// launchOneOff checks the launch of a one-off job, and reports whether its agent goes on to start it.
func (w *world) launchOneOff(p *process) bool {
	switch {
	case w.ran[p.Task]:
		w.fatalf("%s runs twice", p.name())
	case w.losesLaunch:
		w.losesLaunch = false
		w.logf("lost   %s", p.name())
		return false
	case p.agent.noNetwork && len(p.Spec.Task.Networks) > 0:
		w.tasks = append(w.tasks, p)
		w.end(p, v1.TaskState_TASK_FAILED, v1.TaskStatus_REASON_CONTAINER_LAUNCH_FAILED, "join: the agent has no cluster network: no VXLAN")
		return false
	}
	w.ran[p.Task] = true
	if w.mended && p.Spec.Task.Image.Name == "crash:1" {
		p.Spec = p.Spec.Clone()
		p.Spec.Task.Image.Name = "exit:1"
	}
	return true
}
