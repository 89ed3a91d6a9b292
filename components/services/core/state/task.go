package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/readable"
	"mezzo/api/reasons"
	"mezzo/api/resources"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/api/volumes"
	"mezzo/components/services/core/effect"
	"mezzo/components/services/core/sizing"
)

const (
	// MaxMessageBytes limits the stored message of a status.
	MaxMessageBytes = 400
	// MaxLongMessageBytes replaces it where a client has no other source, as for why the launch of a one-off job has failed.
	MaxLongMessageBytes = 2000
	// silenceTime is how long the core waits for the first status of a task before it asks the master.
	silenceTime = time.Minute
)

// TaskRecord is the stored part of a task.
type TaskRecord struct {
	ID            string       `json:"id"`
	VersionNumber uint64       `json:"version"`
	Agent         string       `json:"agent"`
	Host          string       `json:"host"`
	Size          sizing.Size  `json:"size"`
	State         v1.TaskState `json:"state"`
	Message       string       `json:"message,omitempty"`
	Address       string       `json:"address,omitempty"`
	// Ending completes "its task" for one that has ended. Unlike Message, it quotes no program. It may be empty.
	Ending string `json:"ending,omitempty"`
	// NotListening is the value of the label labels.NotListening in its agent's latest status, and PortReason is its code.
	NotListening string       `json:"not_listening,omitempty"`
	PortReason   reasons.Code `json:"port_reason,omitempty"`
	// Misbound is since when PortReason has been reasons.ListensElsewhere; zero if it is not.
	Misbound time.Time `json:"misbound,omitzero"`
	// Listening is the value of the label labels.Listening.
	Listening labels.PortList `json:"listening,omitempty"`
	// Awaits has the ports on which it was launched to listen before it is ready. Unopened has those that it still lacks.
	Awaits   labels.PortList `json:"awaits,omitempty"`
	Unopened labels.PortList `json:"unopened,omitempty"`
	// Shim is the fault of its shim in its agent's latest status. For a task that has ended, it is set if the shim was the cause.
	Shim labels.ShimFault `json:"shim,omitempty"`
	// Defect says why the task will not become ready, although it runs. It completes "task on HOST". See package replicas.
	Defect string `json:"defect,omitempty"`
	// Stale is the value of the label labels.Stale, unless that lists no mount. See package edits.
	Stale string `json:"stale,omitempty"`
	// Kept has the names of its anonymous volumes that have data, with spaces between them. Unwritten is set if it has others.
	Kept      string `json:"kept,omitempty"`
	Unwritten bool   `json:"unwritten,omitempty"`
	// UnwrittenVolumes is the JSON of a []labels.Volume with those others.
	UnwrittenVolumes string `json:"unwritten_volumes,omitempty"`
	// Disk and Port are those of its agent. Only a task with Unwritten gets them: a volume with data has them in its own record.
	Disk string `json:"disk,omitempty"`
	Port int32  `json:"port,omitempty"`
	// Creates is set if it writes to a volume that had no data before it.
	Creates bool `json:"creates,omitempty"`

	Launched time.Time `json:"launched"`
	Running  time.Time `json:"running,omitzero"` // when it was first seen running
	Ready    time.Time `json:"ready,omitzero"`   // since when it runs, is healthy and lacks no port; or zero
	Ended    time.Time `json:"ended,omitzero"`   // when it ended, or was lost
	// Orphaned is when the master last answered that it does not know the task, which may still write; see lifecycle.Orphan.
	Orphaned time.Time `json:"orphaned,omitzero"`
	// Lease is the lease that it was launched with, or 0. Fenced is when the core found that it had run out.
	Lease  time.Duration `json:"lease,omitempty"`
	Fenced time.Time     `json:"fenced,omitzero"`

	Unhealthy bool `json:"unhealthy,omitempty"` // its check has not passed yet, or has failed
	Frozen    bool `json:"frozen,omitempty"`    // its agent has frozen it for filling the disk
	Passed    bool `json:"passed,omitempty"`    // it has been ready at some time
	Proven    bool `json:"proven,omitempty"`    // it has been ready for Update.Monitor
	ByTag     bool `json:"by_tag,omitempty"`    // it was launched with a tag, and has not reported the digest yet
	Stopping  bool `json:"stopping,omitempty"`  // the core has killed it

	// A check that has passed before has used up its retries. Package recovery has then kept the task, or has killed it. Unlike with
	// Stopping, its end counts as a failure. A success of the check clears both fields.
	Spared    bool `json:"spared,omitempty"`
	Condemned bool `json:"condemned,omitempty"`
}

