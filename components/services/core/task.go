package core

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/readable"
	"mezzo/api/resources"
	api "mezzo/api/services"
	"mezzo/components/services/sizing"
)

const (
	// maxMessageBytes limits the stored message of a status.
	maxMessageBytes = 400
	// silenceTime is how long the core waits for the first status of a task before it asks the master.
	silenceTime = time.Minute
)

// taskRecord is the stored part of a task.
type taskRecord struct {
	ID      string       `json:"id"`
	Version uint64       `json:"version"`
	Agent   string       `json:"agent"`
	Host    string       `json:"host"`
	Size    sizing.Size  `json:"size"`
	State   v1.TaskState `json:"state"`
	Message string       `json:"message,omitempty"`
	Address string       `json:"address,omitempty"`
	// NotListening is the value of the label labels.NotListening in its agent's latest status.
	NotListening string `json:"not_listening,omitempty"`
	// Kept has the names of its anonymous volumes that have data, with spaces between them. Unwritten is set if it has others.
	Kept      string `json:"kept,omitempty"`
	Unwritten bool   `json:"unwritten,omitempty"`

	Launched time.Time `json:"launched"`
	Running  time.Time `json:"running,omitzero"` // when it was first seen running
	Ready    time.Time `json:"ready,omitzero"`   // since when it runs and is healthy; zero if it is not
	Ended    time.Time `json:"ended,omitzero"`   // when it ended, or was lost
	// Orphaned is when the master last answered that it does not know the task, which may still write; see orphan.
	Orphaned time.Time `json:"orphaned,omitzero"`
	// Lease is the lease that it was launched with, or 0. Fenced is when the core found that it had run out; see lease.go.
	Lease  time.Duration `json:"lease,omitempty"`
	Fenced time.Time     `json:"fenced,omitzero"`

	Unhealthy bool `json:"unhealthy,omitempty"` // its check has not passed yet, or has failed
	Frozen    bool `json:"frozen,omitempty"`    // its agent has frozen it for filling the disk
	Passed    bool `json:"passed,omitempty"`    // it has been ready at some time
	Proven    bool `json:"proven,omitempty"`    // it has been ready for Update.Monitor
	ByTag     bool `json:"by_tag,omitempty"`    // it was launched with a tag, and has not reported the digest yet
	Stopping  bool `json:"stopping,omitempty"`  // the core has killed it
}

// task is a task that has not ended, as far as the core knows.
type task struct {
	taskRecord
	slot    *slot                // has it in Tasks
	version *version             // the one that Version names; a resize can change both
	node    *node                // its agent
	needs   resources.Quantities // follows from version and Size; part of node.used

	resize     *resize         // nil unless it should have another size
	evicted    bool            // its agent or the master has preempted it to reclaim lent resources
	confirmed  bool            // a status has arrived in this subscription
	wasUnknown bool            // the result of unknown when its service was last settled
	asked      time.Time       // when it was launched, or last reconciled for lack of a status
	doubted    bool            // its agent does not know it, and the shell looks for its record; only for a one-off job
	drained    bool            // the master has announced that it will kill the task
	over       bool            // the master has announced its end, but the update that says how it ended is still to come
	rebalance  time.Time       // until then, the task should move to an agent with fewer replicas
	receivers  map[string]bool // the IDs of those agents; shared, and never changed
	progress   string          // how far its agent has got with the start, such as "Pulling the image: 2 of 6 MiB"
	early      *earlyPull      // nil unless it pulls an image for a transfer

	checkFailure string // why its health check first failed, if that was before Passed
}

// attach connects a task with the objects that its record names.
func (t *task) attach(sl *slot, v *version, n *node) {
	c := sl.service.core
	t.slot, t.version, t.node = sl, v, n
	t.needs = needsOf(v, t.Size)
	c.tasks[t.ID] = t
	v.tasks++
	n.tasks[t] = true
	n.used = n.used.Add(t.needs)
	for _, name := range t.volumes() {
		c.volume(name, sl.service.Project).tasks[t] = true
	}
}

