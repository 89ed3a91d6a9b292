package faults

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"mezzo/test/harness/netns"
	"mezzo/test/harness/workloads"
)

// shop is the application of testdata/compose.yaml on three machines, each a master and an agent, with its users.
type shop struct {
	*netns.Cluster
	*users
	t      *testing.T
	images string      // the lines of the .env file that name them
	db     *netns.Host // has the database's volume
}

// databaseServer matches the main process of PostgreSQL.
const databaseServer = "^postgres -c "

// startShop returns once all users are served.
func startShop(t *testing.T, n *netns.Network, postgres string) *shop {
	s := &shop{t: t, images: fmt.Sprintf("POSTGRES=%s\nAPP=%s\n", postgres, "file://"+workloads.GoImage(t, n, "./testdata/app"))}
	s.Cluster = netns.StartCluster(n, netns.Options{Combined: true})
	s.users = startUsers(t, s.Agents)
	t.Cleanup(func() {
		if t.Failed() {
			s.Logf("the users' last errors:\n%s", s.lastErrors())
		}
	})
	s.succeeds(s.up("v1"))
	s.awaitServed(time.Time{}, s.Agents, byPort, byName, commits)
	s.db = s.Agents[slices.IndexFunc(s.Agents, func(h *netns.Host) bool { return h.Processes(databaseServer) != "" })]
	s.Logf("the shop is up; %s leads, and %s has the database", s.Leader(), s.db)
	return s
}

// up starts `mezzo up` for a version of web.
func (s *shop) up(version string) *netns.Process {
	compose, err := os.ReadFile("testdata/compose.yaml")
	check(s.t, err)
	s.Write("shop/.env", fmt.Sprintf("%sREPORTS=%s\nVERSION=%s\n", s.images, s.address, version))
	s.Logf("mezzo up, with the version %s", version)
	return s.SpawnMezzo("up", "-f", s.Write("shop/compose.yaml", string(compose)))
}

func (s *shop) succeeds(up *netns.Process) {
	s.t.Helper()
	for deadline := time.Now().Add(10 * time.Minute); !up.Ended() && time.Now().Before(deadline); {
		lasts(100 * time.Millisecond) // on a busy machine, unpacking PostgreSQL can take longer than Process.Wait allows
	}
	if code := up.Wait(); code != 0 {
		s.t.Fatalf("mezzo up: exit code %d\n%s", code, up.Output())
	}
}

// lead restarts leaders until the master of one of these machines leads, and returns that machine.
func (s *shop) lead(wanted ...*netns.Host) *netns.Host {
	for range 30 {
		leader := s.Leader()
		if slices.Contains(wanted, leader) {
			s.Until("all agents are active", func() bool { return s.Active(s.Agents...) })
			return leader
		}
		leader.Master.Signal(syscall.SIGTERM)
		leader.Master.Wait()
		s.Leader()
		leader.StartMaster()
	}
	s.t.Fatalf("none of %v became the leader", wanted)
	return nil
}

// others returns all machines but one.
func (s *shop) others(h *netns.Host) []*netns.Host { return netns.Without(s.Agents, h) }

// powerOn boots a machine and starts its daemons. It returns the time at which it began.
func (s *shop) powerOn(h *netns.Host) time.Time {
	began := time.Now()
	h.PowerOn()
	return began
}

// awaitServed waits until some users of some machines are steady.
func (s *shop) awaitServed(since time.Time, on []*netns.Host, kinds ...string) {
	s.t.Helper()
	for _, h := range on {
		for _, kind := range kinds {
			s.Until(fmt.Sprintf("the user %q on %s is served", kind, h), func() bool { return s.steady(kind, since, h) })
		}
	}
}

// awaitJob waits until the job has run since a time.
func (s *shop) awaitJob(since time.Time) {
	s.t.Helper()
	s.Until("the job runs", func() bool { return len(s.seen(jobRuns, since, s.Agents...)) > 0 })
}