// Task is a task that has not ended, as far as the core knows. Its record is a part of that of its slot.
type Task struct {
	TaskRecord
	Slot    *Slot                `json:"-"` // has it in Tasks
	Version *Version             `json:"-"` // the one with VersionNumber; a resize can change both
	Node    *Node                `json:"-"` // its agent
	Needs   resources.Quantities `json:"-"` // follows from Version and Size; part of Node.Used
	Asked   time.Time            `json:"-"` // when it was launched, or when the core last asked the master for its state

	// Package lifecycle sets these fields.
	Confirmed    bool   `json:"-"` // a status has arrived in this subscription
	WasUnknown   bool   `json:"-"` // the result of Unknown when its service was last reconciled
	Drained      bool   `json:"-"` // the master has announced that it will kill the task
	Over         bool   `json:"-"` // the master has announced its end, but the update that says how it ended is still to come
	ExitCode     *int   `json:"-"` // of its last status; nil unless its command has ended
	Progress     string `json:"-"` // how far its agent has got with the start, such as "Pulling the image: 2 of 6 MiB"
	CheckFailure string `json:"-"` // why its health check first failed, if that was before Passed
	CheckMissing bool   `json:"-"` // its agent has said that it can't run the program of its health check; CheckFailure has the details

	// Times has the times in its latest status, on the leader's clock; see NoteTimes. Only the tasks of jobs report them.
	Times labels.Times `json:"-"`

	// Package recovery sets these fields.
	Unjudged  bool   `json:"-"` // its agent has reported a failure without a retry left, and no decision has followed yet
	Warned    bool   `json:"-"` // it is Spared, but there was no reason for that at its last failure
	LastCheck string `json:"-"` // why its health check has last failed

	// Package resize sets this field.
	Resize *Resize `json:"-"` // nil unless it should have another size

	// Package replicas sets these fields.
	Rebalance time.Time       `json:"-"` // until then, the task should move to an agent with fewer replicas
	Receivers map[string]bool `json:"-"` // the IDs of those agents; shared, and never changed
}

// Service returns the service of the task.
func (t *Task) Service() *Service { return t.Slot.Service }

// Store returns the store that has the task.
func (t *Task) Store() *Store { return t.Slot.Service.Store }

// Place returns the task's agent.
func (t *Task) Place() volumes.Place {
	return volumes.Place{Agent: t.Agent, Disk: t.Node.Disk, Host: t.Host, Port: t.Node.Port}
}

// CompareTasks orders tasks by their IDs.
func CompareTasks(a, b *Task) int { return cmp.Compare(a.ID, b.ID) }

// Edit returns the record for a change. The store saves it, and has the service reconciled.
func (t *Task) Edit() *TaskRecord {
	t.Slot.Edit()
	return &t.TaskRecord
}

// Update is like Edit, but costs nothing if change leaves the record as it is.
func (t *Task) Update(change func(*TaskRecord)) {
	before := t.TaskRecord
	change(&t.TaskRecord)
	if t.TaskRecord != before {
		t.Edit()
	}
}

// NewTaskID returns a random ID for a task of the slot. prefix goes before the random part.
func (sl *Slot) NewTaskID(prefix string) string {
	s := sl.Service
	return fmt.Sprintf("%s.%s.%d.%s%012x", s.Project, s.Name, sl.Number, prefix, s.Store.random.Uint64()>>16)
}

// AddTask adds a task of a version, which is staging on an agent. r must have its ID, Host and Size.
func (sl *Slot) AddTask(r TaskRecord, v *Version, n *Node) *Task {
	now := sl.Service.Store.Now
	r.VersionNumber, r.Agent = v.Number, n.ID
	r.State, r.Launched, r.Unhealthy = v1.TaskState_TASK_STAGING, now, v.Checked()
	t := &Task{TaskRecord: r, Asked: now}
	t.attach(sl, v, n)
	own := sl.Edit()
	own.Tasks = append(slices.Clip(own.Tasks), t)
	own.Reserved = r.Size
	return t
}

// attach connects a task with the objects that its record names.
func (t *Task) attach(sl *Slot, v *Version, n *Node) {
	store := sl.Service.Store
	t.Slot, t.Version, t.Node = sl, v, n
	t.Needs = v.Needs(t.Size)
	store.Tasks[t.ID] = t
	v.Tasks++
	n.Tasks[t] = true
	n.Used = n.Used.Add(t.Needs)
	for _, name := range t.Volumes() {
		store.EnsureMounted(v, name, sl.Service.Project).Tasks[t] = true
	}
}