// forget undoes attach, and removes the task from its slot. If it still runs, its next status gets it killed.
func (t *task) forget() {
	c := t.slot.service.core
	delete(c.tasks, t.ID)
	endScouting(t)
	releaseShares(t)
	t.dropResize()
	t.version.tasks--
	delete(t.node.tasks, t)
	t.node.used = t.node.used.Minus(t.needs)
	c.compaction.removed += 2
	for _, name := range t.volumes() {
		v := c.volumes[name]
		delete(v.tasks, t)
		c.compaction.removed++
		for _, s := range sortedServices(v.services) {
			s.unsettle()
		}
	}
	t.slot.Tasks = slices.DeleteFunc(slices.Clone(t.slot.Tasks), func(other *task) bool { return other == t })
	t.slot.save()
	t.slot.service.unsettle()
	c.stale = true // Its agent, ports and volumes are free now.
}

func (t *task) ref() TaskRef { return TaskRef{t.ID, t.Agent} }

// unreachable reports whether the master has said that the task's agent is out of reach. The task may still run.
func (t *taskRecord) unreachable() bool { return isLost(t.State) }

// serving reports whether the task was ready at its last status, and is not about to stop. See also available.
func (t *taskRecord) serving() bool { return !t.Ready.IsZero() && !t.Stopping }

// stop kills the task.
func (t *task) stop(why string) {
	if t.Stopping || t.slot.service.held() && !t.slot.Retired {
		return
	}
	t.Stopping = true
	if policyOf(t).OneShot() {
		remember(t, api.InProgress)
	}
	t.dropResize()
	t.slot.save()
	s := t.slot.service
	if !t.unreachable() {
		s.core.effects.Kill = append(s.core.effects.Kill, t.ref())
		t.report("stops: " + why)
	}
}

func (t *task) report(message string) {
	s := t.slot.service
	s.core.report(api.Event{
		Kind: api.TaskEvent, Scope: s.scope(), Task: t.ID, Version: t.Version, Message: "task on " + t.Host + " " + message,
	})
}

// update handles a status update.
func (c *Core) update(status *v1.TaskStatus) {
	if t := c.images.pulls[status.GetTaskId().GetValue()]; t != nil {
		t.updatePull(status)
		return
	}
	t := c.tasks[status.GetTaskId().GetValue()]
	// An executor can send that reason too, but its updates have a UUID.
	isNotice := status.GetReason() == v1.TaskStatus_REASON_EXECUTOR_TERMINATED && len(status.GetUuid()) == 0
	if t != nil && isLive(status.GetState()) && isNotice {
		t.expectEnd()
		return
	}
	if t != nil {
		noteVolumes(t, status)
	}
	if t != nil && t.ByTag {
		noteImage(t, status)
	}
	if t != nil && isLive(status.GetState()) {
		t.noteSize(status)
	}
	switch state := status.GetState(); {
	case t == nil:
		updateStray(c, status)
	case t.slot.service.OneOff != nil:
		oneOff{t.slot.service}.update(t, status)
	case isLive(state):
		t.lives(status)
	case isLost(state):
		t.lose(status)
	case state == v1.TaskState_TASK_GONE && status.GetReason() == v1.TaskStatus_REASON_RECONCILIATION && t.binding():
		t.orphan()
	default:
		t.evicted = t.version.spec.Task.Size.Revocable && status.GetReason() == v1.TaskStatus_REASON_CONTAINER_PREEMPTED
		t.end(state, status.GetMessage(), t.endingOf(status))
	}
}

// isLive reports whether a state shows that the task exists on its agent.
func isLive(state v1.TaskState) bool {
	return state == v1.TaskState_TASK_STAGING || state == v1.TaskState_TASK_STARTING || state == v1.TaskState_TASK_RUNNING ||
		state == v1.TaskState_TASK_KILLING
}

func isLost(state v1.TaskState) bool {
	return state == v1.TaskState_TASK_UNREACHABLE || state == v1.TaskState_TASK_UNKNOWN || state == v1.TaskState_TASK_LOST
}

