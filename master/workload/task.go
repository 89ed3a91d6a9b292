package workload

import (
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/limits/bounds"
	"mezzo/api/limits/ledger"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/usage"
)

// Task is the master's record of a task. It is immutable once added to a Tracker, which replaces it
// with a modified copy on every update.
type Task struct {
	// These identify it.
	ID        ids.TaskID
	Framework ids.FrameworkID
	Agent     ids.AgentID
	Info      *v1.Task // the fixed description; for the state and statuses, use the fields below
	Bytes     int      // approximate size of its description and its secrets; counts against the master's memory limits
	Resources resources.Resources
	Launched  time.Time // zero if an earlier leader launched it

	// State is the newest state that the agent reported. It decides whether the task still
	// uses its resources.
	State v1.TaskState
	// UpdateState and UpdateUUID identify the last status update that was forwarded to the framework
	// for acknowledgement. UpdateState can lag behind State, because the agent sends an update only
	// after the previous one is acknowledged. UpdateUUID is nil if no update was forwarded.
	UpdateState v1.TaskState
	UpdateUUID  []byte

	// Statuses is the task's recent status history, oldest first, with the data fields removed. Of
	// consecutive statuses with the same state, only the last is kept.
	Statuses []*v1.TaskStatus
	// Usage is the sample from the agent's last partial usage report or, once the task has ended,
	// its final sample. Full reports are stored with the agent instead, so read usage through the
	// type Usages, which picks the newer sample.
	Usage *usage.ContainerUsage

	infoMemory, statusMemory int64 // what its account pays for the description, and for Statuses
	escapeBytes              int   // bounds.Size.EscapeBytes of its description
	inCustomExecutor         bool  // it has no container of its own; Tracker.Add sets this
}

// NewTask returns a task in TASK_STAGING. The caller must have validated info. size is that of info before the master normalized
// its resources and its executor. That adds few elements, so only the bytes are counted again.
func NewTask(f ids.FrameworkID, info *v1.TaskInfo, size bounds.Size, res resources.Resources) *Task {
	size.Bytes = proto.Size(info)
	return &Task{
		ID:        ids.TaskID(info.GetTaskId().GetValue()),
		Framework: f,
		Agent:     ids.AgentID(info.GetAgentId().GetValue()),
		Info: &v1.Task{
			Name:        info.Name,
			TaskId:      info.TaskId,
			FrameworkId: f.Proto(),
			AgentId:     info.AgentId,
			Resources:   res.Proto(),
			Labels:      info.Labels,
			Discovery:   info.Discovery,
			Container:   info.Container,
			User:        userOf(info),
			HealthCheck: info.HealthCheck,
			KillPolicy:  info.KillPolicy,
			Limits:      info.Limits,
		},
		Bytes:       size.Bytes,
		infoMemory:  ledger.FootprintOfSize(size),
		escapeBytes: size.EscapeBytes(),
		Resources:   res,
		State:       v1.TaskState_TASK_STAGING,
	}
}

// userOf returns the user that the task's command or executor names, or nil if it names none.
func userOf(info *v1.TaskInfo) *string {
	if c := info.GetCommand(); c != nil {
		return c.User
	}
	if c := info.GetExecutor().GetCommand(); c != nil {
		return c.User
	}
	return nil
}

// Proto returns the task in the form of the v1 API. It shares messages with t.
func (t *Task) Proto() *v1.Task {
	p := &v1.Task{
		Name:        t.Info.Name,
		TaskId:      t.Info.TaskId,
		FrameworkId: t.Info.FrameworkId,
		ExecutorId:  t.Info.ExecutorId,
		AgentId:     t.Info.AgentId,
		State:       t.State.Enum(),
		Resources:   t.Info.Resources,
		Statuses:    t.Statuses,
		Labels:      t.Info.Labels,
		Discovery:   t.Info.Discovery,
		Container:   t.Info.Container,
		User:        t.Info.User,
		HealthCheck: t.Info.HealthCheck,
		KillPolicy:  t.Info.KillPolicy,
		Limits:      t.Info.Limits,
	}
	if t.UpdateUUID != nil {
		p.StatusUpdateState, p.StatusUpdateUuid = t.UpdateState.Enum(), t.UpdateUUID
	}
	return p
}

// Role returns the role to which the task's resources are allocated, taken from the first of them.
func (t *Task) Role() string {
	for r := range t.Resources.All() {
		return r.AllocatedTo()
	}
	return ""
}

// Latest returns the newest status, or nil if there is none.
func (t *Task) Latest() *v1.TaskStatus {
	if len(t.Statuses) == 0 {
		return nil
	}
	return t.Statuses[len(t.Statuses)-1]
}

// sentState returns the state of the last update forwarded to the framework. If there was none, it
// returns State, but a terminal State only once the master has the terminal update, which says how the task
// ended. Reconciliation uses it so as not to report a state ahead of its status update.
func (t *Task) sentState() v1.TaskState {
	if t.UpdateUUID != nil {
		return t.UpdateState
	}
	if last := t.Latest(); t.Ended() && last != nil && isLive(last.GetState()) {
		return last.GetState()
	}
	return t.State
}

// Live reports whether the task uses its resources.
func (t *Task) Live() bool { return isLive(t.State) }

// isLive reports whether a task in state s uses resources of an agent.
func isLive(s v1.TaskState) bool { return !IsTerminal(s) && s != v1.TaskState_TASK_UNREACHABLE }

// Ended reports whether the task is in a terminal state.
func (t *Task) Ended() bool { return IsTerminal(t.State) }

// IsTerminal reports whether s is the last state of a task.
func IsTerminal(s v1.TaskState) bool {
	switch s {
	case v1.TaskState_TASK_FINISHED, v1.TaskState_TASK_FAILED, v1.TaskState_TASK_KILLED,
		v1.TaskState_TASK_ERROR, v1.TaskState_TASK_LOST, v1.TaskState_TASK_DROPPED,
		v1.TaskState_TASK_GONE, v1.TaskState_TASK_GONE_BY_OPERATOR:
		return true
	default:
		return false
	}
}

// withStatus returns a copy of t with status added to its Statuses, and with State set to
// newestState, which may be ahead of the state in status. A terminal State is never changed.
func (t *Task) withStatus(status *v1.TaskStatus, newestState v1.TaskState) *Task {
	u := *t
	if !IsTerminal(t.State) {
		u.State = newestState
	}
	u.Statuses = bounds.RecordStatus(t.Statuses, status) // appends to a copy, and limits its size
	u.statusMemory = statusMemory(u.Statuses)
	return &u
}