// Forget removes the task from its slot, and marks the services dirty that may have waited for its end. If it still runs, its next
// status gets it killed.
func (t *Task) Forget() {
	st := t.Store()
	delete(st.Tasks, t.ID)
	if t.Shim != "" { // See Service.WaitsForShim.
		t.Service().RestartDeadline()
	}
	t.endScouting()
	t.releaseShares()
	t.DropResize()
	t.Version.Tasks--
	delete(t.Node.Tasks, t)
	t.Node.Used = t.Node.Used.Minus(t.Needs)
	st.Compaction.Removed(2)
	for _, name := range t.Volumes() {
		v := st.Volumes[name]
		delete(v.Tasks, t)
		st.Compaction.Removed(1)
		for _, s := range SortedServices(v.Services) {
			s.MarkDirty()
		}
	}
	t.Slot.Edit().Tasks = slices.DeleteFunc(slices.Clone(t.Slot.Tasks), func(other *Task) bool { return other == t })
	t.Service().MarkDirty()
	st.ReviveOffers() // Its agent, ports and volumes are free now.
}

// releaseShares reconciles the services that may have waited for a task that has ended; see Service.Binders.
func (t *Task) releaseShares() {
	if s := t.Service(); s.Removed && SoleShare(t.Version.Spec) != "" {
		s.Store.EachServiceAndOneOff(func(other *Service) {
			if slices.Contains(other.Binders, t) {
				other.MarkDirty()
			}
		})
	}
}

// GiveUp forgets a lost task. The master kills it when its agent returns, or else the core does.
func (t *Task) GiveUp() {
	if !t.Unreachable() && !t.Stopping {
		t.SendKill()
	}
	t.Forget()
}

// SetEnd records the last state of a task that is not in a slot, or no longer.
func (t *Task) SetEnd(last v1.TaskState, message string) {
	t.State, t.Message = last, readable.Cut(message, MaxMessageBytes)
	t.Ready, t.Ended = time.Time{}, t.Store().Now
}

// Stop kills the task, unless its service must keep its tasks.
func (t *Task) Stop(why string) {
	if t.Stopping || t.Service().KeepsTasks() && !t.Slot.Retired {
		return
	}
	if t.Spec().OneShot() {
		t.Remember(api.InProgress)
	}
	t.DropResize()
	t.Kill()
	if !t.Unreachable() {
		t.Report("stops: " + why)
	}
}

// Kill records that the task must end, and sends the kill unless its agent is out of reach.
func (t *Task) Kill() {
	t.Edit().Stopping = true
	if !t.Unreachable() {
		t.SendKill()
	}
}

// SendKill asks the master to kill the task, and records nothing.
func (t *Task) SendKill() { t.Store().Effects.Kill = append(t.Store().Effects.Kill, t.Ref()) }

// Ask asks the master for the state of the task.
func (t *Task) Ask() {
	st := t.Store()
	t.Asked = st.Now
	st.Effects.Reconcile = append(st.Effects.Reconcile, t.Ref())
}

// AskIfSilent asks about a task whose launch may have been lost on the way to the master.
func (t *Task) AskIfSilent() {
	if !t.Confirmed && t.Service().DueOrRequeue(t.Asked.Add(silenceTime)) {
		t.Ask()
		t.Service().RequeueAt(t.Asked.Add(silenceTime))
	}
}

// Ref names the task for a call to the master.
func (t *Task) Ref() effect.TaskRef { return effect.TaskRef{Task: t.ID, Agent: t.Agent} }

// Report publishes an event. message completes "task on HOST".
func (t *Task) Report(message string) { t.ReportAs("", message) }

// ReportEnd publishes how the task has ended.
func (t *Task) ReportEnd() {
	switch {
	case t.Stopping:
		t.Report("has stopped")
	case t.State == v1.TaskState_TASK_FAILED, t.State == v1.TaskState_TASK_ERROR:
		t.ReportAs(api.SeverityError, t.Summary())
	default:
		t.Report(t.Summary())
	}
}

// ReportAs is like Report, with a severity as for Service.ReportAs.
func (t *Task) ReportAs(severity api.Severity, message string) {
	t.Store().Report(api.Event{
		Kind: api.TaskEvent, Scope: t.Service().Scope(), Task: t.ID, Version: t.VersionNumber,
		Severity: severity, Message: "task on " + t.Host + " " + message,
	})
}

// Spec returns the spec whose policies apply to the task. A change of a policy or a hook alone replaces no task.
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

// Summary returns a text such as "failed: Command exited with status 1".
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
