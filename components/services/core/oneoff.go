package core

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/network/request"
	"mezzo/api/readable"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/components/services/gang"
	"mezzo/components/services/queue"
)

// A one-off job is a service in Core.oneOffs, named after its ID, with one version and one slot. It has no rollout and no
// runs. Its task has the job's ID. When that task ends, a result replaces the service (result.go). line.go has the queue.
//
// Its command must not run twice, unless the user has asked for retries. So the slot launches again only if the last launch
// provably started nothing; see update.

// maxOneOffMessageBytes limits the message of a one-off job. Its client has no other source for why a launch failed.
const maxOneOffMessageBytes = 2000

// noNetworkTime is how long the core remembers that an agent has no cluster network.
const noNetworkTime = 10 * time.Minute

// oneOffRecord is the part of a serviceRecord that only a one-off job has.
type oneOffRecord struct {
	Shown    api.OneOff  `json:"shown"` // what clients see
	Entry    queue.Entry `json:"entry,omitzero"`
	Attached bool        `json:"attached,omitempty"`
	// Project and Service name the service from which the job was made; both are empty for any other job.
	Project string `json:"project,omitempty"`
	Service string `json:"service,omitempty"`
	// AnyNetwork is set if the job has asked nothing of the network, so that the host's will do where there is no other.
	AnyNetwork bool `json:"any_network,omitempty"`
	// PullOnly is set if the job only pulls its image, and PullFor if a project then takes the digest; see api.Pull.
	PullOnly bool   `json:"pull_only,omitempty"`
	PullFor  string `json:"pull_for,omitempty"`
	// Launched is set from a launch until that is proven to have started nothing. Arrived is set once its agent has reported it.
	Launched bool `json:"launched,omitempty"`
	Arrived  bool `json:"arrived,omitempty"`
	// Killed says why the job must end; empty if it need not. Grace is that of the latest kill.
	Killed string         `json:"killed,omitempty"`
	Grace  *spec.Duration `json:"grace,omitempty"`
	// RankEnd is set for a rank whose task has ended, until its gang restarts or ends.
	RankEnd gang.End `json:"rank_end,omitempty"`

	clients   int       // those that are attached now
	alone     time.Time // since when it has had no client; zero if that was before this Core
	keepsRoom bool      // offers were withheld for it from jobs of lower priority
}

// oneOff is a service whose field OneOff is set.
type oneOff struct{ *service }

// origin returns the project and the name of a service, or of the service from which a one-off job was made.
func origin(s *service) (project, name string) {
	if s.OneOff != nil {
		return s.OneOff.Project, s.OneOff.Service
	}
	return s.Project, s.Name
}

// changed saves the job, and reports its state to its clients.
func (o oneOff) changed() {
	o.save()
	o.core.effects.OneOffs = append(o.core.effects.OneOffs, o.OneOff.Shown)
}

// task returns the job's task, or nil.
func (o oneOff) task() *task {
	if len(o.slots) == 0 || len(o.slots[0].Tasks) == 0 {
		return nil
	}
	return o.slots[0].Tasks[0]
}

// taskID returns the ID of the job's present or next task.
func (o oneOff) taskID() string { return api.TaskOf(o.Name, o.OneOff.Shown.Retried) }

// settle makes the job wait for an offer if it has no task and its terms allow one, and kills it if its clients have left.
func (o oneOff) settle() {
	r, c := o.OneOff, o.core
	if len(o.slots) == 0 {
		o.slotSet().add(1)
	}
	sl := o.slots[0]
	var w want
	switch t := o.task(); {
	case r.Attached && r.clients == 0 && r.Killed == "" && o.reached(latest(r.alone, c.subscribed).Add(api.AttachTimeout)):
		o.kill("its client has been away for "+api.AttachTimeout.String(), nil)
		return
	case o.isRank():
		settleRank(o)
		return
	case t != nil:
		t.askIfSilent()
		o.showSilence(t)
	case r.Launched:
		o.end(v1.TaskState_TASK_UNKNOWN, "its agent is away, and its volume is used without it")
		return
	case o.dropIfHopeless():
		return
	case len(r.Entry.After) == 0 && o.reached(sl.NotBefore):
		w = want{kind: fill, version: o.current, size: o.size(o.current)}
	}
	sl.setWant(w)
	o.noteWants()
}

