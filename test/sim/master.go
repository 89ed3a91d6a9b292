package sim

import (
	"fmt"
	"slices"
	"time"

	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	operator "mezzo/api/mesos/v1/master"
	"mezzo/api/wire/link"
	wall "mezzo/internal/clock"
	"mezzo/internal/sorted"
	"mezzo/master"
	"mezzo/master/core"
	"mezzo/master/heartbeat"
	"mezzo/master/history"
	"mezzo/master/httpapi"
	"mezzo/master/registry"
	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/messages"
)

// term is one period in which a master leads. It stands in for packages master/loop and master/gate.
type term struct {
	*process            // a part of the master's process
	w        *world     // the world that it is in
	host     *machine   // its master's
	chance   random     // for the seeds of its cores
	core     *core.Core // makes the master's decisions
	tenant   *tenant    // that of mainTeam
	tenants  []*tenant  // those of all teams
	rival    *rival     // nil unless it has subscribed
	reuser   *reuser    // nil unless the reuser has subscribed
	watch    wall.Watch // of its host's clock
	wake     alarm      // when the core wants the next Tick
	paused   bool       // it has begun in the pause after a restore

	chain    history.Chain // as it has stored it
	lastMark *link.Mark    // the last one that it has signed

	stores, saved int      // how many Store effects there were, and how many are committed
	held          []output // the outputs that wait for a commit or for the lease, in order

	streams  map[core.ConnID]*stream // the streams that it has admitted
	lastConn core.ConnID             // the number of the newest stream
}

// output is something that a leader may do only when the state that it depends on is saved.
type output struct {
	stores  int // term.stores at its time
	since   time.Time
	perform func()
}

// stream is the master's side of the connection of an agent.
type stream struct {
	*socket
	attempt   *attempt // the agent's side
	term      *term    // nil until a leader has admitted it
	conn      core.ConnID
	greeted   bool   // the Hello has arrived
	agentID   string // empty before the Welcome
	heartbeat alarm
}

func startTerm(m *machine, number int) *term {
	w := m.w
	t := &term{
		process: m.master.part(), w: w, host: m, chance: newRandom(w.story.Seed, fmt.Sprint("term ", number)),
		streams: map[core.ConnID]*stream{}, paused: w.log.paused(), chain: w.log.beginChain(number),
	}
	t.lastMark = t.chain.Mark(proofKey, w.log.position)
	w.terms = append(slices.DeleteFunc(w.terms, func(old *term) bool { return old.dead }), t)
	w.logf("%s leads", m.name)
	stored := registry.NewState()
	for _, name := range sorted.Keys(w.log.registry) {
		w.must(stored.Add(registry.Change{Name: name, Value: w.log.registry[name]}))
	}
	settings := master.Default()
	if change := w.options.Master; change != nil {
		change(&settings)
	}
	info := &v1.MasterInfo{Id: new(fmt.Sprint("term", number)), Ip: new(uint32(0)), Port: new(uint32(master.DefaultPort)), Hostname: &m.name}
	cfg := settings.Core(info, t.chance.Uint64())
	cfg.ProofKey = proofKey
	t.watchClock()
	cfg.Clock = t.watch
	var err error
	t.core, err = core.New(m.now(), cfg, stored)
	w.must(err)
	t.wake = alarm{owner: t.process, ring: func() { t.step(core.Tick{Backlog: t.backlog()}, nil) }}
	t.wake.set(w.now)
	kept := core.KeepPorts{}
	for team, id := range w.log.frameworks {
		kept[ids.FrameworkID(id)] = messages.Ports(state.StoredPorts(w.log.services[team]))
	}
	t.after(0, func() { t.step(kept, nil) }) // Only then does the log know its leader.
	t.tenant = t.tenantOf(mainTeam)
	for _, team := range sorted.Keys(w.log.services) {
		t.tenantOf(team)
	}
	startNotifier(t)
	t.subscribeRival()
	t.subscribeReuser()
	w.notice("election", m)
	return t
}

// end closes the streams of a leader that has learned that its term is over.
func (t *term) end() {
	t.w.logf("%s stops leading", t.host.name)
	t.dead = true
	for _, conn := range sorted.Keys(t.streams) {
		t.streams[conn].close()
	}
}

// step applies an event. reply, which may be nil, gets the error of the core's Reply.
func (t *term) step(ev core.Event, reply func(error)) {
	if call, ok := ev.(core.SchedulerCall); ok {
		t.w.gangs.accepted(call.Call.GetAccept())
	}
	var kills []*link.KillTask
	for _, e := range t.core.Step(t.host.now(), ev) {
		switch e := e.(type) {
		case core.Store:
			t.store(e.Changes)
		case core.Trace:
			t.w.logLine("master", t.host, e.Line)
		default:
			if send, ok := e.(core.SendAgent); ok && send.Message.GetRunTask() != nil && t.streams[send.Conn] != nil {
				t.w.checks.placed(t, t.streams[send.Conn].peer.host, send.Message.GetRunTask().GetTask())
			} else if ok && send.Message.GetKillTask() != nil {
				kills = append(kills, send.Message.GetKillTask())
			}
			t.pass(func() { t.perform(e, reply) })
		}
	}
	t.w.gangs.checkKills(t, kills)
	t.wake.follow(t.host.trueTime(t.core.NextWake()), true)
}