// replicaOn returns the name of a replica of web that now runs on a machine.
func (s *shop) replicaOn(h *netns.Host) (name string) {
	s.t.Helper()
	now := time.Now()
	s.Until(h.Name+" has a replica", func() bool { return len(s.replicas(now, h)) > 0 })
	return slices.Min(slices.Collect(maps.Keys(s.replicas(now, h))))
}

// awaitThreeReplicas waits until some machines have had three replicas since a time, and returns when the last appeared.
func (s *shop) awaitThreeReplicas(since time.Time, on []*netns.Host) time.Duration {
	s.t.Helper()
	s.Until("three replicas run", func() bool { return len(s.replicas(since, on...)) >= 3 })
	return slices.SortedFunc(maps.Values(s.replicas(since, on...)), time.Time.Compare)[2].Sub(since)
}

// awaitWaiting waits until the client of each machine waits for an answer of a server.
func (s *shop) awaitWaiting(server string, on []*netns.Host) {
	s.t.Helper()
	for _, h := range on {
		s.Until(fmt.Sprintf("the client on %s waits for %s", h, server), func() bool { return len(s.waiting(server, h)) > 0 })
	}
}

// awaitWoken waits until the connections on which clients waited for a server at some time have ended. It returns how
// long after that time the last one ended.
func (s *shop) awaitWoken(server string, at time.Time, on []*netns.Host) (took time.Duration) {
	s.t.Helper()
	isOld := func(e event) bool { return e.Detail == server && e.Began.Before(at) }
	s.Until("the waiting connections to "+server+" are reset", func() bool { return !slices.ContainsFunc(s.waiting(server, on...), isOld) })
	for _, e := range s.seen(woken, at, on...) {
		if isOld(e) {
			took = max(took, e.Ended.Sub(at))
		}
	}
	return took
}

// keptWaiting checks that no connection on which a client waited for a server has ended since a time.
func (s *shop) keptWaiting(server string, since time.Time) {
	s.t.Helper()
	for _, e := range s.seen(woken, since, s.Agents...) {
		if e.Detail == server {
			s.t.Errorf("the connection from %s to %s was ended, although its server lived", e.on, server)
		}
	}
}

// report prints what the users of some machines have seen since an event, and further times.
func (s *shop) report(event string, since time.Time, on []*netns.Host, format string, args ...any) {
	s.Logf("USERS %s: %s; %s", event, s.summary(since, on...), fmt.Sprintf(format, args...))
}

// audit checks that no committed row is lost, that no run of the job has started twice, and that one database runs.
func (s *shop) audit() {
	committed := slices.DeleteFunc(s.seen(commits, time.Time{}, s.Agents...), func(e event) bool { return e.Failed })
	var client string
	s.Until("the database's machine has a client", func() bool {
		client, _, _ = strings.Cut(s.db.Processes("^/app client"), " ")
		return client != ""
	})
	stored := strings.Fields(s.db.Run("nsenter", "--target", client, "--net", "--mount", "--root", "/app", "rows"))
	lost := slices.DeleteFunc(slices.Clone(committed), func(e event) bool { return slices.Contains(stored, e.Detail) })
	if len(lost) > 0 {
		s.t.Errorf("%d of %d committed rows are lost, among them %+v", len(lost), len(committed), lost[0])
	}
	started := map[string]bool{}
	for _, e := range s.seen(jobRuns, time.Time{}, s.Agents...) {
		if started[e.Detail] {
			s.t.Errorf("the job's task %q has started twice", e.Detail)
		}
		started[e.Detail] = true
	}
	for _, h := range s.others(s.db) {
		if h.HasPower() && h.Processes(databaseServer) != "" {
			s.t.Errorf("a second database runs on %s", h)
		}
	}
	s.Logf("AUDIT %d of %d committed rows are lost; the job ran %d times", len(lost), len(committed), len(started))
}
