package soak

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/client/mesoshttp"
	"mezzo/images/imagetest/apps"
	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
	"mezzo/test/harness/workloads"
)

// patience limits each wait of the month. It only ends a run that is stuck, so it is far longer than anything should take.
const patience = 5 * testenv.Timeout

// The services, each with the user who needs nothing else.
const (
	web  = "shop/web"
	db   = "shop/db"
	etcd = "store/etcd"
)

var probes = map[string]user{web: pages, db: queries, etcd: keys}

// month is the first part of a run. Only the test's goroutine uses it. Each of its waits also begins and ends the faults that are due, so
// an action is plain code that faults interrupt.
type month struct {
	*netns.Cluster
	t        *testing.T
	gate     *workloads.Gate
	chat     *workloads.Chat
	internet *internet
	// The members of the teams: shop has web and PostgreSQL, infra has etcd and arrays, and lab has Spark and gangs.
	shop, infra, lab netns.Shell
	admin            netns.Shell // the operator
	users            *users

	releases     []release // the good ones of the shop; the last one should run
	released     time.Time // since when only its version may answer
	replicas     int       // that web should have
	etcdVersion  int       // counts the releases of etcd
	hasSpark     bool      // its image is uploaded
	sparkResults int       // counts the runs of Spark that have succeeded
	hooked       time.Time // when the teams added their webhooks

	now     *round   // the current round
	rounds  int      // how many have begun
	history []string // what people have done, and what has happened to them
	outages []outage // all that the docs allow
	faulty  []span   // the rounds in which an agent may have been silent
	rewinds []rewind // of the database
}

// round is a step while it happens.
type round struct {
	step
	began   time.Time
	clock   time.Time     // the faults' times count from here; zero while the action holds them back
	term    string        // of the leader at its beginning
	machine *netns.Host   // that the action takes away; nil if it takes none
	db      *netns.Host   // had the database at the beginning
	faults  []*liveFault  // those of the step
	jobs    []*runningJob // that were submitted in it
}

// liveFault is a fault of the current round.
type liveFault struct {
	timedFault
	victim *netns.Host
	began  time.Time
	repair func() // nil before its beginning
	ended  bool
}

// has reports whether the round has a fault with one of the effects.
func (r *round) has(effects ...effect) bool {
	return slices.ContainsFunc(r.faults, func(f *liveFault) bool { return slices.Contains(effects, f.effect) })
}

// live runs the month until a time, and until each kind has happened. If the cluster runs the last release, it is upgraded first.
func live(t *testing.T, c *netns.Cluster, outside *internet, newer string, p *planner, until time.Time) {
	m := &month{Cluster: c, t: t, gate: workloads.StartGate(t, c.Network, "../../compat/programs/testdata"), chat: workloads.StartChat(c.Network)}
	m.internet = outside
	defer m.explainFailure()
	m.play(p.with(action{name: "move in", run: (*month).moveIn}, 0))
	defer m.users.leave()
	m.play(p.with(action{name: "add webhooks", run: (*month).addWebhooks, still: true}, 0))
	m.play(p.with(snapshot, 0))
	m.play(p.with(action{name: "add HTTPS", run: (*month).addHTTPS}, 0))
	if m.Binary != newer {
		m.upgrade(newer, p)
	}
	for !p.finished() || time.Now().Before(until) {
		m.play(p.next())
	}
	if m.hasSpark && m.sparkResults == 0 { // faults have ended all its runs
		m.play(p.with(spark, 0))
	}
	m.users.leave()
	m.judge()
	m.summarize()
	m.moveOut()
}

