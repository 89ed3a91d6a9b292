package overview

import (
	"cmp"
	"math"
	"net/url"
	"slices"
	"strings"
	"time"

	"mezzo/api/condition"
	"mezzo/api/ids"
	ownlabels "mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/usage"
	"mezzo/internal/readable"
	"mezzo/master/core"
	"mezzo/master/workload"
	"mezzo/resources"
)

// Limits on the size of the page. A truncated table points to the command that lists all rows.
const (
	maxAgents    = 100
	maxWaiting   = 50 // tasks that are not launched yet
	maxActive    = 200
	maxEnded     = 50
	maxTextBytes = 300 // length of a name or message
)

// New builds the status page from a snapshot of the cluster. The caller sets the fields other than the tables.
func New(s *core.Snapshot, now time.Time) *Page {
	p := &Page{}
	p.Agents.All = len(s.Agents) + len(s.Unreachable)
	hosts := make(map[ids.AgentID]string, len(s.Agents))
	addresses := make(map[ids.AgentID]string, len(s.Agents))
	for i := range s.Agents {
		a := &s.Agents[i]
		hosts[a.ID] = a.Info.GetHostname()
		addresses[a.ID] = a.Address
		if len(p.Agents.Rows) < maxAgents {
			p.Agents.Rows = append(p.Agents.Rows, agentRow(a, now))
		}
	}
	// Unreachable agents fill the remaining rows.
	for _, a := range s.Unreachable[:min(len(s.Unreachable), maxAgents-len(p.Agents.Rows))] {
		p.Agents.Rows = append(p.Agents.Rows, Agent{
			Host: truncate(cmp.Or(a.Info.GetHostname(), a.Info.GetId().GetValue())), State: "UNREACHABLE", Age: readable.Age(now, a.Since),
		})
	}

	// The task table lists waiting tasks first, then active ones, then ended ones.
	var waiting []Task
	frameworkNames := make(map[ids.FrameworkID]string)
	for i := range s.Frameworks {
		f := &s.Frameworks[i]
		frameworkNames[f.ID] = f.Info.GetName()
		// A framework counts as waiting only until it has launched its first task.
		if f.Connected && len(f.Tasks)+len(f.Completed) == 0 {
			waiting = append(waiting, waitingRows(f, now)...)
		}
	}
	for i := range s.Completed {
		frameworkNames[s.Completed[i].ID] = s.Completed[i].Info.GetName()
	}
	active, ended := newestTasks(s)
	p.Tasks.All = len(waiting) + len(active) + len(ended)
	p.Tasks.Rows = waiting[:min(len(waiting), maxWaiting)]
	used := s.Usages()
	for _, t := range slices.Concat(active[:min(len(active), maxActive)], ended[:min(len(ended), maxEnded)]) {
		row := taskRow(t, used.OfTask(t), now)
		row.Agent = truncate(cmp.Or(hosts[t.Agent], string(t.Agent)))
		row.Framework = truncate(frameworkNames[t.Framework])
		row.Details = "/tasks?" + url.Values{"framework_id": {string(t.Framework)}, "task_id": {string(t.ID)}}.Encode()
		row.Output = outputURL(t, addresses[t.Agent])
		p.Tasks.Rows = append(p.Tasks.Rows, row)
	}
	return p
}

// outputURL returns where the agent at address serves the stdout of a command task, or "" for other tasks. The
// executor ID of a command task is its task ID.
func outputURL(t *workload.Task, address string) string {
	if address == "" || t.Info.ExecutorId != nil || t.State == v1.TaskState_TASK_ERROR {
		return ""
	}
	path := "/frameworks/" + string(t.Framework) + "/executors/" + string(t.ID) + "/runs/latest/stdout"
	return (&url.URL{Host: address, Path: "/files/download", RawQuery: url.Values{"path": {path}}.Encode()}).String()
}

