package faults

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
	"mezzo/test/harness/workloads"
)

// TestEtcd runs the file of docs/guides/replicas.md with Debian's etcd, on three machines that are each a master and an agent.
// A client writes all the time. After each event, every acknowledged key must be there.
func TestEtcd(t *testing.T) {
	testenv.Long(t)
	testenv.NeedProgram(t, "etcd")
	testenv.NeedProgram(t, "etcdctl")
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		e := &etcd{t: t, image: "file://" + workloads.EtcdImage(t, n), Cluster: netns.StartCluster(n, netns.Options{Combined: true})}
		e.succeeds(e.up("v1"))
		homes := e.members(e.Agents)
		repeat(t, 50*time.Millisecond, e.put)
		e.keepsKeys("the first start")

		dead := e.etcdLeader()
		rest := netns.Without(e.Agents, dead)
		dead.PowerOff()
		e.keepsKeys("the loss of the machine of etcd's leader")

		// An update would cost the quorum now, so it must wait.
		processes := func() string { return rest[0].Processes("^etcd$") + rest[1].Processes("^etcd$") }
		e.shows("services", `store/etcd +degraded +2/3`)
		before := processes()
		update := e.up("v2")
		e.shows("describe store/etcd", `the update waits with 1 replica down`)
		e.keepsKeys("an update that waits")
		if after := processes(); after != before || strings.Count(after, "etcd") != 2 {
			t.Fatalf("the members were\n%sand are\n%s", before, after)
		}

		dead.Boot()
		dead.StartMaster()
		dead.Start()
		e.succeeds(update)
		e.shows("services", `store/etcd +healthy +3/3 +2 `)
		e.keepsKeys("the machine's return, and the update")
		if got := e.members(e.Agents); !slices.Equal(got, homes) {
			t.Fatalf("the machines had the members %q, and have %q", homes, got)
		}

		// The member that was away must have caught up, and count for the quorum.
		rest[0].PowerOff()
		e.keepsKeys("the loss of another machine")

		// The user gives up that member's volume. The member is then free to start on a new machine, and the others stay.
		e.shows("describe store/etcd", `which is away`)
		number := strings.TrimPrefix(homes[slices.Index(e.Agents, rest[0])], "store-etcd-")
		e.Mezzo("volumes", "rm", "store_data-"+number, "--force")
		e.shows("describe store/etcd", `has the maximum of 1 replica \(2 agents\)`)
		e.keepsKeys("the removal of a lost member's volume")
	})
}

// TestEtcdInDrains drains and reactivates the three machines of an etcd in turn, as for a new kernel, while a client writes. First
// the members can't move, and then they can. etcd must lose neither a write nor its quorum.
func TestEtcdInDrains(t *testing.T) {
	testenv.Long(t)
	testenv.NeedProgram(t, "etcd")
	testenv.NeedProgram(t, "etcdctl")
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		e := &etcd{t: t, image: "file://" + workloads.EtcdImage(t, n), Cluster: netns.StartCluster(n, netns.Options{Combined: true})}
		e.succeeds(e.up("v1"))
		repeat(t, 50*time.Millisecond, e.put)
		e.keepsKeys("the first start")
		drainAll := func() {
			for _, h := range e.Agents { // The next drain does not wait for the member that has just come back.
				e.keepsQuorum("drain", h.Name)
				e.Mezzo("agents", "reactivate", h.Name)
			}
			e.shows("services", `store/etcd +healthy +3/3`)
		}
		drainAll()
		e.keepsKeys("drains without a move")

		// The second member must keep running, because the first one stays down.
		drain := e.SpawnMezzo("drain", e.Agents[0].Name, e.Agents[1].Name, "--yes", "--deadline=3s")
		e.watch(drain)
		if drain.Wait() == 0 || !regexp.MustCompile(`store/etcd\.\d is not ready after 3s`).MatchString(drain.Output()) {
			t.Fatalf("a drain of two members' machines has not stopped at its deadline:\n%s", drain.Output())
		}
		e.Mezzo("agents", "reactivate", e.Agents[0].Name, e.Agents[1].Name)
		e.shows("services", `store/etcd +healthy +3/3`)

		e.perMachine = 3
		e.succeeds(e.up("v1"))
		drainAll()
		e.shows("services", `etcd\.\d and etcd\.\d share`)
		e.keepsQuorum("services", "rebalance", "store")
		e.members(e.Agents)
		e.keepsKeys("drains with moves, and a rebalance")

		// An election takes one or two seconds, and a request waits for three. Without a quorum, etcd acknowledges nothing.
		e.mu.Lock()
		defer e.mu.Unlock()
		e.Logf("the longest time without an acknowledged write was %v", e.longestPause)
		if e.longestPause > 12*time.Second {
			t.Errorf("etcd has acknowledged no write for %v", e.longestPause)
		}
	})
}

// keepsQuorum runs a command, which must succeed, and must leave two members running at all times.
func (e *etcd) keepsQuorum(args ...string) {
	e.t.Helper()
	p := e.SpawnMezzo(args...)
	e.watch(p)
	if code := p.Wait(); code != 0 {
		e.t.Fatalf("mezzo %s: exit code %d\n%s", args[0], code, p.Output())
	}
	e.Logf("mezzo %s:\n%s", strings.Join(args, " "), p.Output())
}

