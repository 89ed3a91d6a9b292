package resolve

import (
	"context"
	"fmt"
	"slices"

	"mezzo/api/mesos/v1"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
)

// Replica is a task of a service.
type Replica struct {
	Label  string // such as "web.2"
	FullID string
	services.Task
	Scope services.Scope // names its service
	OfJob bool           // that service is a job
	// Failure is set if only the masters still know the task.
	Failure *services.Failure
}

// ErrNoReplica means that a command needs a running task, and the selected service has none.
var ErrNoReplica = failure.Conflict.Errorf("has no such running replica")

// isLost reports whether the agent of a task is out of reach.
func isLost(t services.Task) bool {
	return t.State == v1.TaskState_TASK_UNKNOWN.String() || t.State == v1.TaskState_TASK_UNREACHABLE.String()
}

// ReplicasOf returns the tasks that can have output. Those on silent agents come last.
func (s Selection) ReplicasOf(service string, tasks []services.Task) (list []Replica) {
	var lost []Replica
	for _, t := range tasks {
		switch r := s.ReplicaOf(service, t); {
		case isLost(t):
			lost = append(lost, r)
		case t.State == v1.TaskState_TASK_RUNNING.String() || t.State == v1.TaskState_TASK_KILLING.String() || HasEnded(t):
			list = append(list, r)
		}
	}
	return append(list, lost...)
}

// ReplicaOf returns a task of one of the selected services as a Replica.
func (s Selection) ReplicaOf(service string, t services.Task) Replica {
	scope := s.Scope()
	scope.Service = service
	ofJob := slices.ContainsFunc(s.All(), func(x services.Service) bool { return x.Name == service && x.IsJob() })
	return Replica{Label: ReplicaName(service, t), FullID: s.FullID(t), Task: t, Scope: scope, OfJob: ofJob}
}

// Replicas returns the running tasks of each selected service, or its ended ones if it has none or previous is set.
func (s Selection) Replicas(previous bool) (list []Replica) {
	for _, service := range s.All() {
		found := s.ReplicasOf(service.Name, s.Tasks(service, previous))
		if len(found) == 0 && !previous {
			found = s.ReplicasOf(service.Name, s.Tasks(service, true /* ended */))
		}
		list = append(list, found...)
	}
	return list
}

// AddJobTasks adds to each job of p the ended tasks of its latest run that has any. A status has only the live ones.
func AddJobTasks(ctx context.Context, op *cmdutil.Operator, p *services.Project) error {
	if !slices.ContainsFunc(p.Services, func(s services.Service) bool { return s.IsJob() }) {
		return nil
	}
	scope := Selection{Project: p}.Scope()
	if len(p.Services) == 1 { // the command may have fetched only this one
		scope.Service = p.Services[0].Name
	}
	runs, err := op.Services().Runs(ctx, scope)
	if err != nil {
		return err
	}
	for i := range p.Services {
		s := &p.Services[i]
		at := slices.IndexFunc(runs.Runs, func(r services.Run) bool { return r.Service == s.Name && slices.ContainsFunc(r.Tasks, HasEnded) })
		if at >= 0 {
			ended := slices.DeleteFunc(runs.Runs[at].Tasks, func(t services.Task) bool { return !HasEnded(t) })
			s.Tasks = append(slices.DeleteFunc(s.Tasks, HasEnded), ended...)
		}
	}
	return nil
}

// RunningTask returns the full ID of one running task of the selected service, a ready one if possible.
func (s Selection) RunningTask() (string, error) {
	if s.Service == nil {
		return "", failure.Invalid.Errorf("%s is a project; name one of its services: `mezzo services %s` lists them", s, s)
	}
	live := s.Tasks(*s.Service, false /* ended */)
	list := s.ReplicasOf(s.Service.Name, live)
	isStarting := func(t services.Task) bool {
		return t.State == v1.TaskState_TASK_STAGING.String() || t.State == v1.TaskState_TASK_STARTING.String()
	}
	if len(list) == 0 && slices.ContainsFunc(live, isStarting) {
		return "", failure.Conflict.Errorf("%s is still starting; try again when `mezzo describe %s` shows the replica as RUNNING", s, s)
	}
	if len(list) == 0 {
		return "", fmt.Errorf("%s %w; `mezzo describe %s` shows its replicas", s, ErrNoReplica, s)
	}
	if list[0].State == v1.TaskState_TASK_UNREACHABLE.String() {
		return "", failure.Unavailable.Errorf("the machine %s of %s does not answer; `mezzo agents` shows when it is back",
			output.OneLine(list[0].Host), list[0].Label)
	}
	return list[max(0, slices.IndexFunc(list, func(r Replica) bool { return r.Ready }))].FullID, nil
}