// upgrade replaces the program on one machine after the other. The teams go on in between.
func (m *month) upgrade(newer string, p *planner) {
	meanwhile := []action{goodRelease, scale, snapshot, etcdRelease}
	p.random.Shuffle(len(meanwhile), func(i, j int) { meanwhile[i], meanwhile[j] = meanwhile[j], meanwhile[i] })
	for turn, i := range p.random.Perm(len(m.Agents)) {
		if turn > 0 {
			m.play(p.with(meanwhile[turn], p.random.IntN(2)))
		}
		m.play(p.with(upgradeOf(m.Agents[i], newer), p.random.IntN(2)))
	}
	m.Binary = newer
}

// play runs one round: it submits batch work, lets the action and the faults happen, waits until all is well again, and judges.
func (m *month) play(s step) {
	m.rounds++
	r := m.cast(s)
	m.now = r
	if m.users != nil {
		m.submitBatch()
	}
	r.clock = time.Now()
	firstOutage, releases := len(m.outages), len(m.releases)
	m.allowForFaults()
	s.action.run(m)
	done := time.Now()
	m.await("the faults have ended", func() error {
		if i := slices.IndexFunc(r.faults, func(f *liveFault) bool { return !f.ended }); i >= 0 {
			return cmp.Or(m.withstood(r.faults[i]), errors.New(r.faults[i].name+" goes on"))
		}
		return nil
	})
	m.settle()
	if len(m.releases) > releases {
		m.released = done
		if len(r.faults) > 0 {
			m.awaitVersion()
		}
	}
	for i := firstOutage; i < len(m.outages); i++ {
		m.outages[i].ended = time.Now()
	}
	if len(r.faults) > 0 || r.machine != nil {
		m.faulty = append(m.faulty, span{r.began, time.Now()})
	}
	m.collectJobs()
	m.judge()
}

// cast chooses the machines for a step. The action and each fault get one of their own. Those with the leader and the database are the
// likeliest.
func (m *month) cast(s step) *round {
	r := &round{step: s, began: time.Now(), term: term(m.Cluster)}
	leader, free := m.Leader(), slices.Clone(m.Agents)
	if m.users != nil {
		r.db = m.hostOf(db, -1)
	}
	choose := func(random *rand.Rand, favourite *netns.Host) *netns.Host {
		h := free[random.IntN(len(free))]
		if random.IntN(2) == 0 && slices.Contains(free, favourite) {
			h = favourite
		}
		free = netns.Without(free, h)
		return h
	}
	if s.action.machine != nil {
		r.machine = s.action.machine(r)
		if r.machine == nil {
			r.machine = choose(s.random, r.db)
		}
		free = netns.Without(free, r.machine)
	}
	for _, f := range s.faults {
		favourite := r.db
		if f.effect == noMaster || s.random.IntN(3) == 0 {
			favourite = leader
		}
		r.faults = append(r.faults, &liveFault{timedFault: f, victim: choose(s.random, favourite)})
	}
	m.note("ROUND %d: %v. %s leads, and %v has the database", m.rounds, s, leader, r.db)
	return r
}

// hostOf returns the machine of a ready replica: that with a number, or any if that is negative.
func (m *month) hostOf(service string, slot int) (h *netns.Host) {
	m.await(service+" has a ready replica", func() error {
		for _, task := range m.users.service(service).Tasks {
			i := slices.IndexFunc(m.Agents, func(h *netns.Host) bool { return h.Name == task.Host })
			if task.Ready && i >= 0 && (slot < 0 || task.Slot == slot) {
				h = m.Agents[i]
				return nil
			}
		}
		return errors.New("it has none")
	})
	return h
}

// allow lets the requests of some users fail, from now until the cluster has recovered from this round. via limits that to one machine.
func (m *month) allow(via string, who ...user) {
	m.outages = append(m.outages, outage{span{began: time.Now()}, who, via})
}

// allowForFaults allows the outages that the round's faults may cause; see effect.
func (m *month) allowForFaults() {
	r := m.now
	tasksChange := !r.action.still || len(r.faults) > 1
	if r.has(noPath, noMachine) || r.has(noAgent) && tasksChange || r.action.powersOff && len(r.faults) > 0 {
		m.allow("", allUsers...)
	}
}

