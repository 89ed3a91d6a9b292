package core

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/readable"
	"mezzo/api/resources"
	api "mezzo/api/services"
	"mezzo/components/services/placement"
)

// status describes a service for its users.
type status struct{ *service }

func (s *service) status() status { return status{s} }

// summarize returns the state of the service in one word.
func (s status) summarize() api.State {
	r, n := &s.Rollout, &s.census
	working := r.Outcome == api.InProgress
	switch {
	case s.Removed:
		return api.Removing
	case stopped(s.service):
		state, _ := stopper(s).describe()
		return state
	case !r.Released:
		return api.Waiting
	case s.current.spec.Job != nil:
		return job(s).summarizeJob()
	case working && r.Back:
		return api.RollingBack
	case working && r.Replaces:
		return api.Updating
	case n.slots > 0 && n.completed == n.slots:
		return api.Completed
	case n.slots > 0 && n.completed+n.gaveUp == n.slots && n.serving == 0:
		return api.Failed
	case slices.ContainsFunc(s.slots, (*slot).inCrashLoop):
		return api.Failing
	case !working && slices.ContainsFunc(s.slots, (*slot).onProbation):
		return api.Degraded
	case !working && n.ready+n.completed == n.slots && (n.slots > 0 || s.Replicas == 0 && !s.current.spec.Global):
		return api.Healthy
	case s.idle():
		return api.Waiting
	case working:
		return api.Starting
	}
	return api.Degraded
}

func (j job) summarizeJob() api.State {
	last, active := j.lastRun(), len(j.activeRuns()) > 0
	has := func(is func(*task) bool) bool {
		return slices.ContainsFunc(j.slots, func(sl *slot) bool { return sl.staying() != nil && is(sl.staying()) })
	}
	switch {
	case active && j.status().idle():
		return api.Waiting
	case active && has((*task).unknown):
		return api.Degraded
	case active && has(func(t *task) bool { return t.State == v1.TaskState_TASK_RUNNING }):
		return api.Running
	case active:
		return api.Starting
	case j.current.schedule != nil:
		return api.Scheduled
	case last != nil && last.Outcome == api.GaveUp:
		return api.Failed
	}
	return api.Completed
}

// idle reports whether the service has no task that is starting or running, and not because they keep failing.
func (s status) idle() bool {
	return !slices.ContainsFunc(s.slots, func(sl *slot) bool { return sl.staying() != nil || sl.NotBefore.After(s.core.now) })
}

// explain returns what keeps the service from its desired state, or "" if nothing does.
func (s status) explain() string {
	if text, halts := explainTransfer(s.service); halts {
		return text
	} else if text != "" {
		return strings.TrimPrefix(s.explainSlots()+"; "+text, "; ")
	}
	if why := whyMembersWait(s.service); why != "" && !s.Removed {
		return why + "; " + s.explainSlots()
	}
	return s.explainSlots()
}

