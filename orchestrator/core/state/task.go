package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/readiness"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/sites"
	"mezzo/api/mezzo/volumes"
	"mezzo/api/readable"
	"mezzo/orchestrator/core/effect"
	"mezzo/orchestrator/core/onexit"
	"mezzo/orchestrator/core/sizing"
)

const (
	// MaxMessageBytes is the length to which the message of a status update is truncated before it is stored.
	MaxMessageBytes = 400
	// MaxLongMessageBytes is used instead where the stored message is the client's only source of information, such
	// as the reason why a one-off job could not be launched.
	MaxLongMessageBytes = 2000
	// silenceTime is how long the scheduler waits for a task's first status update before it asks the master.
	silenceTime = time.Minute
)

// TaskRecord is the stored part of a Task. Change it through Task.Edit or Task.Update. It must stay comparable with
// ==, which is why its lists are encoded as strings.
type TaskRecord struct {
	ID            string       `json:"id"`
	VersionNumber uint64       `json:"version"`
	Agent         string       `json:"agent"`
	Host          string       `json:"host"`
	Size          sizing.Size  `json:"size"`
	State         v1.TaskState `json:"state"`
	Message       string       `json:"message,omitempty"`
	Address       string       `json:"address,omitempty"`
	// Ending describes how the task ended, as a phrase that follows "its task" in status messages, such as "exited
	// with code 1". Unlike Message, it never quotes a program's output. It may be empty. See SetEnding.
	Ending string `json:"ending,omitempty"`
	// Findings comes from the agent's latest status of the running task. Until the first one, Unopened is Awaits.
	readiness.Findings
	// Misbound is when PortReason became reasons.ListensElsewhere or ServerError. It is zero while PortReason is neither.
	Misbound time.Time `json:"misbound,omitzero"`
	// Awaits lists the ports on which the task must listen before it counts as ready. It is fixed at the launch;
	// see Version.PortsToAwait.
	Awaits labels.PortList `json:"awaits,omitempty"`
	// RoutesDigest is the agent's label labels.Routes, or until the first one the digest of the routes of the launch. It is empty
	// if the task's host names have never changed. FormerRoutes has the routes that its version has given up, and that the task
	// keeps until another service serves them; see package sitehandover.
	RoutesDigest string          `json:"routes_digest,omitempty"`
	FormerRoutes sites.RouteList `json:"former_routes,omitempty"`
	// Shim is the problem that the agent's latest status update reports about the task's shim, the process that
	// supervises the container. For a task that has ended, it is set only if the shim caused the end.
	Shim labels.ShimFault `json:"shim,omitempty"`
	// Defect explains why the task will never become ready although it is running, as a phrase that follows "task
	// on HOST". Package replicas sets it.
	Defect string `json:"defect,omitempty"`
	// Stale is the value of the label labels.Stale, which lists the mounts that have not received the latest edits
	// of a local directory. It is empty if the label lists no mount. See package edits.
	Stale string `json:"stale,omitempty"`
	// Kept lists the names of the task's anonymous volumes that contain data, separated by spaces. Unwritten is set
	// if the task also mounts anonymous volumes to which no write has been reported yet.
	Kept      string `json:"kept,omitempty"`
	Unwritten bool   `json:"unwritten,omitempty"`
	// UnwrittenVolumes describes the volumes that Unwritten refers to, as the JSON of a []labels.Volume.
	UnwrittenVolumes string `json:"unwritten_volumes,omitempty"`
	// Disk and Port are the disk ID and the HTTP port of the task's agent. They are stored only if Unwritten is
	// set, or Task.BlocksItsDisk. A volume that contains data stores its location in its own record.
	Disk string `json:"disk,omitempty"`
	Port int32  `json:"port,omitempty"`
	// Checkpoint names the copy of its job's checkpoint that the task has, if any. CheckpointClosed is set once the agent has
	// described that copy after the task's exit. See package checkpoint.
	Checkpoint       string `json:"checkpoint,omitempty"`
	CheckpointClosed bool   `json:"checkpoint_closed,omitempty"`
	// Creates is set if the task writes to a volume that contained no data before this task.
	Creates bool `json:"creates,omitempty"`
	// Owner is set if the task has a reservation although its spec says Size.Revocable. It tells such a task from an old
	// one; see convertTask.
	Owner bool `json:"owner,omitempty"`

	Launched time.Time `json:"launched"`         // when the scheduler launched the task
	Running  time.Time `json:"running,omitzero"` // when the task was first seen running
	Ready    time.Time `json:"ready,omitzero"`   // since when it has been running, healthy and listening on Awaits; else zero
	Ended    time.Time `json:"ended,omitzero"`   // when the task ended or was lost
	// Orphaned is when the master last answered that it does not know the task, although the task may still be
	// running and writing. See lifecycle.Orphan.
	Orphaned time.Time `json:"orphaned,omitzero"`
	// Lease is how long the task may keep running while its agent has no contact with the leader, or 0 if there is
	// no limit. It is fixed at the launch. Fenced is when the scheduler concluded that the lease had expired.
	Lease  time.Duration `json:"lease,omitempty"`
	Fenced time.Time     `json:"fenced,omitzero"`

	// Health and Readiness are stored as flags; see stored.go.
	Health    Health    `json:"-"`
	Readiness Readiness `json:"-"`

	// These facts are independent of each other and of the two states.
	ByTag    bool `json:"by_tag,omitempty"`   // launched with an image tag, and the digest is not reported yet
	Stopping bool `json:"stopping,omitempty"` // the scheduler has decided to kill the task, so its end is no failure
}