// tick begins and ends the faults that are due.
func (m *month) tick() {
	if m.now == nil || m.now.clock.IsZero() {
		return
	}
	for _, f := range m.now.faults {
		switch {
		case f.repair == nil && time.Since(m.now.clock) >= f.after:
			m.note("%s hits %s", f.name, f.victim)
			f.repair = f.begin(m.Cluster, f.victim)
			f.began = time.Now()
		case f.repair != nil && !f.ended && time.Since(f.began) >= f.lasts && m.withstood(f) == nil:
			m.note("%s on %s ends", f.name, f.victim)
			f.repair()
			f.ended = true
		}
	}
}

// withstood returns an error while the other machines don't make up for a lost one. The fault lasts until they do.
func (m *month) withstood(f *liveFault) error {
	r := m.now
	if f.effect != noMachine || len(r.faults) > 1 || r.machine != nil || f.repair == nil {
		return nil
	}
	return m.servedWithout(f.victim, f.began, r.action.still)
}

// servedWithout returns an error unless the other machines serve pages since one was lost. If nothing else goes on, they must also take
// keys, and either take orders or report the database's outage.
func (m *month) servedWithout(lost *netns.Host, since time.Time, still bool) error {
	rest := netns.Without(m.Agents, lost)
	if !still {
		return m.users.served(since, rest, pages)
	}
	if lost != m.now.db {
		return m.users.served(since, rest, allUsers...)
	}
	state, told := m.users.service(db).State, m.notices(db)
	if state != down {
		return fmt.Errorf("the database's machine is lost, and its state is %s", state)
	}
	if len(told) == 0 || !told[len(told)-1].down {
		return errors.New("no message has told of the database's outage")
	}
	return m.users.served(since, rest, pages, keys)
}

// await waits until ok returns no error, and lets the faults happen meanwhile.
func (m *month) await(what string, ok func() error) {
	m.t.Helper()
	began := time.Now()
	for logged := began; ; <-time.After(200 * time.Millisecond) {
		m.tick()
		err := ok()
		switch {
		case err == nil:
			return
		case time.Since(began) > patience:
			m.t.Fatalf("waited for %v until %s: %v", patience, what, err)
		case time.Since(logged) > time.Minute:
			m.Logf("still waiting until %s: %v", what, err)
			logged = time.Now()
		}
	}
}

// idle lets some time pass. No verdict depends on it.
func (m *month) idle(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); <-time.After(200 * time.Millisecond) {
		m.tick()
	}
}

// finish waits for the end of a command, and returns an error with its output unless it has succeeded.
func (m *month) finish(what string, p *netns.Process) error {
	m.t.Helper()
	m.await(what+" ends", func() error {
		if p.Ended() {
			return nil
		}
		return errors.New(tail(p.Output(), 3))
	})
	if code := p.Wait(); code != 0 {
		return fmt.Errorf("%s has exited with %d:\n%s", what, code, tail(p.Output(), 15))
	}
	return nil
}

// try runs `mezzo args…` as somebody, and returns its stdout.
func (m *month) try(who netns.Shell, args ...string) (string, error) {
	m.t.Helper()
	p := who.SpawnMezzo(args...)
	err := m.finish("`mezzo "+strings.Join(args, " ")+"`", p)
	return p.Stdout.String(), err
}

// do is like try for a command that must succeed. If something has disturbed the round, the user repeats it until it does.
func (m *month) do(who netns.Shell, args ...string) (stdout string) {
	m.t.Helper()
	m.note("%s$ mezzo %s", who.Name, strings.Join(args, " "))
	m.insist("`mezzo "+args[0]+"` succeeds", func() (err error) {
		stdout, err = m.try(who, args...)
		if err != nil && !m.disturbed() {
			m.t.Fatalf("without a fault, %v", err)
		}
		return err
	})
	return stdout
}