func (s status) explainSlots() string {
	c := s.core
	if s.Removed && hasActiveSlot(s.service) {
		return "waits until the services that depend on it have stopped"
	}
	if s.Removed {
		return "its tasks are stopping"
	}
	if isSetAside(s.service) {
		return s.Frozen
	}
	if stopped(s.service) {
		_, message := stopper(s).describe()
		return cmp.Or(s.Frozen, message)
	}
	if d, _, failed := s.dependency(); !s.Rollout.Released && failed {
		return fmt.Sprintf("waits for %s, which has failed", d.Service)
	} else if !s.Rollout.Released && d != nil {
		return fmt.Sprintf("waits until %s is %s", d.Service, d.Until)
	}
	var unplaced, failing []*slot
	var unready, lost, unknown, tooLarge *task
	var pulling *pull
	var misnumbered *slot
	slots, complete := 0, 0
	for _, sl := range s.slots {
		if sl.Retired {
			continue
		}
		slots++
		t := sl.staying()
		if t != nil && t.isTooLarge() {
			tooLarge = t
		}
		switch {
		case sl.pull != nil && !sl.pull.done:
			pulling = cmp.Or(pulling, sl.pull)
		case sl.want.kind != nothing && sl.awaitsNumber(sl.want.version):
			misnumbered = cmp.Or(misnumbered, sl)
		case sl.want.kind != nothing:
			unplaced = append(unplaced, sl)
		case sl.failing(c.now):
			failing = append(failing, sl)
		case t == nil && len(sl.Tasks) > 0 && sl.Tasks[0].lost():
			lost = sl.Tasks[0]
		case t != nil && t.unknown():
			unknown = t
		case t != nil && !t.serving():
			unready = cmp.Or(unready, t)
		case t != nil && t.version.Template == s.current.Template || sl.Done != "":
			complete++
		}
	}
	switch {
	case s.Frozen != "":
		return "the masters were restored from a backup: " + s.Frozen
	case c.blocked != "" && complete < slots:
		return c.blocked
	case c.subscribed.IsZero():
		return "the leading master is getting ready to start the team's tasks"
	case len(failing) > 0 && failing[0].Done != "":
		return fmt.Sprintf("%s stopped for good; %s; `mezzo restart` starts it again", replicasText(len(failing)), s.lastFailure())
	case len(failing) > 0:
		return fmt.Sprintf("%s; next attempt in %s", s.lastFailure(), failing[0].NotBefore.Sub(c.now).Round(time.Second))
	case misnumbered != nil:
		return fmt.Sprintf("replica %d waits for the number %d, which the volume on its agent has; if that lasts although all agents answer, "+
			"run `mezzo stop %s`, and then `mezzo up`", misnumbered.Number, misnumbered.awaitedNumber, s.title())
	case len(unplaced) > 0:
		verb, why := "placed", unplaced[0].whyUnplaced()
		if unplaced[0].want.move {
			verb = "moved"
		}
		if strings.HasSuffix(why, lookingForRoom) { // also "volume V is on HOST: looking for room"
			return why + " for " + replicasText(len(unplaced))
		}
		return fmt.Sprintf("%s can't be %s: %s", replicasText(len(unplaced)), verb, why)
	case pulling != nil:
		return pulling.String()
	case lost != nil && lost.fenced():
		return fmt.Sprintf("task on %s has stopped, because its lease ran out; its agent can't be reached", lost.Host)
	case lost != nil:
		return fmt.Sprintf("task on %s may still run, but its agent can't be reached", lost.Host)
	case unknown != nil && unknown.fenced():
		return fmt.Sprintf("task on %s has stopped, because its lease ran out; its agent does not answer", unknown.Host)
	case unknown != nil:
		return fmt.Sprintf("the state of the task on %s is unknown, because its agent does not answer%s", unknown.Host, describeLease(unknown))
	case unready != nil && !unready.Orphaned.IsZero():
		return fmt.Sprintf("task on %s may still write, and gets its grace period to stop", unready.Host)
	case unready != nil && unready.Frozen:
		return fmt.Sprintf("task on %s is frozen, because it was filling the disk: make room, or set x-mezzo.disk", unready.Host)
	case unready != nil && unready.State == v1.TaskState_TASK_RUNNING && !unready.Proven:
		return checkText(unready)
	case unready != nil && unready.State == v1.TaskState_TASK_RUNNING:
		return fmt.Sprintf("task on %s is not healthy", unready.Host)
	case unready != nil && unready.slot.Failures > 0 && unready.progress == "":
		return s.lastFailure() + "; the next one is starting"
	case unready != nil:
		return unready.startText()
	case scoutFor(s.service, s.current) != nil && complete < slots:
		scout := scoutFor(s.service, s.current)
		return fmt.Sprintf("waits for its image, which %s gets first: %s", scout.slot.service.Name, scout.startText())
	case !s.Rollout.Paused && slices.ContainsFunc(s.slots, (*slot).onProbation):
		return s.probationText()
	case slots == 0 && s.current.spec.Global && (s.current.spec.Job == nil || len(job(s).activeRuns()) > 0):
		sl := &slot{service: s.service, want: want{kind: fill, version: s.current, size: s.size(s.current)}}
		return "no agent can run it: " + sl.whyUnplaced()
	case complete < slots && s.Rollout.Outcome == api.InProgress && s.current.spec.Job == nil:
		return fmt.Sprintf("version %d runs in %d of %s", s.Current, complete, replicasText(slots))
	case tooLarge != nil:
		return "task on " + tooLarge.Host + " " + tooLarge.whyTooLarge()
	case s.Rollout.Paused: // The message of the rollout says more.
		return ""
	}
	return s.closedPortText()
}

// lastFailure describes the task that ended last.
func (s status) lastFailure() string {
	var last *taskRecord
	for _, sl := range s.slots {
		if sl.Last != nil && sl.Failures > 0 && (last == nil || sl.Last.Ended.After(last.Ended)) {
			last = sl.Last
		}
	}
	if last == nil {
		return "a task has failed"
	}
	return "task on " + last.Host + " " + last.summary()
}

// lookingForRoom is the reason of a wait that should be short: an agent suits the task, but has not been offered yet.
const lookingForRoom = "looking for room"