func (t *term) store(changes []registry.Change) {
	t.stores++
	log := t.w.log
	log.append(t, entry{
		apply: func() {
			for _, c := range changes {
				log.write(log.registry, c.Name, c.Value)
			}
		},
		done: func() {
			t.saved++
			t.release()
		},
	})
}

// pass calls perform once all earlier changes are saved, at a time when the master has its lease.
func (t *term) pass(perform func()) {
	if len(t.held) == 0 && t.saved == t.stores && t.w.log.hasLease(t) {
		perform()
		return
	}
	t.held = append(t.held, output{t.stores, t.w.now, perform})
}

func (t *term) release() {
	for len(t.held) > 0 && t.held[0].stores <= t.saved && t.w.log.hasLease(t) {
		o := t.held[0]
		t.held = t.held[1:]
		o.perform()
	}
}

func (t *term) backlog() time.Duration {
	if len(t.held) == 0 {
		return 0
	}
	return t.w.now.Sub(t.held[0].since)
}

func (t *term) perform(effect core.Effect, reply func(error)) {
	switch e := effect.(type) {
	case core.SendAgent:
		if s := t.streams[e.Conn]; s != nil {
			s.write(e.Message)
		}
	case core.CloseAgent:
		if s := t.streams[e.Conn]; s != nil {
			delete(t.streams, e.Conn)
			s.close()
		}
	case core.SendFramework:
		ev := transfer(t.w, e.Event)
		t.w.gangs.offered(ev.GetOffers().GetOffers())
		if e.Stream == rivalName {
			t.rival.deliver(ev)
		}
		if t.reuser != nil && e.Stream == t.reuser.stream {
			t.reuser.deliver(ev)
		}
		for _, one := range t.tenants {
			one.framework.deliver(e.Stream, ev)
		}
	case core.CloseFramework: // only after a TEARDOWN
	case core.Reply:
		if reply != nil {
			t.after(timerSlack, func() { reply(e.Err) })
		}
	case core.AgentsJudged:
		for _, one := range t.tenants {
			one.hurry()
		}
	case core.Fatal:
		t.w.fail(Broken, "the master gives up: %v", e.Err)
	default:
		t.w.fail(Broken, "the simulation lacks the master's effect %T", e)
	}
}

// agents returns the answer to GET_AGENTS.
func (t *term) agents() *operator.Response_GetAgents { return httpapi.Agents(t.core.Snapshot().Sort()) }

// helloTimeout is how long a leader waits for the Hello of an agent that it has admitted.
const helloTimeout = 10 * time.Second

// admit accepts a connection if this master leads. Otherwise it names the leader, or waits for one until the deadline.
func (s *stream) admit(deadline time.Duration) {
	w := s.host.w
	switch leader := w.log.leaderKnownTo(s.host); {
	case s.closed:
	case leader == s.host:
		t := w.log.leader
		t.lastConn++
		s.term, s.conn = t, t.lastConn
		t.streams[s.conn] = s
		s.send(s.attempt.admitted)
		t.after(helloTimeout, func() {
			if !s.greeted {
				s.close()
			}
		})
	case leader != nil || w.elapsed >= deadline:
		s.send(func() { s.attempt.end(leader) })
		s.close()
	default:
		s.owner.after(100*time.Millisecond, func() { s.admit(deadline) })
	}
}

func (s *stream) greet(hello *link.Hello) {
	if t, from := s.term, s.peer.host; !t.dead {
		if !t.checkMark(hello) {
			s.close()
			return
		}
		s.greeted = true
		t.w.checks.heard(t, from, true /* hello */)
		for _, task := range hello.GetTasks() {
			t.w.checks.learned(t, task.GetTaskId(), task.GetState())
		}
		t.step(core.AgentHello{Conn: s.conn, IP: from.ip, Machine: "machine-" + from.name, Hello: hello}, nil)
		t.w.notice("hello", from)
	}
}

// read handles a message that follows the Hello.
func (s *stream) read(m *link.FromAgent) {
	if t := s.term; !t.dead {
		t.w.checks.heard(t, s.peer.host, false /* hello */)
		if u := m.GetStatusUpdate(); u != nil {
			t.w.checks.updated(t, u)
		}
		t.step(core.AgentMessage{Conn: s.conn, Message: m}, nil)
	}
}

func (s *stream) disconnected() {
	if t := s.term; t != nil && !t.dead {
		delete(t.streams, s.conn)
		t.step(core.AgentDisconnected{Conn: s.conn}, nil)
	}
}

// write sends a message. From the Welcome on, heartbeats fill the pauses.
func (s *stream) write(m *link.FromMaster) {
	w := s.host.w
	m = transfer(w, m)
	mark := s.term.mark()
	s.send(func() {
		s.attempt.agent.progress.Marked(mark)
		s.attempt.receive(m)
	})
	interval := heartbeat.Interval(len(w.machines))
	if welcome := m.GetWelcome(); welcome != nil {
		s.agentID = welcome.GetAgentId().GetValue()
		s.heartbeat = alarm{owner: s.term.process, ring: func() {
			if !s.closed {
				s.send(s.attempt.hear)
				s.heartbeat.setAfter(interval)
			}
		}}
	}
	if s.agentID != "" {
		s.heartbeat.setAfter(interval)
	}
	if m.GetRunTask() != nil {
		w.notice("launch", s.peer.host)
	}
}
