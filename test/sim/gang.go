package sim

import (
	"fmt"
	"slices"
	"time"

	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	api "mezzo/api/mezzo/services"
	"mezzo/api/wire/link"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core"
	"mezzo/orchestrator/core/effect"
	"mezzo/orchestrator/taskinfo"
)

// A rank works only while all ranks of its attempt run. Otherwise it hangs until it is killed, as one of MPI does. So a
// deadlock, and a rank that the cluster forgets, both leave the cluster restless.

const (
	// labelRanks has the size of a task's gang.
	labelRanks = "ranks"
	// maxGangs limits the gangs of a story, so that all can run one after the other before the cluster must be at rest.
	// A contest gives its gangs more time, so it may have twice as many.
	maxGangs = 3
	// maxGap is the longest time limit of a task in a gap.
	maxGap = 5 * time.Minute
	// lingerTime is how long a rank may run after the leader has learned that its gang is broken. It covers the grace period.
	lingerTime = 25 * time.Second
)

// gangs knows what has really happened to the gangs.
type gangs struct {
	w         *world
	submitted []gang
	attempts  map[string][]*launched // by the value of labels.Gang: the ranks that have started
	whole     map[string]int         // by the ID of the gang: in how many attempts all ranks have started
	excused   bool                   // there has been a drain or a shutdown, so a restart may have cost no retry
	gaps      map[string]bool        // the IDs of the gap offers
	fillers   map[string]bool        // by the ID of a task: whether its last launch has used a gap offer
	gathers   map[string]bool        // whether the master has last said of a job, also of a single task, that it gathers room
}

// gang is a gang as a step describes it.
type gang struct {
	id, team string
	ranks    int
	cpus     resources.Scalar // of each rank
}

func (g gang) needs() resources.Scalar { return resources.Scalar(g.ranks) * g.cpus }

func newGangs(w *world) *gangs {
	g := &gangs{w: w, attempts: map[string][]*launched{}, whole: map[string]int{}, gaps: map[string]bool{}, fillers: map[string]bool{}}
	g.gathers = map[string]bool{}
	w.outside.every(5*time.Second, g.checkBroken)
	return g
}

// runGang submits a gang. By default two of its ranks fit on a machine, and it has one retry.
func runGang(w *world, a arguments) {
	if n := len(w.gangs.submitted); n >= maxGangs && !w.contest.begun || n >= 2*maxGangs {
		return
	}
	s := parseService(fmt.Sprint("gang", w.user.made+1), slices.Concat([]string{"takes=1s", "retries=1", "cpus=12"}, a.step[2:]), a)
	delete(s.Task.Labels, labelJob)
	s.Task.Labels[labelRanks] = a.word(0)
	submitOneOff(w, s, api.Terms{Gang: a.number(0), Retries: s.Job.Retries})
	w.gangs.submitted = append(w.gangs.submitted, gang{s.Name, w.user.teamOf(s.Name), a.number(0), resources.Scalar(s.Task.Size.CPUMilli)})
}

// checkLaunches checks that one step of the orchestrator launches all ranks of a gang, or none.
func (g *gangs) checkLaunches(e *effect.Effects) {
	missing := map[string]int{}
	for _, a := range e.Accept {
		for _, l := range a.Launches {
			if m := l.Member; m != nil && missing[m.Gang] == 0 {
				missing[m.Gang] = len(m.Peers) - 1
			} else if m != nil {
				missing[m.Gang]--
			}
		}
	}
	for _, attempt := range sorted.Keys(missing) {
		if missing[attempt] > 0 {
			g.w.fail(PartOfGang, "%s is launched without %d of its ranks", attempt, missing[attempt])
		}
	}
}

// started checks a rank that has just started. If it is the last one, the work begins. With an exit code only that rank exits.
func (g *gangs) started(t *launched, takes time.Duration) {
	w, attempt := g.w, t.label(labels.Gang)
	for _, other := range w.running() {
		if o := other.task; o.service == t.service && o.label(labels.Gang) != attempt {
			w.fail(RanTwice, "%s starts, but %s of another attempt still runs on %s", t.id, o.id, other.host.name)
		}
	}
	all := append(g.attempts[attempt], t)
	if g.attempts[attempt] = all; len(all) < t.number(labelRanks) {
		return
	}
	if g.whole[t.service]++; g.whole[t.service] > w.user.allowedStarts(t) && !g.excused {
		w.fail(RanTwice, "%s has started %d times, but allows %d retries", t.service, g.whole[t.service], t.number(labelRetries))
	}
	w.after(takes, func() {
		switch code := t.number(labelExit); {
		case slices.ContainsFunc(all, func(rank *launched) bool { return !rank.container.running }):
		case code != 0:
			t.container.exit(code)
		default:
			for _, rank := range all {
				w.after(w.chance.between(time.Millisecond, 2*time.Second), func() { rank.container.exit(0) })
			}
		}
	})
}