// Task is a Mesos task that, as far as the scheduler knows, has not ended. Its TaskRecord is stored inside the
// record of its slot, so the other fields are excluded from JSON.
type Task struct {
	TaskRecord
	Slot    *Slot                `json:"-"` // lists the task in Tasks
	Version *Version             `json:"-"` // the version with VersionNumber; an in-place resize can change both
	Node    *Node                `json:"-"` // the agent on which the task was launched
	Needs   resources.Quantities `json:"-"` // the resources it takes, derived from Version and Size; included in Node.Used
	Asked   time.Time            `json:"-"` // when the task was launched, or the master was last asked for its state

	// Package lifecycle sets these fields.
	Confirmed    bool   `json:"-"` // a status update has arrived during the current subscription
	WasUnknown   bool   `json:"-"` // the result of Unknown when the service was last reconciled
	ExitCode     *int   `json:"-"` // from the latest status update; nil unless the command has exited
	Progress     string `json:"-"` // the agent's progress in starting the task, such as "Pulling the image: 2 of 6 MiB"
	CheckFailure string `json:"-"` // why the health check first failed, if that happened before the task was ever ready
	// Rediscovered is when the task's agent or shim last answered again after a silence or a failover. It may be zero.
	Rediscovered time.Time `json:"-"`

	// The master announces these two events in advance, and package lifecycle notes them. They are independent of
	// each other and of Stopping. For example, the scheduler may stop a task whose drain was announced, and the
	// drain may then be cancelled.
	DrainAnnounced bool `json:"-"` // a drain will kill the task; cleared if the drain is cancelled
	EndAnnounced   bool `json:"-"` // the task has ended, but the update that says how is still to come

	// Unstarted is set if the task has certainly had no container; see NoteCause.
	Unstarted bool `json:"-"`

	// StopBegan is when this leader first saw that the task is being stopped, or zero. See grace.go.
	StopBegan time.Time `json:"-"`

	// Times contains the times from the latest status update, converted to the leader's clock; see NoteTimes. Only
	// the tasks of jobs report times.
	Times labels.Times `json:"-"`

	// Package outage sets these fields.
	AwaitsDecision bool   `json:"-"` // a failure without retries left has arrived, and Health does not reflect it yet
	LastCheck      string `json:"-"` // why the health check failed most recently

	RoutesSent time.Time `json:"-"` // when package sitehandover last asked the master to give the task its Routes

	// Package resize sets this field.
	Resize *Resize `json:"-"` // the pending change of the task's size, or nil

	// Package jobsize sets this field.
	Outgrown bool `json:"-"` // the agent has evicted the task above its automatic reservation, and the next task reserves more

	// Starved is set while the latest sample shows that a borrower hardly gets the CPUs that it wants. Package resize sets it.
	Starved bool `json:"-"`

	// Package replicas sets these fields.
	Rebalance time.Time       `json:"-"` // until this time, the task should move to an agent with fewer replicas
	Receivers map[string]bool `json:"-"` // the IDs of the agents that it may move to; shared, so never modified
}

