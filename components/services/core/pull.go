package core

import (
	"cmp"
	"fmt"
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

// pullSize is the size of a task that only pulls an image.
var pullSize = sizing.Size{CPUMilli: 10, MemMB: 32, MemLimitMB: 128}

func pullNeeds() resources.Quantities {
	return resources.Quantities{
		{Name: "cpus", Amount: resources.Scalar(pullSize.CPUMilli)}, {Name: "mem", Amount: resources.Scalar(1000 * pullSize.MemMB)},
	}
}

// pull gets a new image onto an agent before a slot stops its old task. A bad image name then stops nothing, and the
// download is not part of the outage.
//
// It is not stored: a new Core kills the task, like any that it does not know, and pulls again.
type pull struct {
	old     *task     // waits for the pull
	version *version  // has the image
	since   time.Time // since when it has wanted an offer
	task    *task     // nil unless it is under way; it is not attached
	done    bool      // the old task may stop
}

// pullFirst returns done if old may stop for a task of a version, and otherwise what the slot needs an offer for.
func (p *pass) pullFirst(sl *slot, old *task, v *version) (w want, done bool) {
	image := v.spec.Task.Image
	if image == old.version.spec.Task.Image && (!image.AlwaysPull || v.Digest != "") {
		return want{}, true
	}
	if sl.pull == nil {
		sl.pull = &pull{old: old, version: v, since: p.core.now}
	}
	u := sl.pull
	if u.done || u.task != nil {
		return want{}, u.done
	}
	if p.reached(u.since.Add(p.roomTime())) {
		u.done = true
		p.report(api.RolloutEvent, "no room to pull the new image first; the old task on %s stops without that", old.Host)
		return want{}, true
	}
	// Another agent can at least show that the image exists, unless it is a file of the agent.
	n := old.node
	unfit := n.state != active || v.constraints.Unmet(&n.Agent) != ""
	full := !n.total.Contains(n.used.Add(pullNeeds())) || p.reached(u.since.Add(p.roomTime()/2))
	return want{kind: fetch, version: v, size: pullSize, old: old, elsewhere: unfit || full && !strings.HasPrefix(image.Name, "file:")}, false
}

// placePull launches the task that a slot wants for its pull, if an offer has room.
func (sl *slot) placePull() {
	s, w, needs := sl.service, sl.want, pullNeeds()
	c := s.core
	nodes := []*node{w.old.node}
	if w.elsewhere {
		nodes = append(nodes, c.cluster.offered...)
	}
	i := slices.IndexFunc(nodes, func(n *node) bool {
		return len(n.offers) > 0 && n.verdict == present && n.free.Contains(needs) && w.version.constraints.Unmet(&n.Agent) == ""
	})
	if i < 0 {
		return
	}
	sl.pull.task = launchPull(sl, w.version, nodes[i])
	sl.pull.task.report("pulls the new image")
	sl.want = want{}
	s.unsettle()
}

// launchPull launches a task that pulls the image of a version. The agent's offers must have room for it.
func launchPull(sl *slot, v *version, n *node) *task {
	s, needs := sl.service, pullNeeds()
	c := s.core
	t := &task{slot: sl, version: v, node: n, needs: needs, taskRecord: taskRecord{
		ID:      fmt.Sprintf("%s.%s.%d.pull-%012x", s.Project, s.Name, sl.Number, c.random.Uint64()>>16),
		Version: v.Number, Agent: n.ID, Host: n.Host, Size: pullSize, Launched: c.now, ByTag: v.unresolved(),
	}}
	c.images.pulls[t.ID] = t
	n.free = n.free.Minus(needs)
	n.launches = append(n.launches, Launch{
		Task: t.ID, Project: s.Project, Spec: v.spec, Version: t.Version, Slot: sl.Number,
		Size: showSize(pullSize, &v.spec.Task.Size), Pull: true, Grant: v.Grant.grant,
	})
	return t
}

// dropPull forgets the slot's pull, if it has one, and kills its task.
func (sl *slot) dropPull() {
	if sl.pull == nil {
		return
	}
	if t, c := sl.pull.task, sl.service.core; t != nil {
		delete(c.images.pulls, t.ID)
		c.effects.Kill = append(c.effects.Kill, t.ref())
	}
	sl.pull = nil
	if sl.want.kind == fetch {
		sl.want = want{}
	}
}

// updatePull handles a status update of the task of a pull.
func (t *task) updatePull(status *v1.TaskStatus) {
	switch state := status.GetState(); state {
	case v1.TaskState_TASK_STAGING, v1.TaskState_TASK_STARTING, v1.TaskState_TASK_RUNNING, v1.TaskState_TASK_KILLING:
		t.takeNotes(status)
	case v1.TaskState_TASK_FINISHED, v1.TaskState_TASK_FAILED, v1.TaskState_TASK_ERROR:
		// Agents of all releases report an exit code once they have the image.
		if _, pulled := labels.ExitCodeOf(status.GetLabels()); pulled && t.early != nil {
			t.early.end("", succeeded)
		} else if pulled {
			t.endPull()
			notePulled(t, digestIn(status))
		} else {
			t.failPull(state, status.GetMessage(), unlaunched)
		}
	default:
		t.failPull(state, status.GetMessage(), dropped)
	}
}

// notePulled records that the agent has the image with a digest, which may be empty.
func notePulled(t *task, digest string) {
	sl, v := t.slot, t.version
	if digest != "" && v.unresolved() {
		learnDigest(sl.service, v, digest)
	}
	if t.ByTag && digest != "" && digest != v.Digest { // The agent has another image under that tag, and must pull the digest.
		sl.pull = nil
		return
	}
	sl.pull.done = true
}

func (t *task) endPull() {
	s := t.slot.service
	delete(s.core.images.pulls, t.ID)
	t.slot.pull.task = nil
	s.core.stale = true
	s.unsettle()
}

// failPull ends a pull that has not brought the image. That counts like a task of its version that could not be launched.
func (t *task) failPull(state v1.TaskState, message string, how ending) {
	if t.early != nil {
		t.early.end(cmp.Or(readable.Cut(message, maxMessageBytes), "no reason was given"), how)
		return
	}
	sl := t.slot
	t.endPull()
	sl.pull = nil
	t.State, t.Message, t.Ended = state, readable.Cut(message, maxMessageBytes), sl.service.core.now
	t.report(t.summary())
	sl.Last = new(t.taskRecord)
	sl.restart(t, how, false)
	sl.save()
}

// String says what a pull that is not done waits for.
func (u *pull) String() string {
	if u.task == nil {
		return "waits for room to pull the new image; the old task keeps running"
	}
	return strings.TrimSuffix(fmt.Sprintf("%s pulls the new image; the old task keeps running; %s", u.task.Host, u.task.progress), "; ")
}