// whyUnplaced returns why no agent takes the task that the slot wants.
func (sl *slot) whyUnplaced() string {
	k := &sl.service.core.cluster
	if t := sl.twin(); t != nil && !t.lost() && !t.unknown() {
		return fmt.Sprintf("its earlier task is still stopping on %s, and it runs at most once", t.Host)
	} else if t != nil {
		return fmt.Sprintf("its task may still run on %s, which does not answer, and it runs at most once%s", t.Host, describeLease(t))
	}
	effort := &sl.service.core.cluster.effort
	if effort.spent() {
		return unexplained
	}
	needs, members, anchor := sl.demand(true /* mayGrow */)
	nodes := k.sorted()
	if n := k.nodes[sl.Agent]; n != nil {
		nodes = []*node{n}
	}
	if anchor != nil {
		n := k.home(anchor)
		if s, ok := sl.service.core.keeper.Newest(anchor.Name); n == nil && ok && !s.Former {
			return fmt.Sprintf("%s is on %s, which is away; the task waits for it, or for `mezzo recover %[2]s`", anchor.title(), anchor.Host)
		}
		if n == nil {
			return fmt.Sprintf("%s is on %s, which is away; the task waits for it, and does not start empty", anchor.title(), anchor.Host)
		}
		effort.add(effortOn(n, sl.want.version, nil))
		return fmt.Sprintf("%s is on %s: %s", anchor.title(), n.Host, cmp.Or(sl.whyNot(n, needs, nil), lookingForRoom))
	}
	tally := placement.Tally{}
	for _, n := range nodes {
		if effort.spent() {
			return unexplained
		}
		effort.add(effortOn(n, sl.want.version, members))
		if n.state != unlisted {
			tally[cmp.Or(sl.whyNot(n, needs, members), lookingForRoom)]++
		}
	}
	if tally[lookingForRoom] > 0 {
		return lookingForRoom
	}
	if len(members) > 1 {
		return fmt.Sprintf("%d services share volumes and need %v on one agent: %v", len(members), needs, tally)
	}
	return tally.String() + k.largestNote(needs)
}

// largestNote names the largest agent if no agent is large enough for a task, and is empty otherwise.
func (k *cluster) largestNote(needs resources.Quantities) string {
	for _, short := range needs.Minus(k.largest) {
		for _, n := range k.sorted() {
			if most := k.largest.Get(short.Name); most > 0 && n.registered() && n.total.Get(short.Name) == most {
				return fmt.Sprintf("; the largest is %s with %s", n.Host, amountText(short.Name, most))
			}
		}
	}
	return ""
}

// whyNot returns why an agent does not take the task that the slot wants, or "" if it may soon.
func (sl *slot) whyNot(n *node, needs resources.Quantities, members []*service) string {
	c := sl.service.core
	if n.verdict != present && n.state != away {
		return "does not answer"
	}
	if n.state != active {
		return string(n.state)
	}
	if why := cmp.Or(sl.obstacle(sl.want, n), unmetInGroup(members, n)); why != "" {
		return why
	}
	if needs.Get(revocableCPUs) > 0 && n.total.Get(revocableCPUs)+n.total.Get(revocableMem) == 0 {
		return "lends nothing: no reservation is idle, or it runs without --resource_estimator=slack"
	}
	if short := needs.Minus(n.total); len(short) > 0 {
		return "too small for " + amountText(short[0].Name, needs.Get(short[0].Name))
	}
	for _, q := range needs {
		if limit, ok := c.cluster.quota.Limit[q.Name]; ok && c.cluster.quota.Consumed[q.Name]+q.Amount > limit {
			return "the team's quota of " + amountText(q.Name, limit) + " is used up"
		}
	}
	offered := !n.offeredAt.Before(sl.since)
	short := needs.Minus(n.total.Minus(n.used))
	if offered && len(short) == 0 {
		short = needs.Minus(n.free)
	}
	switch {
	case len(short) > 0:
		return "too little free " + short[0].Name
	case c.now.Sub(sl.since) >= unplacedTime && c.now.Sub(n.offeredAt) >= unplacedTime:
		return "full, reserved for others, or over quota"
	}
	return ""
}

// amountText returns a text such as "2 cpus" or "64GiB mem".
func amountText(name string, amount resources.Scalar) string {
	if name == "mem" || name == "disk" {
		return readable.MiB(float64(amount)/1000) + " " + name
	}
	return fmt.Sprintf("%v %s", amount, name)
}

// failing reports whether the slot's last task has ended, and the slot waits out its back-off or has given up.
func (sl *slot) failing(now time.Time) bool {
	return sl.Last != nil && (sl.Done == api.GaveUp || sl.Done == "" && sl.NotBefore.After(now))
}