// launched records a launch on n, and completes it.
func (o oneOff) launched(l *Launch, n *node) {
	r := o.OneOff
	l.OneOff, l.Project = true, r.Project
	if p := o.core.projects[r.Project]; p != nil {
		l.ProjectNames = p.namesFor(&l.Spec.Task)
	}
	l.Pull = r.PullOnly
	if a := o.array(); a != nil && a.Gang == nil {
		l.Index, l.Elements = r.Entry.Index, a.Shown.Array.Count
	}
	if r.AnyNetwork && o.core.now.Before(n.noNetworkUntil) {
		l.Spec = l.Spec.Clone()
		l.Spec.Task.NetworkMode, l.Spec.Task.Networks = spec.HostNetwork, nil
		if note := "the task shares the network of " + n.Host + ": " + n.noNetwork; len(r.Shown.Notes) < maxNotes {
			r.Shown.Notes = append(slices.Clip(r.Shown.Notes), note)
		}
	}
	o.setLaunched(true)
	r.Shown.State, r.Shown.Message = stateName(v1.TaskState_TASK_STAGING), ""
	r.Shown.AgentID, r.Shown.Host, r.Shown.Size = n.ID, n.Host, l.Size
	o.changed()
}

// kill ends a job that waits, or kills its task.
func (o oneOff) kill(why string, grace *spec.Duration) {
	r, t := o.OneOff, o.task()
	r.Killed = cmp.Or(r.Killed, why)
	r.Grace = cmp.Or(grace, r.Grace)
	if o.isRank() {
		killGang(o)
	} else if t == nil {
		o.end(v1.TaskState_TASK_KILLED, r.Killed)
	}
	if t == nil {
		return
	}
	t.Stopping = true
	t.slot.save()
	o.save()
	if !t.lost() {
		o.core.effects.Kill = append(o.core.effects.Kill, t.ref())
	}
}

// update handles a status of the job's task.
func (o oneOff) update(t *task, status *v1.TaskStatus) {
	r, state, reason := o.OneOff, status.GetState(), status.GetReason()
	answer := reason == v1.TaskStatus_REASON_RECONCILIATION
	_, exited := labels.ExitCodeOf(status.GetLabels())
	unknownToAgent := state == v1.TaskState_TASK_GONE && answer ||
		state == v1.TaskState_TASK_DROPPED && reason == v1.TaskStatus_REASON_AGENT_REREGISTERED
	switch how := t.endingOf(status); {
	case isLive(state):
		t.lives(status)
		r.Arrived = r.Arrived || state != v1.TaskState_TASK_STAGING
		o.show(t, status)
	case answer && !t.confirmed && t.asked.Equal(t.Launched):
		// Nobody has asked about this launch, so the answer is about an earlier one.
	case state == v1.TaskState_TASK_UNREACHABLE:
		t.lose(status)
		o.show(t, status)
	case answer && !exited && (state == v1.TaskState_TASK_FAILED || state == v1.TaskState_TASK_KILLED):
		// The agent repeats its own update until it is acknowledged, and only that says how the task ended.
	case how == dropped && !r.Arrived:
		o.launchAgain(t, "")
	case how == unlaunched && r.AnyNetwork && strings.Contains(status.GetMessage(), request.Unavailable):
		t.node.noNetwork = readable.Cut(status.GetMessage()[strings.Index(status.GetMessage(), request.Unavailable):], maxMessageBytes)
		t.node.noNetworkUntil = o.core.now.Add(noNetworkTime)
		o.launchAgain(t, "")
	case unknownToAgent && !r.Arrived && o.blocked() == "":
		t.doubted = true // An agent whose checkpoint was damaged may have forgotten a task that ran.
		o.core.effects.Verify = append(o.core.effects.Verify, t.ref())
	case state == v1.TaskState_TASK_GONE && answer && len(t.version.writes) > 0:
		t.orphan()
	default:
		o.describe(t, status)
		if isLost(state) && len(t.version.writes) > 0 {
			rememberAbandoned(t)
		}
		t.drained = t.drained || reason == v1.TaskStatus_REASON_AGENT_DRAINING
		t.evicted = reason == v1.TaskStatus_REASON_CONTAINER_PREEMPTED
		t.end(state, r.Shown.Message, how)
	}
}

// verified handles the answer to Effects.Verify.
func (o oneOff) verified(t *task, unseen bool) {
	switch {
	case !t.doubted || o.OneOff.Arrived:
	case unseen && o.blocked() == "":
		o.launchAgain(t, "the launch never reached "+t.Host)
	default:
		t.end(v1.TaskState_TASK_GONE, "it may or may not have run, so it is not launched again", taken)
	}
}

