package core

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
)

// playOneOff performs a line of a script that begins with "job":
//
//	job submit ID [attached] [unique] [name=NAME] [network=NAME] [of=SERVICE] [command] KEY=VALUE…   the keys are those of parseService
//	job kill ID | clients ID N | show ID… | waiting | volumes
//	job lose_launch                the next launch does not reach its agent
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
		w.core.Handle(w.now, Attendance{Job: args[0], Clients: int(args[1][0] - '0')})
	case "lose_launch":
		w.losesLaunch = true
	case "forget":
		w.tasks = slices.DeleteFunc(w.tasks, func(p *process) bool { return p.Task == args[0] })
		w.updates = slices.DeleteFunc(w.updates, func(u update) bool { return u.status.GetTaskId().GetValue() == args[0] })
	case "reregistered":
		w.core.Handle(w.now, Status{&v1.TaskStatus{
			TaskId: &v1.TaskID{Value: &args[0]}, State: v1.TaskState_TASK_RUNNING.Enum(), Source: v1.TaskStatus_SOURCE_MASTER.Enum(),
			Reason: v1.TaskStatus_REASON_AGENT_REREGISTERED.Enum(), Message: new("the agent came back with the task"),
		}})
	case "no_network":
		w.machine(args[0]).noNetwork = true
	case "waiting":
		for _, t := range w.core.Waiting(w.now) {
			w.print("waiting: %s %v, agent %s: %s", t.ID, t.Want, cmp.Or(t.Agent, "any"), cmp.Or(t.Why, "for room"))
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
	keys := slices.DeleteFunc(slices.Clone(args), func(a string) bool {
		return !strings.Contains(a, "=") || strings.HasPrefix(a, "name=") || strings.HasPrefix(a, "network=") || strings.HasPrefix(a, "of=")
	})
	sub.Job = spec.OneOff{Name: cmp.Or(options["name"], id), Networks: strings.Fields(options["network"])}
	s := parseService(id + " " + strings.Join(keys, " "))
	sub.Job.Task, sub.Job.Placement = s.Task, s.Placement
	if service := options["of"]; service != "" {
		sub.Job.Project, sub.Job.Service = "p", service
	}
	if slices.Contains(args, "command") {
		sub.Job.Task.Command = []string{"backup"}
	}
	if _, known := w.core.OneOffs().Get(id); known {
		w.print("%s is known", id)
		return
	}
	next, err := w.core.OneOffs().Plan(sub)
	if err != nil {
		w.print("refused: %v", err)
		return
	}
	w.core.OneOffs().Submit(w.now, sub, next, Author{Name: "ann"}, nil)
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
	return true
}