// lives handles a status of a task that exists.
func (t *task) lives(status *v1.TaskStatus) {
	s := t.slot.service
	c := s.core
	before := t.taskRecord
	// A new leader drops a kill while it waits for the task's agent, so the first status repeats the kill too.
	if t.Stopping && (t.unreachable() || !t.confirmed && status.GetState() != v1.TaskState_TASK_KILLING) {
		c.effects.Kill = append(c.effects.Kill, t.ref())
	}
	drained := status.GetReason() == v1.TaskStatus_REASON_AGENT_DRAINING
	if drained && t.node.state != draining {
		t.node.state = draining
		c.nodesChanged([]*node{t.node})
	}
	if !t.confirmed || drained {
		s.unsettle()
	}
	t.confirmed = true
	t.drained = t.drained || drained

	if t.State != v1.TaskState_TASK_KILLING && (t.State != v1.TaskState_TASK_RUNNING || status.GetState() == v1.TaskState_TASK_KILLING) {
		t.State = status.GetState() // An answer to RECONCILE can be older than the last update.
	}
	t.Ended = time.Time{}
	t.Orphaned = time.Time{}
	if before.unreachable() {
		t.Message = ""
	}
	if status.Healthy != nil {
		t.Unhealthy = !status.GetHealthy()
	}
	if status.GetSource() != v1.TaskStatus_SOURCE_MASTER || status.Source == nil {
		t.Frozen = labels.Value(status.GetLabels(), labels.Frozen) != ""
	}
	t.takeNotes(status)
	for _, network := range status.GetContainerStatus().GetNetworkInfos() {
		if addresses := network.GetIpAddresses(); len(addresses) > 0 {
			t.Address = readable.Cut(addresses[0].GetIpAddress(), 64)
			break
		}
	}
	if t.State == v1.TaskState_TASK_RUNNING && t.Running.IsZero() {
		t.Running = c.now
		t.useVolumes()
	}
	if t.State != v1.TaskState_TASK_RUNNING || t.Unhealthy || t.Frozen || t.over || t.fenced() {
		t.Ready = time.Time{}
	} else if t.Ready.IsZero() {
		t.Ready = c.now
		t.report("is ready")
	}
	noteCheck(t, status)
	if t.taskRecord != before {
		t.slot.save()
		s.unsettle()
	}
}

// expectEnd handles the master's notice that the task has ended. Older updates may still arrive, and must not make it ready.
func (t *task) expectEnd() {
	t.over = true
	if !t.Ready.IsZero() {
		t.Ready = time.Time{}
		t.slot.save()
		t.slot.service.unsettle()
	}
}

// lose handles a status that says that the task's agent is out of reach.
func (t *task) lose(status *v1.TaskStatus) {
	t.confirmed = true
	if !t.unreachable() {
		t.Ended = t.slot.service.core.now
		t.report("is lost: its agent can't be reached")
	}
	t.State = status.GetState()
	t.Message = "its agent can't be reached"
	t.Ready = time.Time{}
	t.Orphaned = time.Time{}
	t.slot.save()
	t.slot.service.unsettle()
}

// ending classifies the end of a task.
type ending int

const (
	succeeded   ending = iota // it exited with 0
	crashed                   // it exited with another code, or became unhealthy
	outOfMemory               // the kernel killed it
	killed                    // by a user or by the core
	unlaunched                // the master or the agent refused it; it never ran
	dropped                   // its offer was no longer valid; it never ran
	taken                     // by the cluster: its agent was drained, or does not have it
	vanished                  // by the cluster, as with a rebooted or removed agent; it may have run unseen
)