// watch checks that at least two members run, until a command has ended.
func (e *etcd) watch(p *netns.Process) {
	e.t.Helper()
	e.Until("the command has ended", func() bool {
		ended, running := p.Ended(), ""
		for _, h := range e.Agents {
			running += h.Processes("^etcd$")
		}
		if strings.Count(running, "etcd") < 2 {
			e.t.Fatalf("the only members are %q:\n%s", running, p.Output())
		}
		return ended
	})
}

// etcd is a cluster of etcd, and its client's view of it.
type etcd struct {
	*netns.Cluster
	t          *testing.T
	image      string
	attempts   int // the number of writes that were tried; only put uses it
	perMachine int // replaces the file's max_replicas_per_node, unless it is 0

	mu           sync.Mutex    // guards the next fields
	acknowledged []string      // keys
	lastWrite    time.Time     // when the last of them was acknowledged
	longestPause time.Duration // between two of them
}

// up starts `mezzo up` for a version. A second file names the image, and publishes the port.
func (e *etcd) up(version string) *netns.Process {
	override := fmt.Sprintf(`services: {etcd: {image: %q, ports: ["2379:2379"], environment: {VERSION: %s},
  deploy: {placement: {max_replicas_per_node: %d}}}}`, e.image, version, max(e.perMachine, 1))
	return e.SpawnMezzo("up", "-f", e.Write("store/compose.yaml", workloads.EtcdFile(e.t)), "-f", e.Write("store/test.yaml", override))
}

func (e *etcd) succeeds(up *netns.Process) {
	e.t.Helper()
	if code := up.Wait(); code != 0 {
		e.t.Fatalf("mezzo up: exit code %d\n%s", code, up.Output())
	}
}

// shows waits until the output of a command matches a pattern.
func (e *etcd) shows(command, pattern string) {
	e.t.Helper()
	e.Until(fmt.Sprintf("mezzo %s shows %q", command, pattern), func() bool {
		p := e.SpawnMezzo(strings.Fields(command)...)
		p.Wait()
		return regexp.MustCompile(pattern).MatchString(p.Output())
	})
}

// members returns the host name of the one member on each machine.
func (e *etcd) members(machines []*netns.Host) (names []string) {
	e.t.Helper()
	for _, h := range machines {
		name := strings.Fields(h.Sh(`for p in $(pgrep -x etcd); do nsenter -u -t $p hostname; done`))
		if len(name) != 1 || !strings.HasPrefix(name[0], "store-etcd-") {
			e.t.Fatalf("%s has the members %q, want one", h, name)
		}
		names = append(names, name[0])
	}
	return names
}

// etcdLeader returns the machine of the member that leads.
func (e *etcd) etcdLeader() (leader *netns.Host) {
	e.t.Helper()
	e.Until("a member leads", func() bool {
		for i, name := range e.members(e.Agents) {
			status := e.Mezzo("exec", "store/etcd."+strings.TrimPrefix(name, "store-etcd-"), "etcdctl", "endpoint", "status")
			if fields := strings.Split(status, ", "); len(fields) > 4 && fields[4] == "true" {
				leader = e.Agents[i]
			}
		}
		return leader != nil
	})
	return leader
}

// etcdPatience is how long the client waits for an answer.
const etcdPatience = 3 * time.Second

// put writes a new key, through each machine in turn.
func (e *etcd) put(ctx context.Context) {
	e.attempts++
	key := fmt.Sprint("key", e.attempts)
	ctx, cancel := context.WithTimeout(ctx, etcdPatience)
	defer cancel()
	if workloads.PutKey(ctx, e.Agents[e.attempts%len(e.Agents)].IP, key) == nil {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.acknowledged = append(e.acknowledged, key)
		if !e.lastWrite.IsZero() {
			e.longestPause = max(e.longestPause, time.Since(e.lastWrite))
		}
		e.lastWrite = time.Now()
	}
}

func (e *etcd) acknowledgedKeys() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clone(e.acknowledged)
}

// keepsKeys checks that etcd takes new keys, and has all that it has acknowledged.
func (e *etcd) keepsKeys(event string) {
	e.t.Helper()
	earlier := len(e.acknowledgedKeys())
	e.Until("etcd acknowledges writes after "+event, func() bool { return len(e.acknowledgedKeys()) >= earlier+10 })
	want := e.acknowledgedKeys()
	var got []string
	e.Until("etcd lists its keys", func() bool {
		return slices.ContainsFunc(e.Agents, func(h *netns.Host) bool {
			ctx, cancel := context.WithTimeout(e.t.Context(), etcdPatience)
			defer cancel()
			var err error
			got, err = workloads.Keys(ctx, h.IP)
			return err == nil
		})
	})
	for _, key := range want {
		if !slices.Contains(got, key) {
			e.t.Fatalf("%s is lost after %s", key, event)
		}
	}
	e.Logf("all %d acknowledged keys are there after %s", len(want), event)
}
