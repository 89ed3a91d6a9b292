package messages

import (
	"slices"
	"strings"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/teams"
	"mezzo/orchestrator/core/adoption"
	"mezzo/orchestrator/core/resize"
	"mezzo/orchestrator/core/sizing"
	"mezzo/orchestrator/taskinfo"
)

// FoundTasks returns the live tasks of services, by team and framework ID.
func FoundTasks(state *master.Response_GetState) map[string]map[string][]adoption.Found {
	return describeTasks(state, state.GetGetTasks().GetTasks(), true /* wantsLive */)
}

// EndedTasks is like FoundTasks, for the tasks that have ended. A new leader has those whose end no earlier one has acknowledged.
func EndedTasks(state *master.Response_GetState) map[string]map[string][]adoption.Found {
	tasks := state.GetGetTasks()
	return describeTasks(state, slices.Concat(tasks.GetTasks(), tasks.GetCompletedTasks()), false /* wantsLive */)
}

func describeTasks(state *master.Response_GetState, tasks []*v1.Task, wantsLive bool) map[string]map[string][]adoption.Found {
	owners, hosts := map[string]string{}, map[string]string{}
	for _, f := range state.GetGetFrameworks().GetFrameworks() {
		info := f.GetFrameworkInfo()
		if id, team := info.GetId().GetValue(), teams.Of(info.GetPrincipal()); team != "" && strings.HasPrefix(id, api.FrameworkPrefix) {
			owners[id] = team
		}
	}
	for _, a := range state.GetGetAgents().GetAgents() {
		hosts[a.GetAgentInfo().GetId().GetValue()] = a.GetAgentInfo().GetHostname()
	}
	live := []v1.TaskState{v1.TaskState_TASK_STAGING, v1.TaskState_TASK_STARTING, v1.TaskState_TASK_RUNNING, v1.TaskState_TASK_KILLING}
	all := map[string]map[string][]adoption.Found{}
	for _, task := range tasks {
		framework, agentID := task.GetFrameworkId().GetValue(), task.GetAgentId().GetValue()
		owner, isService := owners[framework]
		if !isService || slices.Contains(live, task.GetState()) != wantsLive {
			continue
		}
		d, ok := taskinfo.Describe(task)
		if !ok {
			continue
		}
		if all[owner] == nil {
			all[owner] = map[string][]adoption.Found{}
		}
		all[owner][framework] = append(all[owner][framework], adoption.Found{
			Task: task.GetTaskId().GetValue(), Agent: agentID, Host: hosts[agentID], Project: d.Project, Version: d.Version, Slot: d.Slot,
			Run: d.Run, Hash: d.Hash, Stopping: task.GetState() == v1.TaskState_TASK_KILLING, Size: sizeOf(task), Spec: d.Service,
			Volumes: d.Volumes, Own: d.Own, Inherited: d.Inherited,
		})
	}
	return all
}

// sizeOf returns what a task has reserved, and its limits.
func sizeOf(t *v1.Task) sizing.Size {
	reported := labels.TaskSize{CPULimit: t.GetLimits()["cpus"].GetValue(), MemLimit: t.GetLimits()["mem"].GetValue()}
	var lentCPUs, lentMem bool
	for _, r := range t.GetResources() {
		switch r.GetName() {
		case "cpus":
			reported.CPUs += r.GetScalar().GetValue()
			lentCPUs = r.Revocable != nil
		case "mem":
			reported.Mem += r.GetScalar().GetValue()
			lentMem = r.Revocable != nil
		}
	}
	size := resize.SizeOf(reported)
	switch {
	case lentMem && lentCPUs:
		size.Lent = sizing.Borrowed
	case lentMem:
		size.Lent = sizing.BorrowedMem
	case lentCPUs:
		size.Lent = sizing.BorrowedCPUs
	}
	return size
}