// waitingRows returns rows for the tasks that `mezzo run` is still waiting to launch. The master
// knows of them only because `mezzo run` lists them in the labels of its framework, f.
func waitingRows(f *core.FrameworkView, now time.Time) []Task {
	tasks := ownlabels.WaitingOf(f.Info.GetLabels())
	var rows []Task
	for _, t := range tasks[:min(len(tasks), maxWaiting)] {
		rows = append(rows, Task{
			ID: truncate(t.TaskID), State: "WAITING", Age: readable.Age(now, f.Registered), Framework: truncate(f.Info.GetName()),
			Message: "mezzo ps shows what it waits for",
		})
	}
	return rows
}

// newestTasks returns all non-terminal and all terminal tasks, each sorted newest first.
func newestTasks(s *core.Snapshot) (active, ended []*workload.Task) {
	for _, list := range [][]core.FrameworkView{s.Frameworks, s.Completed} {
		for i := range list {
			for _, t := range slices.Concat(list[i].Tasks, list[i].Unreachable, list[i].Completed) {
				if t.Ended() {
					ended = append(ended, t)
				} else {
					active = append(active, t)
				}
			}
		}
	}
	for _, list := range [][]*workload.Task{active, ended} {
		slices.SortStableFunc(list, func(a, b *workload.Task) int { return cmp.Compare(startOf(b), startOf(a)) })
	}
	return active, ended
}

// startOf returns the timestamp of a task's first status, in Unix seconds. A task without a status
// counts as older than all others, as in /tasks.
func startOf(t *workload.Task) float64 {
	if len(t.Statuses) == 0 {
		return math.Inf(-1)
	}
	return t.Statuses[0].GetTimestamp()
}

func agentRow(a *core.Agent, now time.Time) Agent {
	row := Agent{Host: truncate(a.Info.GetHostname()), Address: a.Address, State: "ACTIVE", Age: readable.Age(now, a.Registered)}
	switch {
	case !a.Connected:
		row.State = "DISCONNECTED"
	case a.Drain != nil:
		row.State = a.Drain.GetState().String()
	case a.Deactivated:
		row.State = "DEACTIVATED"
	case len(a.Conditions) > 0:
		row.State = condition.Types(a.Conditions)
	}
	row.CPUs, row.Memory = formatAmounts(a.Total)
	row.CPUsAllocated, row.MemAllocated = formatAmounts(a.Used)
	if c := a.Usage.GetCpu(); c != nil && c.RateCpus != nil {
		row.CPUsUsed = readable.CPUs(c.GetRateCpus())
	}
	if mem := a.Usage.GetMemory(); mem != nil {
		row.MemoryUsed = readable.Bytes(float64(mem.GetWorkingSetBytes()))
	}
	return row
}

func taskRow(t *workload.Task, used *usage.ContainerUsage, now time.Time) Task {
	row := Task{
		ID: truncate(string(t.ID)), State: strings.TrimPrefix(t.State.String(), "TASK_"),
		Message: truncate(t.Latest().GetMessage()), Ended: t.Ended(),
	}
	if len(t.Statuses) > 0 {
		row.Age = readable.Age(now, time.UnixMicro(int64(startOf(t)*1e6)))
	}
	row.CPUs, row.Memory = formatAmounts(t.Resources)
	if row.Ended {
		return row
	}
	if s := t.Latest(); s != nil && s.Healthy != nil {
		row.State += map[bool]string{true: " (healthy)", false: " (unhealthy)"}[s.GetHealthy()]
	}
	if c := used.GetCpu(); c != nil && c.RateCpus != nil {
		row.CPUsUsed = readable.CPUs(c.GetRateCpus())
	}
	if mem := used.GetMemory(); mem != nil {
		row.MemoryUsed = readable.Bytes(float64(mem.GetWorkingSetBytes()))
	}
	return row
}

func formatAmounts(r resources.Resources) (cpus, mem string) {
	q := r.Quantities()
	return readable.CPUs(q.Get("cpus").Float()), readable.MiB(q.Get("mem").Float())
}

// truncate limits the length of a string supplied by a framework or agent.
func truncate(text string) string { return readable.Cut(text, maxTextBytes) }