// insist is like await for costly attempts. It logs their errors.
func (m *month) insist(what string, attempt func() error) {
	m.t.Helper()
	var last string
	m.await(what, func() error {
		err := attempt()
		if err != nil {
			if err.Error() != last {
				m.note("waiting until %s: %v", what, err)
			}
			last = err.Error()
			m.idle(3 * time.Second)
		}
		return err
	})
}

// disturbed reports whether the round has faults, has turned a machine off, or has lost its leader, as on an overloaded machine.
func (m *month) disturbed() bool {
	return len(m.now.faults) > 0 || m.now.action.powersOff || term(m.Cluster) != m.now.term
}

// settle waits until the cluster has recovered by itself, and checks the data.
func (m *month) settle() {
	since := time.Now()
	m.insist("all masters vote, and all agents are active", func() error {
		status, err := m.try(m.admin, "admin", "replog", "status")
		if err == nil && !netns.ThreeVoters(status) {
			return errors.New(strings.Join(strings.Fields(status), " "))
		}
		if err == nil && !m.Active(m.Agents...) {
			return errors.New("an agent is not active")
		}
		return err
	})
	m.await("the databases answer", func() error { return m.users.served(since, m.Agents, queries, keys) })
	m.audit()
	m.await("all services are healthy, and all users are served", func() error {
		for name, want := range map[string]int{web: m.replicas, db: 1, etcd: 3} {
			s := m.users.service(name)
			if len(m.users.glancesAt(name, since)) < 2 || s.State != healthy || s.Ready != want {
				return fmt.Errorf("%s is %s, with %d of %d replicas: %s", name, s.State, s.Ready, want, s.Message)
			}
		}
		return m.users.served(since, m.Agents, allUsers...)
	})
}

// awaitVersion waits until only the current version answers. An update goes on without a lost agent, whose old replica runs until the
// agent has returned.
func (m *month) awaitVersion() {
	m.released = time.Now()
	m.await("only the current version answers", func() error {
		if err := judgeVersion(m.users.seen(), m.released, m.release().version); err != nil {
			m.released = time.Now()
			return err
		}
		return m.users.served(m.released, m.Agents, pages)
	})
}

// judge runs the judges that need no further look at the cluster, and waits for the messages that are due.
func (m *month) judge() {
	requests := m.users.seen()
	m.must(judgeRequests(requests, m.outages))
	m.must(judgeVersion(requests, m.released, m.release().version))
	for name, u := range probes {
		m.must(judgeStatus(m.users.glancesAt(name, time.Time{}), requests, u, m.faulty))
		if !m.hooked.IsZero() { // it is zero in the first round
			glances := m.users.glancesAt(name, m.hooked)
			m.await("the chat knows about "+name, func() error { return judgeNotices(glances, m.notices(name)) })
		}
	}
}

// notices returns what the chat has been told about the outages of a service.
func (m *month) notices(service string) (all []notice) {
	for _, message := range m.chat.Messages() {
		for line := range strings.Lines(message.Text) {
			if isDown := strings.Contains(line, service+" is down"); isDown || strings.Contains(line, service+" is up again") {
				all = append(all, notice{message.Arrived, isDown})
			}
		}
	}
	return all
}

func (m *month) must(err error) {
	m.t.Helper()
	check(m.t, err)
}

// note adds a line to the history, and to the log.
func (m *month) note(format string, args ...any) {
	m.Logf(format, args...)
	line, _, _ := strings.Cut(fmt.Sprintf(format, args...), "\n")
	m.history = append(m.history, fmt.Sprintf("%s %.200s", clock(time.Now()), line))
}

// login returns a client with the login of a member.
func (m *month) login(who netns.Shell) *http.Client {
	return mesoshttp.NewHTTP(m.TLS, &v1.Credential{Principal: &who.Name, Secret: &who.Secret})
}

