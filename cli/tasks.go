package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/condition"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/resources/shortage"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/pause"
)

// snapshot is the master's GET_STATE response, indexed for the commands that look up tasks. The maps
// are keyed by agent ID or framework ID.
type snapshot struct {
	active, ended []*v1.Task // non-terminal and terminal tasks, oldest first
	waiting       []*v1.Task // tasks that `mezzo run` announces in its framework labels but has not launched yet
	unacked       []*v1.Task // the subset of ended whose terminal status update is unacknowledged
	agents        map[string]*master.Response_GetAgents_Agent
	frameworks    map[string]*master.Response_GetFrameworks_Framework // including completed frameworks
	completed     map[string]bool                                     // IDs of completed frameworks
	hosts         map[string]string                                   // names to show for registered agents; no two are equal
	formerHosts   map[string]string                                   // host names of agents that are not registered
	recovered     map[string]bool                                     // agents that have yet to report their tasks to a new leader
}

// loadTasks fetches a snapshot from the master. It also returns the raw task lists, for -o json.
func loadTasks(ctx context.Context, op *operator) (*snapshot, *master.Response_GetTasks, error) {
	resp, err := op.get(ctx, master.Call_GET_STATE)
	if err != nil {
		return nil, nil, err
	}
	state := resp.GetGetState()
	t := &snapshot{
		agents:      make(map[string]*master.Response_GetAgents_Agent),
		frameworks:  make(map[string]*master.Response_GetFrameworks_Framework),
		completed:   make(map[string]bool),
		hosts:       make(map[string]string),
		formerHosts: absentAgents(state.GetGetAgents()),
		recovered:   make(map[string]bool),
	}
	known := state.GetGetTasks()
	for _, x := range slices.Concat(known.GetTasks(), known.GetUnreachableTasks(), known.GetCompletedTasks()) {
		// Go by state, because GetTasks includes terminal tasks until their last update is
		// acknowledged.
		if isTerminal(x.GetState()) {
			t.ended = append(t.ended, x)
		} else {
			t.active = append(t.active, x)
		}
	}
	for _, a := range state.GetGetAgents().GetAgents() {
		id, host := agentNames(a)
		t.agents[id], t.hosts[id] = a, host
	}
	disambiguateHosts(t.hosts)
	for _, a := range state.GetGetAgents().GetRecoveredAgents() {
		t.recovered[a.GetId().GetValue()] = true
	}
	for _, f := range state.GetGetFrameworks().GetCompletedFrameworks() {
		t.completed[f.GetFrameworkInfo().GetId().GetValue()] = true
	}
	for _, f := range slices.Concat(state.GetGetFrameworks().GetFrameworks(), state.GetGetFrameworks().GetCompletedFrameworks()) {
		t.frameworks[f.GetFrameworkInfo().GetId().GetValue()] = f
	}
	for _, x := range known.GetTasks() {
		if isTerminal(x.GetState()) {
			t.unacked = append(t.unacked, x)
		}
	}
	t.waiting = waitingTasks(state.GetGetFrameworks().GetFrameworks(), t.active, t.ended)
	slices.SortFunc(t.active, byStart)
	slices.SortFunc(t.ended, byStart)
	return t, state.GetGetTasks(), nil
}

// absentAgents returns the host names, by ID, of the agents that are not registered but may come back.
func absentAgents(agents *master.Response_GetAgents) map[string]string {
	hosts := make(map[string]string)
	for _, a := range agents.GetUnreachableAgents() {
		hosts[a.GetAgentId().GetValue()] = a.GetHostname()
	}
	for _, a := range agents.GetRecoveredAgents() {
		hosts[a.GetId().GetValue()] = a.GetHostname()
	}
	return hosts
}

// loadTasksFor is loadTasks for a command that needs the tasks that refs identify. A new leader knows a
// task only once its agent has reregistered, so the command waits for that as it does for an election.
// includeEnded is as for snapshot.find.
func loadTasksFor(ctx context.Context, op *operator, includeEnded bool, refs ...string) (*snapshot, error) {
	start := time.Now()
	retry := liveness.NewRetry(backoff.Cluster)
	notice := remindAfter(electionTime, op.progress)
	for {
		t, _, err := loadTasks(ctx, op)
		if err != nil {
			return nil, err
		}
		missing := slices.ContainsFunc(refs, func(ref string) bool {
			_, err := t.find(ref, includeEnded)
			return errors.Is(err, errUnknown) || errors.As(err, new(*waitingError))
		})
		if !missing || len(t.recovered) == 0 || time.Since(start) > op.leaderTimeout {
			return t, nil
		}
		notice.remind("waiting: %s", shortage.NotReregistered(len(t.recovered)))
		if err := pause.For(ctx, retry.Next()); err != nil {
			return nil, err
		}
	}
}