// Service returns the service of the task.
func (t *Task) Service() *Service { return t.Slot.Service }

// Store returns the store that contains the task.
func (t *Task) Store() *Store { return t.Slot.Service.Store }

// Place returns the task's agent in the form in which volumes record their location.
func (t *Task) Place() volumes.Place {
	return volumes.Place{Agent: t.Agent, Disk: t.Node.Disk, Host: t.Host, Port: t.Node.Port}
}

// CompareTasks orders tasks by their IDs.
func CompareTasks(a, b *Task) int { return cmp.Compare(a.ID, b.ID) }

// Edit returns the task's record so that the caller can change it. The next Flush saves the record of the task's
// slot and reconciles the service.
func (t *Task) Edit() *TaskRecord {
	t.Slot.Edit()
	return &t.TaskRecord
}

// Update applies change to the task's record. Unlike Edit, it causes a write and a reconciliation only if the
// record differs afterwards.
func (t *Task) Update(change func(*TaskRecord)) {
	before := t.TaskRecord
	change(&t.TaskRecord)
	if t.TaskRecord != before {
		t.Edit()
	}
}

// NewTaskID returns a new random ID for a task of the slot, such as "shop.web.2.3fa2c1d09b7e" for replica 2 of
// shop/web. prefix is inserted before the random part.
func (sl *Slot) NewTaskID(prefix string) string {
	s := sl.Service
	return fmt.Sprintf("%s.%s.%d.%s%012x", s.Project, s.Name, sl.Number, prefix, s.Store.random.Uint64()>>16)
}

// AddTask adds a task of version v on agent n to the slot, in the state TASK_STAGING. The caller must set ID, Host
// and Size in r. AddTask only records the task; Node.AddLaunch launches it.
func (sl *Slot) AddTask(r TaskRecord, v *Version, n *Node) *Task {
	now := sl.Service.Store.Now
	r.VersionNumber, r.Agent = v.Number, n.ID
	r.State, r.Launched = v1.TaskState_TASK_STAGING, now
	if v.Checked() {
		r.Health = Unhealthy
	}
	r.Owner = v.Spec.Task.Size.Revocable && !r.Borrows()
	t := &Task{TaskRecord: r, Asked: now}
	t.attach(sl, v, n)
	own := sl.Edit()
	own.Tasks = append(slices.Clip(own.Tasks), t)
	own.Reserved = r.Size
	return t
}

// attach links a new or loaded task with its slot, version, agent and volumes, and adds it to their indexes and
// counters. Forget reverses this.
func (t *Task) attach(sl *Slot, v *Version, n *Node) {
	store := sl.Service.Store
	t.Slot, t.Version, t.Node = sl, v, n
	t.Needs = v.Needs(t.Size)
	store.Tasks[t.ID] = t
	v.Tasks++
	n.Tasks[t] = true
	n.countOf(t.Size).has++
	n.Used = n.Used.Add(t.Needs)
	t.countShare(store.Shares.Add)
	if sl.Service.LearnsSize(v) {
		store.JobSizes.Added(t)
	}
	for _, name := range t.Volumes() {
		store.EnsureMounted(v, name, sl.Service.Project).setMounted(t, true)
	}
}