// upload gives a team an image.
func (m *month) upload(who netns.Shell, archive, name string) {
	m.do(who.With("TMPDIR="+m.Dir), "image", "push", strings.TrimPrefix(archive, "file://"), name+":1")
}

// moveIn creates the teams, and their applications.
func (m *month) moveIn() {
	m.admin = m.Client.Shell()
	m.admin.Name = "admin"
	m.shop, m.infra, m.lab = m.AddTeam(m.Client, "shop"), m.AddTeam(m.Client, "infra"), m.AddTeam(m.Client, "lab")
	m.upload(m.shop, workloads.GoImage(m.t, m.Network, "./testdata/web"), "web")
	m.upload(m.shop, apps.Image(m.t, apps.Postgres), "postgres")
	m.upload(m.infra, workloads.EtcdImage(m.t, m.Network), "etcd")
	m.upload(m.infra, m.Busybox(), "busybox")
	m.upload(m.lab, m.Busybox(), "busybox")
	m.releaseEtcd()
	m.do(m.shop, m.upShop(release{version: "v1", volume: "shop_data"})...)
	m.releases = []release{{number: 1, version: "v1", volume: "shop_data"}}
	m.replicas = 3
	m.insist("the table exists", func() error {
		_, err := m.sql("create table if not exists orders (id text primary key)")
		return err
	})
	m.users = startUsers(m.t.Context(), m.Agents, m.login(m.shop), m.login(m.infra))
}

// addWebhooks lets each team tell the chat about its outages.
func (m *month) addWebhooks() {
	for _, member := range []netns.Shell{m.shop, m.infra, m.lab} {
		m.do(member, "team", "webhooks", "add", m.chat.Address)
	}
	m.hooked = time.Now()
}

// moveOut removes the applications, whose data would grow like a leak.
func (m *month) moveOut() {
	m.now = &round{term: term(m.Cluster)}
	m.do(m.shop, "down", "shop")
	m.do(m.shop, "volumes", "protect", "--off", m.release().volume)
	m.do(m.infra, "down", "store")
}

// summarize prints how much the judges have seen.
func (m *month) summarize() {
	requests := m.users.seen()
	for _, u := range allUsers {
		var all, failed int
		for _, r := range requests {
			if r.user == u {
				all++
				failed += min(len(r.failure), 1)
			}
		}
		m.Logf("MONTH %d requests for a %s, of which %d failed in allowed outages", all, u, failed)
	}
	m.Logf("MONTH seed %d has passed: %d rounds, %d restores and recoveries, %d results of Spark, %d messages about the database",
		*seed, m.rounds, len(m.rewinds), m.sparkResults, len(m.notices(db)))
}

// explainFailure prints the seed, the history, and what users have seen, if the test has failed.
func (m *month) explainFailure() {
	if !m.t.Failed() {
		return
	}
	var failed []string
	if m.users != nil {
		for _, r := range m.users.seen() {
			if r.failure != "" && !r.ended.Before(m.now.began) {
				failed = append(failed, r.String())
			}
		}
	}
	if len(failed) > 40 {
		failed = slices.Concat(failed[:20], []string{"…"}, failed[len(failed)-20:])
	}
	m.Logf("SEED %d has failed. The history:\n%s", *seed, strings.Join(m.history, "\n"))
	m.Logf("The requests that have failed in the last round:\n%s", strings.Join(failed, "\n"))
	for _, who := range []netns.Shell{m.shop, m.infra, m.lab} {
		if who.Host != nil {
			seen, _ := who.Run(fmt.Sprintf("for c in services volumes 'queue history' 'services events'; do '%s' $c | tail -n 40; done 2>&1", m.Binary))
			m.Logf("What %s sees:\n%s", who.Name, seen)
		}
	}
}

// tail returns the last lines of a text.
func tail(text string, lines int) string {
	all := strings.Split(strings.TrimSpace(text), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}