// reloadTasks is loadTasks for a command that polls. It outlasts an outage of the masters.
func reloadTasks(ctx context.Context, op *operator) (t *snapshot, err error) {
	err = op.outlast(ctx, func() (err error) {
		t, _, err = loadTasks(ctx, op)
		return err
	})
	return t, err
}

// waitsFor says what must happen before the task x can end.
func (t *snapshot) waitsFor(x *v1.Task) string {
	id, host := x.GetTaskId().GetValue(), t.hostname(x.GetAgentId())
	a := t.agents[x.GetAgentId().GetValue()]
	if sick := a.GetConditions(); len(sick) > 0 {
		return fmt.Sprintf("waiting for agent %s to report the end of task %s: %s", host, id, condition.Messages(sick))
	}
	if !a.GetActive() && !a.GetDeactivated() { // a deactivated agent is never active, even if it is connected
		return fmt.Sprintf("waiting for agent %s, which has task %s, to connect to the master", host, id)
	}
	return fmt.Sprintf("waiting for task %s on %s to end; it is %s", id, host, stateName(x.GetState()))
}

// all returns all launched tasks, which excludes the waiting ones.
func (t *snapshot) all() []*v1.Task { return slices.Concat(t.active, t.ended) }

// byStart sorts tasks by their start, the oldest first.
func byStart(a, b *v1.Task) int {
	return cmp.Or(cmp.Compare(startTime(a), startTime(b)), cmp.Compare(a.GetTaskId().GetValue(), b.GetTaskId().GetValue()))
}

// startTime returns the time of a task's first status, in seconds since the epoch.
func startTime(t *v1.Task) float64 {
	if len(t.GetStatuses()) == 0 {
		return 0
	}
	return t.GetStatuses()[0].GetTimestamp()
}

// lastStatus returns the newest status of a task, nil if it has none.
func lastStatus(t *v1.Task) *v1.TaskStatus {
	if n := len(t.GetStatuses()); n > 0 {
		return t.GetStatuses()[n-1]
	}
	return nil
}

// find returns the task that ref identifies: an ID, else a name, else the beginning of an ID. Among
// tasks that match equally well, it prefers active tasks to ended ones, and among ended tasks with
// the same name the one that ended last. Ended tasks are found only if includeEnded is set. For a task that has
// not been launched yet, find returns a *waitingError. While agents have yet to report their tasks to a new leader,
// the errors say that instead of claiming that the task does not run. find ignores who owns the task; see resolve.
func (t *snapshot) find(ref string, includeEnded bool) (*v1.Task, error) {
	found := matchTasks(ref, t.active, t.ended, t.waiting)
	switch active, ended, waiting := found[0], found[1], found[2]; {
	case len(active) > 0:
		return atMostOneTask(ref, active)
	case len(ended) > 0 && includeEnded:
		// Either all of them matched by name or none did, so checking the first is enough.
		if ended[0].GetName() == ref || !slices.ContainsFunc(ended, func(x *v1.Task) bool { return !sameTask(x, ended[0]) }) {
			return lastEnded(ended), nil
		}
		return atMostOneTask(ref, ended)
	case len(waiting) > 0:
		x, err := atMostOneTask(ref, waiting)
		if err != nil {
			return nil, err
		}
		return nil, &waitingError{task: x, recovered: len(t.recovered)}
	case len(t.recovered) > 0 && (len(ended) == 0 || ended[0].GetName() == ref): // a running task may have the same name
		return nil, &unknownError{fmt.Sprintf("task %q: not found so far, but %s", ref, mayStillReport(len(t.recovered)))}
	case len(ended) > 0:
		return nil, fmt.Errorf("task %q: has ended", ref)
	case includeEnded:
		return nil, unknownRefError("task", ref, "`mezzo ps -a`", t.all(), taskNames)
	}
	return nil, unknownRefError("task", ref, "`mezzo ps`", t.active, taskNames)
}

// mayStillReport explains that a task may run on one of n agents that have not reported their tasks yet.
func mayStillReport(n int) string {
	return shortage.NotReregistered(n) + " and may have it; try again when `mezzo agents` shows no agent as RECONNECTING"
}

// taskNames returns the ID and the name of a task. Only the ID of a waiting task is known, but
// `mezzo run` forms IDs as NAME-SUFFIX.
func taskNames(t *v1.Task) (id, name string) {
	id = t.GetTaskId().GetValue()
	if i := strings.LastIndex(id, "-"); i > 0 && isWaiting(t) {
		return id, id[:i]
	}
	return id, t.GetName()
}

// hostname returns the name to show for an agent.
func (t *snapshot) hostname(id *v1.AgentID) string {
	return cmp.Or(t.hosts[id.GetValue()], t.formerHosts[id.GetValue()], id.GetValue())
}