func (t *task) endingOf(status *v1.TaskStatus) ending {
	state, reason := status.GetState(), status.GetReason()
	switch {
	case state == v1.TaskState_TASK_FINISHED && !t.drained:
		return succeeded
	case state == v1.TaskState_TASK_DROPPED && reason == v1.TaskStatus_REASON_AGENT_REREGISTERED:
		return taken // The agent may have lost its record of a task that has run.
	case state == v1.TaskState_TASK_DROPPED:
		return dropped
	case state == v1.TaskState_TASK_FAILED && reason == v1.TaskStatus_REASON_AGENT_DISCONNECTED: // its lease has run out
		return vanished
	case state == v1.TaskState_TASK_ERROR, reason == v1.TaskStatus_REASON_CONTAINER_LAUNCH_FAILED && t.Running.IsZero():
		return unlaunched
	case state == v1.TaskState_TASK_GONE_BY_OPERATOR,
		state == v1.TaskState_TASK_GONE && (reason == v1.TaskStatus_REASON_AGENT_REMOVED || reason == v1.TaskStatus_REASON_AGENT_RESTARTED):
		return vanished
	case state == v1.TaskState_TASK_GONE, t.drained,
		reason == v1.TaskStatus_REASON_AGENT_DRAINING, reason == v1.TaskStatus_REASON_CONTAINER_PREEMPTED:
		if t.Running.IsZero() && mayHaveStarted(t, status) {
			return vanished
		}
		return taken
	case reason == v1.TaskStatus_REASON_CONTAINER_LIMITATION_MEMORY:
		return outOfMemory
	case state == v1.TaskState_TASK_KILLED && (status.Healthy == nil || status.GetHealthy()):
		return killed
	}
	return crashed
}

// mayHaveStarted reports whether the program of a task that was never seen running may have started all the same. A task
// that is killed during its launch skips TASK_RUNNING, and an answer to RECONCILE skips all updates that still wait.
func mayHaveStarted(t *task, end *v1.TaskStatus) bool {
	// The master also answers TASK_GONE for a task that it does not know. That answer names no container.
	known := end.GetState() != v1.TaskState_TASK_GONE || end.GetContainerStatus() != nil
	return t.State == v1.TaskState_TASK_KILLING || end.GetReason() == v1.TaskStatus_REASON_RECONCILIATION && known
}

// refuse ends a task that never left the scheduler.
func (t *task) refuse(why string) { t.end(v1.TaskState_TASK_ERROR, why, unlaunched) }

// end removes a task that has ended, and decides what that means for its slot.
func (t *task) end(state v1.TaskState, message string, how ending) {
	sl, s := t.slot, t.slot.service
	t.State = state
	t.Message = readable.Cut(message, maxMessageBytes)
	t.Ready = time.Time{}
	t.Ended = s.core.now
	t.forget()
	t.releaseVolumes(how)
	if how == succeeded {
		confirmHost(t)
	}
	if t.Stopping {
		t.report("has stopped")
	} else {
		t.report(t.summary())
	}
	if !t.Stopping || len(sl.Tasks) == 0 && (sl.Last == nil || stopped(s)) {
		sl.Last = new(t.taskRecord)
	}
	grows := how == outOfMemory && s.grow(t)
	if s.OneOff != nil && (oneOff{s}).isRank() {
		endRank(t, rankEndOf(t, how))
	} else if s.OneOff != nil {
		if (oneOff{s}).retry(t, how) {
			return
		}
		if grows {
			message += "; the next run of it gets more memory"
		}
		oneOff{s}.end(state, readable.Cut(message, maxOneOffMessageBytes))
	} else if sl.Run != 0 {
		job{s}.endAttempt(t, how, grows)
	} else if !t.Stopping {
		sl.restart(t, how, grows)
	}
}

// summary returns a text such as "failed: Command exited with status 1".
func (t *taskRecord) summary() string {
	state := strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(t.State.String(), "TASK_")), "_", " ")
	if t.State == v1.TaskState_TASK_ERROR {
		state = "was refused"
	}
	if why, ok := strings.CutPrefix(t.Message, "Killed "); ok {
		return "was killed " + why
	}
	return state + ": " + cmp.Or(t.Message, "no reason was given")
}

// askIfSilent reconciles a task whose launch may have been lost on the way to the master.
func (t *task) askIfSilent() {
	s := t.slot.service
	if !t.confirmed && s.reached(t.asked.Add(silenceTime)) {
		t.asked = s.core.now
		s.core.effects.Reconcile = append(s.core.effects.Reconcile, t.ref())
		s.reached(t.asked.Add(silenceTime))
	}
}
