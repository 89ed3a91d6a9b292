package faults

import (
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"mezzo/images/imagetest/apps"
	"mezzo/test/harness/netns"
)

// applicationFaults are the stories of TestApplication. Only the first runs in `make test-all`.
var applicationFaults = []struct {
	name  string
	story func(*shop)
}{
	{"database_reboots", databaseReboots},
	{"follower_machine_loses_power", func(s *shop) { machineLosesPower(s, "a follower's", s.others(s.lead(s.db))[0]) }},
	{"leader_machine_loses_power", func(s *shop) { machineLosesPower(s, "the leader's", s.lead(s.others(s.db)...)) }},
	{"one_way_partition", oneWayPartition},
	{"agent_is_away", agentIsAway},
	{"power_loss_in_update", powerLossInUpdate},
	{"machines_shut_down_in_turn", machinesShutDownInTurn},
}

// TestApplication runs each story on the usual small cluster: three machines, each a master and an agent, closed, with
// default timeouts. It runs a Compose application, and prints what the application's users saw.
func TestApplication(t *testing.T) {
	postgres := apps.Image(t, apps.Postgres)
	faults := applicationFaults
	if !*all {
		faults = faults[:1]
	}
	t.Parallel()
	for _, f := range faults {
		t.Run(f.name, func(t *testing.T) {
			t.Parallel()
			netns.Run(t, func(n *netns.Network) {
				s := startShop(t, n, postgres)
				f.story(s)
				s.audit()
			})
		})
	}
}

// databaseReboots lets the database's machine lose power for ten seconds.
func databaseReboots(s *shop) {
	rest := s.others(s.db)
	s.awaitWaiting("db", rest)
	off := time.Now()
	s.db.PowerOff()
	lasts(10 * time.Second)
	on := s.powerOn(s.db)
	reset := s.awaitWoken("db", off, rest)
	s.awaitServed(on, s.Agents, commits)
	s.awaitServed(off, rest, byPort, byName)
	s.report("the database's machine reboots", off, rest, "it had power at %.1f s; waiting clients were reset at %.1f s",
		on.Sub(off).Seconds(), reset.Seconds())
}

// machinesShutDownInTurn reboots each machine in an orderly way. The others must serve each request for web meanwhile.
func machinesShutDownInTurn(s *shop) {
	for _, h := range s.Agents {
		rest, began := s.others(h), time.Now()
		h.ShutDown()
		s.awaitThreeReplicas(time.Now(), rest)
		on := s.powerOn(h)
		s.awaitServed(on, s.Agents, byPort, byName, commits)
		s.report(h.Name+" reboots", began, rest, "it had power again at %.1f s", on.Sub(began).Seconds())
		for _, e := range slices.Concat(s.seen(byPort, began, rest...), s.seen(byName, began, rest...)) {
			if e.Failed {
				s.t.Errorf("a request by %s on %s has failed while %s rebooted: %s", e.Kind, e.on, h, e.Detail)
			}
		}
	}
}

// machineLosesPower keeps a machine without the database off until the cluster has made up for it, and then turns it on.
func machineLosesPower(s *shop, whose string, dead *netns.Host) {
	rest, replica := s.others(dead), s.replicaOn(dead)
	s.awaitWaiting(replica, rest)
	s.awaitWaiting("db", rest)
	off := time.Now()
	dead.PowerOff()
	gone := time.Now()
	s.awaitServed(off, rest, byPort, byName, commits)
	reset, replaced := s.awaitWoken(replica, off, rest), s.awaitThreeReplicas(off, rest)
	s.awaitJob(gone)
	s.report(whose+" machine loses power", off, rest, "waiting clients were reset at %.1f s; the replica was replaced at %.1f s",
		reset.Seconds(), replaced.Seconds())
	s.keptWaiting("db", off)

	on := s.powerOn(dead)
	s.awaitServed(on, s.Agents, byPort, byName, commits)
	s.awaitJob(on)
	port := s.seen(byPort, on, dead)
	works := port[slices.IndexFunc(port, func(e event) bool { return !e.Failed })].Ended
	s.report(whose+" machine returns", on, rest, "its port worked at %.1f s", works.Sub(on).Seconds())
}

// oneWayPartition drops all packets from one follower's machine to the other's. Both still reach the leader.
func oneWayPartition(s *shop) {
	pair := s.others(s.lead(s.db))
	replicas := []string{s.replicaOn(pair[0]), s.replicaOn(pair[1])}
	s.awaitWaiting(replicas[1], pair[:1])
	cut := time.Now()
	s.Drop(pair[:1], pair[1:])
	s.awaitServed(cut, s.Agents, byPort, byName, commits)
	reset := s.awaitWoken(replicas[1], cut, pair[:1])
	s.Until("the partition is a problem", func() bool { return strings.Contains(s.Mezzo("network", "problems"), pair[1].IP) })
	s.report("a one-way partition of two machines", cut, s.Agents, "waiting clients were reset at %.1f s", reset.Seconds())

	healed := time.Now()
	s.Heal()
	for i, h := range pair {
		s.Until(h.Name+" uses the other's replica again", func() bool {
			return slices.ContainsFunc(s.seen(byName, healed, h), func(e event) bool { return e.Detail == replicas[1-i] })
		})
	}
	back := time.Since(healed)
	s.awaitServed(healed, s.Agents, byPort, byName, commits)
	s.report("the partition heals", healed, s.Agents, "both used each other's replica at %.1f s", back.Seconds())
	s.keptWaiting("db", cut)
}

// agentIsAway freezes the agent on the database's machine, and then stops it. Its tasks keep running.
func agentIsAway(s *shop) {
	s.awaitWaiting("db", s.Agents)
	began := time.Now()
	away := func(event string, leave, comeBack func()) {
		left := time.Now()
		leave()
		lasts(30 * time.Second)
		s.awaitServed(left, s.Agents, byPort, byName, commits)
		took := time.Since(left)
		comeBack()
		s.Until("the agent is back", func() bool { return s.Active(s.db) })
		s.awaitServed(time.Now(), s.Agents, byPort, byName, commits)
		s.report(event, left, s.Agents, "the agent was away for %.0f s", took.Seconds())
	}
	away("the database's agent freezes", s.db.Freeze, s.db.Thaw)
	away("the database's agent is stopped", func() {
		s.db.Daemon.Signal(syscall.SIGTERM)
		s.db.Daemon.Wait()
	}, func() { s.db.Start() })
	s.keptWaiting("db", began)
}

// powerLossInUpdate lets the leader's machine lose power once the first replica of a new version runs.
func powerLossInUpdate(s *shop) {
	dead := s.lead(s.others(s.db)...)
	rest, began := s.others(dead), time.Now()
	isNew := func(e event) bool { return strings.HasPrefix(e.Detail, "v2/") }
	update := s.up("v2")
	s.Until("the update is under way", func() bool { return slices.ContainsFunc(s.seen(serves, began, s.Agents...), isNew) })
	off := time.Now()
	dead.PowerOff()
	s.succeeds(update)
	done := time.Now()
	s.awaitServed(done, rest, byPort, byName, commits)
	s.awaitThreeReplicas(done, rest)
	for _, e := range s.seen(byName, done, rest...) {
		if e.Began.After(done) && !e.Failed && !isNew(e) {
			s.t.Fatalf("the replica %s has answered after the update", e.Detail)
		}
	}
	s.report("the leader's machine loses power in an update", off, rest, "mezzo up succeeded at %.1f s", done.Sub(off).Seconds())
}
