package sim

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"time"

	v1 "mezzo/api/mesos/v1"
	operator "mezzo/api/mesos/v1/master"
	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/core"
	"mezzo/orchestrator/core/event"
	"mezzo/orchestrator/core/state"
)

const (
	// mainTeam owns all services of a story, and project is the name of their project. Other teams have only jobs and gangs.
	mainTeam, project = "sim", "app"
	// observeInterval is the time between two GET_AGENTS of the orchestrator.
	observeInterval = 2 * time.Second
)

// tenant runs a team's core of the services in one term. It stands in for the loop and the observer of package orchestrator.
type tenant struct {
	*term
	team      string     // also its role
	core      *core.Core // makes all decisions
	framework framework  // its subscription
	asker     asker      // follows its steps on volumes
	wake      alarm      // when the core wants the next Flush

	inbox    []func()         // what has arrived while the loop was busy
	busy     bool             // the loop waits for a commit, or for the answer to a call
	dirty    bool             // the core has changed since the last Flush
	unacked  []*v1.TaskStatus // the updates that it has handled since then
	answers  []func()         // tell users that their requests are saved
	observer alarm
	resumes  bool      // the operator has ended the pause after a restore
	informed bool      // the core has got the agents
	seen     []byte    // as it last got them
	seenAt   time.Time // when the master made that list

	revisions map[string]uint64 // of the inventories that the core has, by the ID of the agent

	shown []api.Project // the status that users see; nil until it is needed, and after each Flush
}

// tenantOf returns the tenant of a team, and starts it if necessary.
func (t *term) tenantOf(team string) *tenant {
	if i := slices.IndexFunc(t.tenants, func(one *tenant) bool { return one.team == team }); i >= 0 {
		return t.tenants[i]
	}
	started := startTenant(t, team)
	t.tenants = append(t.tenants, started)
	return started
}

func startTenant(leader *term, team string) *tenant {
	w := leader.w
	if w.log.services[team] == nil {
		w.log.services[team] = map[string][]byte{}
	}
	t := &tenant{term: leader, team: team, dirty: true, revisions: map[string]uint64{}}
	t.framework = framework{tenant: t, id: w.log.frameworks[team]}
	t.asker = asker{tenant: t, wanted: map[string]*machine{}}
	var err error
	cfg := state.Config{Seed: leader.chance.Uint64(), LastRestore: w.backups.resumed, Clock: leader.watch}
	if leader.paused {
		cfg.Restored = w.backups.restored
		t.every(time.Second, func() { t.post(t.adopt) })
	}
	t.core, err = core.New(cfg, maps.Clone(w.log.services[team]))
	w.must(err)
	w.user.checkSaved(team, t.core)
	t.wake = alarm{owner: t.process, ring: func() { t.post(func() { t.dirty = true }) }}
	t.observer = alarm{owner: t.process, ring: t.observe}
	t.observer.setAfter(time.Millisecond)
	t.every(followUpInterval, t.framework.followUp)
	return t
}

// listAgents returns the answer to GET_AGENTS, without what changes all the time.
func (t *tenant) listAgents() *operator.Response_GetAgents {
	agents := t.agents()
	for _, a := range agents.GetAgents() {
		a.AllocatedResources, a.OfferedResources = nil, nil
	}
	if change := t.w.options.Agents; change != nil {
		change(agents)
	}
	return agents
}

// observe asks for the list of agents, and repeats that.
func (t *tenant) observe() {
	agents, asked := t.listAgents(), t.w.now
	t.pass(func() {
		if t.observer.due.IsZero() {
			t.observer.setAfter(observeInterval)
		}
		t.post(func() { t.inform(agents, asked, !t.informed) })
	})
}

// inform gives the core a list of agents, if that is new, and their inventories. wait is as for fetchInventories.
func (t *tenant) inform(agents *operator.Response_GetAgents, asked time.Time, wait bool) {
	if asked.Before(t.seenAt) {
		return
	}
	t.seenAt = asked
	if answer := t.w.encode(agents); !t.informed || !bytes.Equal(answer, t.seen) {
		t.informed, t.seen = true, answer
		t.handle(event.Agents{Agents: transfer(t.w, agents)})
	}
	if len(agents.GetSuspectAgents())+len(agents.GetUnreachableAgents()) > 0 {
		t.handle(event.StillSilent{Asked: t.host.now().Add(asked.Sub(t.w.now) + t.w.options.ClockError)})
	}
	t.fetchInventories(agents, wait)
	t.fetchListings()
}

// status returns the status of the services. It asks the core once after each Flush, because which tasks are ready
// does not change in between.
func (t *tenant) status() []api.Project {
	if t.shown == nil {
		t.shown = t.core.Projects(t.host.now(), "", "")
	}
	return t.shown
}

// hurry makes the observer look again soon.
func (t *tenant) hurry() { t.observer.setAfter(time.Millisecond) }

// post makes the loop call apply.
func (t *tenant) post(apply func()) {
	t.inbox = append(t.inbox, apply)
	if !t.busy {
		t.busy = true
		t.after(timerSlack, t.work)
	}
}

func (t *tenant) handle(e event.Event) {
	t.core.Handle(t.host.now(), e)
	t.dirty = true
}

// work is one turn of the loop. Each branch that waits for something calls work again.
func (t *tenant) work() {
	if !t.dirty {
		for _, answer := range t.answers {
			answer()
		}
		t.answers = nil
		if t.followCore() {
			return
		}
		inbox := t.inbox
		t.inbox = nil
		for _, apply := range inbox {
			apply()
		}
	}
	if t.dirty {
		t.flush()
		return
	}
	t.busy = false
}

// followCore subscribes if the core has work, and removes the framework if it has none. It reports whether the loop must wait.
func (t *tenant) followCore() bool {
	f := &t.framework
	switch empty := t.core.Empty() && (!t.paused || f.id == ""); {
	case empty && f.id != "":
		f.tearDown(func() {
			t.handle(event.Disconnected{})
			t.work()
		})
		return true
	case !empty && f.stream == "" && t.informed:
		f.subscribe()
	}
	return false
}

// flush saves what has changed, and then performs the core's effects.
func (t *tenant) flush() {
	w, f := t.w, &t.framework
	t.dirty, t.shown = false, nil
	effects := t.core.Flush(t.host.now())
	if slices.ContainsFunc(effects.Events, func(e api.Event) bool { return e.Kind == api.RolloutEvent && e.Project == project }) {
		w.user.noteReturn(t.core)
	}
	if f.id == "" && !t.core.Empty() {
		f.id = fmt.Sprintf("%s%08x", api.FrameworkPrefix, t.chance.Uint32())
	}
	id := f.id
	unacked, later := t.core.HoldBack(t.unacked)
	t.unacked = later
	perform := func() {
		t.wake.set(t.host.trueTime(effects.Wake))
		for _, e := range effects.Events {
			w.logf("services: %s %s %s", e.Service, e.Task, e.Message)
			w.user.draining.checkTurn(t, e)
		}
		t.asker.perform(&effects)
		f.perform(&effects, unacked, t.work)
	}
	if len(effects.Save) == 0 && id == w.log.frameworks[t.team] {
		perform()
		return
	}
	w.log.append(t.term, entry{done: perform, apply: func() {
		w.log.frameworks[t.team] = id
		for _, r := range effects.Save {
			w.log.write(w.log.services[t.team], r.Key, r.Value)
		}
	}})
}