// launchAgain forgets a launch that has started nothing.
func (o oneOff) launchAgain(t *task, why string) {
	r, sl := o.OneOff, t.slot
	t.forget()
	t.releaseVolumes(dropped)
	if o.isRank() {
		t.State, t.Message = v1.TaskState_TASK_DROPPED, cmp.Or(why, "its offer was no longer valid")
		endRank(t, gang.Unstarted)
		return
	}
	o.waitAgain(why)
	if r.Killed != "" {
		o.end(v1.TaskState_TASK_KILLED, r.Killed)
		return
	}
	sl.drops++
	sl.delay(sl.drops, 0)
	o.changed()
}

// retry makes the job wait again after the end of its task t, and reports whether its terms allow that. A task that may still
// run is never repeated, and neither is one that a user has killed or that the master has refused.
func (o oneOff) retry(t *task, how ending) bool {
	r, sl := o.OneOff, t.slot
	final := how == succeeded || how == killed || t.State == v1.TaskState_TASK_ERROR || r.Killed != ""
	excused := t.evicted && r.Entry.Preemptible && r.Shown.Retried < api.MaxRestarts-api.MaxRetries
	if final || o.retriesUsed() >= r.Entry.Retries && !excused || isLost(t.State) || !t.Orphaned.IsZero() {
		return false
	}
	if excused {
		r.Entry.Preemptions++
	}
	r.Shown.Retried++
	r.Entry.Expires = time.Time{}
	o.waitAgain("task " + t.ID + " " + t.summary())
	sl.Failures = o.retriesUsed()
	sl.delay(sl.Failures, 0)
	o.changed()
	return true
}

func (o oneOff) retriesUsed() int { return o.OneOff.Shown.Retried - o.OneOff.Entry.Preemptions }

// waitAgain forgets what the job shows of its last task.
func (o oneOff) waitAgain(why string) {
	r := o.OneOff
	o.setLaunched(false)
	r.Arrived, r.RankEnd = false, ""
	r.Shown = api.OneOff{
		ID: r.Shown.ID, Name: r.Shown.Name, User: r.Shown.User, State: api.OneOffWaiting, Message: why,
		Notes: r.Shown.Notes, Submitted: r.Shown.Submitted, Priority: r.Shown.Priority, Retried: r.Shown.Retried,
	}
}

// show reports a status of a task that has not ended, unless it only confirms the known state.
func (o oneOff) show(t *task, status *v1.TaskStatus) {
	shown := &o.OneOff.Shown
	repeated := status.GetReason() == v1.TaskStatus_REASON_RECONCILIATION ||
		status.GetReason() == v1.TaskStatus_REASON_AGENT_REREGISTERED // as after each failover
	if repeated && (shown.State == stateName(t.State) || t.unknown() && !t.unreachable()) {
		return
	}
	o.describe(t, status)
	o.changed()
}

// describe copies a status to what clients see.
func (o oneOff) describe(t *task, status *v1.TaskStatus) {
	shown := &o.OneOff.Shown
	shown.State, shown.Started, shown.Healthy = stateName(t.State), t.Running, labels.ShownHealth(status)
	shown.Address = t.Address
	notePull(o, status)
	shown.Reason, shown.Message = "", readable.Cut(status.GetMessage(), maxOneOffMessageBytes)
	shown.ContainerID = cmp.Or(readable.Cut(status.GetContainerStatus().GetContainerId().GetValue(), 255), shown.ContainerID)
	if code, exited := labels.ExitCodeOf(status.GetLabels()); exited {
		shown.ExitCode = &code
	}
	if status.GetReason() == v1.TaskStatus_REASON_RECONCILIATION && !isLost(status.GetState()) && status.GetState() != v1.TaskState_TASK_GONE {
		_, own, _ := strings.Cut(strings.TrimPrefix(shown.Message, "reconciliation: "), ": ") // what the agent has said
		shown.Message = own
	} else if status.Reason != nil {
		shown.Reason = strings.ToLower(strings.TrimPrefix(status.GetReason().String(), "REASON_"))
	}
}

func stateName(s v1.TaskState) string {
	return strings.ToLower(strings.TrimPrefix(s.String(), "TASK_"))
}

// latest returns the later of two times.
func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