// Forget removes the task from the model, and marks dirty the services that may have been waiting for it to end. It
// sends no kill. If the task is in fact still running, its next status update reveals it as a stray; see
// UpdateStray.
func (t *Task) Forget() {
	st := t.Store()
	delete(st.Tasks, t.ID)
	if t.Shim != "" { // See Service.WaitsForShim.
		t.Service().RestartDeadline()
	}
	st.Checkpoints.Released(t)
	if t.Slot.Run != 0 && !t.Unstarted {
		t.Slot.Edit().Attempts++
	}
	t.endScouting()
	t.releaseShares()
	t.DropResize()
	if t.Service().LearnsSize(t.Version) {
		st.JobSizes.Removed(t)
	}
	t.Version.Tasks--
	delete(t.Node.Tasks, t)
	t.Node.countOf(t.Size).has--
	t.Node.Used = t.Node.Used.Minus(t.Needs)
	t.countShare(st.Shares.End)
	st.Compaction.Removed(2)
	for _, name := range t.Volumes() {
		v := st.Volumes[name]
		v.setMounted(t, false)
		st.Compaction.Removed(1)
		for _, s := range SortedServices(v.Services) {
			s.MarkDirty()
		}
	}
	t.Slot.Edit().Tasks = slices.DeleteFunc(slices.Clone(t.Slot.Tasks), func(other *Task) bool { return other == t })
	t.Service().MarkDirty()
	st.ReviveOffers() // Its agent, ports and volumes are free now.
}

// releaseShares marks dirty the services that were waiting for this task, because it belongs to a removed service
// and was the sole writer of a share. See Service.Binders.
func (t *Task) releaseShares() {
	if s := t.Service(); s.Removed && SoleShare(t.Version.Spec) != "" {
		s.Store.EachServiceAndOneOff(func(other *Service) {
			if slices.Contains(other.Binders, t) {
				other.MarkDirty()
			}
		})
	}
}

// GiveUp stops waiting for a lost task, and forgets it. It first sends a kill, unless the task is already stopping
// or the master has reported it unreachable. If the agent returns with the task, either the master kills the task
// or UpdateStray does.
func (t *Task) GiveUp() {
	if !t.Unreachable() && !t.Stopping {
		t.SendKill()
	}
	t.Forget()
}

// SetEnd records a task's final state and message, and the time of its end. It saves nothing, so use it only on a
// task that is not in a slot: a task that was forgotten, or the task of a Pull.
func (t *Task) SetEnd(last v1.TaskState, message string) {
	t.State, t.Message = last, readable.Cut(message, MaxMessageBytes)
	t.Ready, t.Ended = time.Time{}, t.Store().Now
}

// Stop kills the task on purpose, and tells users why in an event. It does nothing if the task is already stopping,
// or if the service must keep its tasks (see Service.KeepsTasks) and the slot is not retired. A command that is not
// restarted after a failure is remembered as interrupted, so that an automatic rollback does not run it again.
func (t *Task) Stop(why string) {
	if t.Stopping || t.Service().KeepsTasks() && !t.Slot.Retired {
		return
	}
	if !t.Spec().RestartsAfterFailure() {
		t.Remember(api.InProgress)
	}
	t.DropResize()
	t.Kill()
	if !t.Unreachable() {
		t.Report("stops: " + why)
	}
}

// Kill records that the task must end, and sends the kill unless the task is unreachable. Unlike Stop, it makes no
// exceptions and publishes no event.
func (t *Task) Kill() {
	t.Edit().Stopping = true
	if !t.Unreachable() {
		t.SendKill()
	}
}

// SendKill asks the master to kill the task. It records nothing, so the kill is not repeated after a failover.
func (t *Task) SendKill() { t.Store().Effects.Kill = append(t.Store().Effects.Kill, t.Ref()) }

// Ask asks the master for the task's state, with Mesos's RECONCILE call. The answer arrives as a status update.
func (t *Task) Ask() {
	st := t.Store()
	t.Asked = st.Now
	st.Effects.Reconcile = append(st.Effects.Reconcile, t.Ref())
}