// checkBroken checks that no rank within reach goes on after another one has failed.
func (g *gangs) checkBroken() {
	w, now := g.w, g.w.log.led()
	for _, c := range w.running() {
		if !w.checks.inTouch(c.host, lingerTime) {
			continue
		}
		for _, peer := range g.attempts[c.task.label(labels.Gang)] {
			// Only the terminal update tells the scheduler how a rank has ended. If the agent is cut off before it has sent that
			// update, the rank counts like any other on a silent agent.
			told := peer.finalTo == w.leader() && now-peer.final > lingerTime || w.checks.inTouch(peer.container.host, lingerTime)
			if !peer.succeeded && peer.reportedTo == w.leader() && now-peer.reported > lingerTime && told {
				w.fail(PartOfGang, "%s still runs, although %s failed %v ago", c.task.id, peer.id, (now - peer.reported).Round(time.Second))
			}
		}
	}
}

// checkKills checks the kills of one step of a master. A preemption hits only a filler, and all ranks within reach.
func (g *gangs) checkKills(t *term, kills []*link.KillTask) {
	w := g.w
	var victims []*launched
	for _, k := range kills {
		if task := w.checks.tasks[k.GetTaskId().GetValue()]; task != nil && !task.killed && t == w.leader() {
			w.user.draining.checkKill(task, v1.TaskStatus_Reason(k.GetReason()))
			if task.killed = true; k.Reason != nil && v1.TaskStatus_Reason(k.GetReason()) == v1.TaskStatus_REASON_CONTAINER_PREEMPTED {
				victims = append(victims, task)
			}
		}
	}
	for _, victim := range victims {
		if !g.fillers[victim.id] {
			w.fail(WrongVictim, "%s is preempted, but fills no gap", victim.id)
		}
		for _, peer := range g.attempts[victim.label(labels.Gang)] {
			if peer.container.running && !peer.killed && w.checks.inTouch(peer.container.host, w.options.Bounds.Ready) {
				w.fail(PartOfGang, "%s is preempted without %s", victim.id, peer.id)
			}
		}
	}
}

// offered notes the gap offers among the offers of an event.
func (g *gangs) offered(offers []*v1.Offer) {
	for _, o := range offers {
		if o.Gap != nil {
			g.gaps[o.GetId().GetValue()] = true
		}
	}
}

// accepted notes which tasks of an ACCEPT, which may be nil, are fillers.
func (g *gangs) accepted(call *wire.Call_Accept) {
	inGap := slices.ContainsFunc(call.GetOfferIds(), func(id *v1.OfferID) bool { return g.gaps[id.GetValue()] })
	for _, op := range call.GetOperations() {
		for _, info := range op.GetLaunch().GetTaskInfos() {
			g.fillers[info.GetTaskId().GetValue()] = inGap && !passesHolds(info)
		}
	}
}

// passesHolds reports whether a task is a replica, a pull for one, or a worker.
func passesHolds(info *v1.TaskInfo) bool {
	l := info.GetLabels()
	return labels.IsTrue(l, labels.Endless) || labels.Value(l, taskinfo.LabelPullOnly) != "" || labels.Value(l, labelWorkerOf) != ""
}

// checkFiller checks that a task on a gap offer has a short time limit.
func (g *gangs) checkFiller(t *launched) {
	limit := time.Duration(t.info.GetMaxCompletionTime().GetNanoseconds())
	if g.fillers[t.id] && (limit == 0 || limit > maxGap) {
		g.w.fail(OutOfTurn, "%s fills a gap, but has no short time limit", t.id)
	}
}

// expectSuccess fails the story unless the job, array or gang with an ID has succeeded by now.
func expectSuccess(w *world, a arguments) {
	if t := w.leader(); t != nil {
		if job, known := w.user.oneOff(t, a.word(0)); known && !job.Succeeded() {
			w.fail(Starved, "%s is %s: %s", job.ID, job.State, job.Message)
		}
	}
}

// expectShare fails the story unless the main team's share has this many CPUs now. The team needs a quota.
func expectShare(w *world, a arguments) {
	if t := w.leader(); t != nil {
		for _, q := range t.core.Snapshot().Sort().Quotas {
			if got := q.Consumed.Get("cpus").Float(); q.Role == mainTeam && got != float64(a.number(0)) {
				w.fail(WrongShare, "the team consumes %v CPUs, not %d", got, a.number(0))
			}
		}
	}
}

// killJob kills the job, array or gang with an ID.
func killJob(w *world, id string) {
	w.user.add(&request{team: w.user.teamOf(id), acknowledged: func() {}, apply: func(c *core.Core) error {
		c.OneOffs().Kill(w.nowOf(c), id, nil)
		return nil
	}})
}