// AskIfSilent asks the master about a task for which no status update has arrived, because its launch may have been
// lost on the way to the master. Called in each reconciliation, it asks once per silenceTime until the task is
// confirmed.
func (t *Task) AskIfSilent() {
	if !t.Confirmed && t.Service().DueOrRequeue(t.Asked.Add(silenceTime)) {
		t.Ask()
		t.Service().RequeueAt(t.Asked.Add(silenceTime))
	}
}

// Ref returns the IDs of the task and its agent, which identify the task in calls to the master.
func (t *Task) Ref() effect.TaskRef { return effect.TaskRef{Task: t.ID, Agent: t.Agent} }

// Report publishes an informational event about the task. message is a phrase that follows "task on HOST", such as
// "starts".
func (t *Task) Report(message string) { t.ReportAs("", message) }

// ReportEnd publishes an event that says how the task ended. The event is an error if the task failed or was
// refused, unless the scheduler was stopping it anyway.
func (t *Task) ReportEnd() {
	switch {
	case t.WasStoppedAsFailed() && t.Slot.Run == 0:
		t.ReportAs(api.SeverityWarning, "has stopped without becoming ready")
	case t.WasStoppedAsFailed():
		t.ReportAs(api.SeverityWarning, "has stopped, because its run has failed")
	case t.Stopping:
		t.Report("has stopped")
	case t.State == v1.TaskState_TASK_FAILED, t.State == v1.TaskState_TASK_ERROR:
		t.ReportAs(api.SeverityError, t.Summary())
	default:
		t.Report(t.Summary())
	}
}

// WasStoppedAsFailed reports whether the scheduler has stopped a task that did not work, so that users will want its
// last output. That is a job's task whose run has failed, as at its timeout, or a replica that has never become ready
// for good. A replica that is stopped in the first minute of a normal start does not count. Call it after SetEnd.
func (t *Task) WasStoppedAsFailed() bool {
	switch s := t.Service(); {
	case !t.Stopping || t.Running.IsZero() || s.OneOff != nil:
		return false
	case t.Slot.Run != 0:
		return slices.ContainsFunc(s.Runs, func(r *Run) bool { return r.Number == t.Slot.Run && r.GaveUp() && !r.Interrupted })
	case t.IsProven() || t.HasBeenReady() && !t.IsUnhealthy():
		return false
	}
	return t.Defect != "" || t.Version.Failure != "" || t.Lifetime() >= onexit.GoodRun
}

// ReportAs is like Report, but sets the event's severity. An empty severity means api.SeverityInfo.
func (t *Task) ReportAs(severity api.Severity, message string) {
	t.Store().Report(api.Event{
		Kind: api.TaskEvent, Scope: t.Service().Scope(), Task: t.ID, Version: t.VersionNumber, Release: t.Version.Release(),
		Severity: severity, Message: "task on " + t.Host + " " + message,
	})
}

// Spec returns the spec whose policies and hooks apply to the task, which may be newer than the spec with which it
// was launched. An update that changes only a policy or a hook replaces no task, so running tasks follow the newer
// spec.
//
// The result is the current spec if the task's version has the current Template. Otherwise it is the stable spec,
// if the stable version has the task's Template and has superseded the task's version. In all other cases it is the
// spec of the task's own version.
func (t *Task) Spec() *spec.Service {
	if t.Version.IsCurrent() {
		return t.Service().Current.Spec
	}
	stable := t.Service().Stable()
	if stable == nil || stable.Template != t.Version.Template {
		return t.Version.Spec
	}
	if superseded := t.Version.Good || t.VersionNumber < stable.Number; superseded {
		return stable.Spec
	}
	return t.Version.Spec
}

// Summary describes the task's state and message for users, such as "failed: Command exited with status 1".
func (t *TaskRecord) Summary() string {
	state := strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(t.State.String(), "TASK_")), "_", " ")
	if t.State == v1.TaskState_TASK_ERROR {
		state = "was refused"
	}
	if why, ok := strings.CutPrefix(t.Message, "Killed "); ok {
		return "was killed " + why
	}
	return state + ": " + cmp.Or(t.Message, "no reason was given")
}
