package election

// Goal: masters agree on one leader despite failures of masters and of ZooKeeper, and detectors
// find that leader. Method: contenders and detectors run against a real server, some of them
// through a proxy that can cut them off. The server and the proxy are in zookeeper_test.go.
// proxy.partition stalls all traffic until heal; proxy.cut closes the connections but allows new ones.
//
// Each contender creates a numbered znode whose content, its record, is its MasterInfo in JSON. The
// lowest number leads. Term.Until is the end of the leader's lease, which advances while ZooKeeper
// answers. Detector.Watch(addr) waits for a leader other than addr.

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/testenv"
)

// shortSessionTimeout lets tests wait for a session to expire.
const shortSessionTimeout = 2 * time.Second

// masterInfo returns the MasterInfo of master n, where n is a single digit. Its ID is "m<n>" and
// its address 10.0.0.<n>, which the legacy field Ip holds as a little-endian number.
func masterInfo(n int) *v1.MasterInfo {
	return &v1.MasterInfo{
		Id: proto.String("m" + string(rune('0'+n))), Ip: proto.Uint32(uint32(n)<<24 | 10), Port: proto.Uint32(5050),
		Hostname: proto.String("h"), Address: &v1.Address{Ip: proto.String("10.0.0." + string(rune('0'+n))), Port: proto.Int32(5050)},
	}
}

// addrOf returns the address in masterInfo(n).
func addrOf(n int) string { return "10.0.0." + string(rune('0'+n)) + ":5050" }

// newContender returns a contender for the path /run/mesos on the ZooKeeper server at addr.
func newContender(t testing.TB, addr string) *ZooKeeper {
	t.Helper()
	z, err := NewZooKeeper("zk://"+addr+"/run/mesos", Config{SessionTimeout: shortSessionTimeout, Log: testLog(t)})
	if err != nil {
		t.Fatal(err)
	}
	return z
}

// contendResult holds the return values of Contend.
type contendResult struct {
	term Term
	err  error
}

// contend calls Contend in the background. The candidacy is withdrawn when the test ends.
func contend(t testing.TB, z *ZooKeeper, info *v1.MasterInfo) <-chan contendResult {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	result, done := make(chan contendResult, 1), make(chan struct{})
	go func() {
		defer close(done)
		term, err := z.Contend(ctx, info)
		result <- contendResult{term, err}
	}()
	t.Cleanup(func() {
		cancel()
		<-done
		select {
		case w := <-result: // the test did not collect the result
			if w.err == nil {
				w.term.Resign()
			}
		default:
		}
	})
	return result
}

// awaitElected waits until a candidacy succeeds. The master resigns when the test ends.
func awaitElected(t testing.TB, result <-chan contendResult) Term {
	t.Helper()
	select {
	case w := <-result:
		if w.err != nil {
			t.Fatal(w.err)
		}
		t.Cleanup(w.term.Resign)
		return w.term
	case <-time.After(time.Minute):
		t.Fatal("not elected within a minute")
		return nil
	}
}

// awaitTermEnd waits until term ends, and returns the cause.
func awaitTermEnd(t testing.TB, term Term) error {
	t.Helper()
	select {
	case <-term.Context().Done():
		return causeOf(t, term.Context())
	case <-time.After(time.Minute):
		t.Fatal("the term did not end within a minute")
		return nil
	}
}

// znodes returns the names of the contenders' znodes, oldest first.
func znodes(t testing.TB, c *zk.Conn) []string {
	t.Helper()
	names, _, err := c.Children("/run/mesos")
	if err != nil && !errors.Is(err, zk.ErrNoNode) {
		t.Fatal(err)
	}
	return contenders(names)
}

// newTestDetector returns a detector for z that stops watching when the test ends.
func newTestDetector(t testing.TB, z *ZooKeeper) *watcher {
	t.Helper()
	w := z.Detector().(*watcher)
	t.Cleanup(func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.stop != nil {
			w.idleTimer.Stop()
			w.stop()
		}
	})
	return w
}

// detectAsync calls Detect in the background and sends the address on the returned channel.
func detectAsync(t testing.TB, d Detector) <-chan string {
	found := make(chan string, 1)
	go func() {
		addr, err := d.Detect(t.Context(), "")
		if err != nil {
			t.Error(err)
		}
		found <- addr
	}()
	return found
}

// TestElection checks that three masters lead in the order in which they contended, that their
// records have Mesos's format, and that a detector follows the change of leader.
func TestElection(t *testing.T) {
	s := startServer(t)
	raw := s.rawClient(t)
	z := newContender(t, s.addr())
	d := newTestDetector(t, z)

	// A detector that starts before any master blocks until a leader is elected.
	found := detectAsync(t, d)
	leader := awaitElected(t, contend(t, z, masterInfo(1)))
	if got := <-found; got != addrOf(1) {
		t.Errorf("Detect = %q, want %q", got, addrOf(1))
	}
	if !leader.Until().After(time.Now()) {
		t.Errorf("Until = %v, want a time in the future", leader.Until())
	}

	// Two more masters contend. Waiting for each znode fixes their order.
	second := contend(t, z, masterInfo(2))
	testenv.Until(t, "both contend", func() bool { return len(znodes(t, raw)) == 2 })
	third := contend(t, z, masterInfo(3))
	testenv.Until(t, "all three contend", func() bool { return len(znodes(t, raw)) == 3 })

	// The record has the format that Mesos uses.
	body, stat, err := raw.Get("/run/mesos/" + znodes(t, raw)[0])
	if err != nil || stat.EphemeralOwner == 0 {
		t.Fatalf("record: %v, owner %d", err, stat.EphemeralOwner)
	}
	var got map[string]any
	if err := json.Unmarshal(body, &got); err != nil {
		t.Fatal(err)
	}
	want := map[string]any{
		"id": "m1", "ip": float64(1<<24 | 10), "port": 5050.0, "hostname": "h",
		"address": map[string]any{"ip": "10.0.0.1", "port": 5050.0},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("record (-want +got):\n%s", diff)
	}

	// Renewing the lease does not modify the znode, so it triggers no watch. Mzxid identifies the
	// last write to a znode.
	until := leader.Until()
	testenv.Until(t, "the lease is renewed", func() bool { return leader.Until().After(until) })
	if _, again, err := raw.Get("/run/mesos/" + znodes(t, raw)[0]); err != nil || again.Mzxid != stat.Mzxid {
		t.Errorf("record changed from %v to %v: %v", stat, again, err)
	}

	// When the leader resigns, the second master takes over.
	leader.Resign()
	if err := awaitTermEnd(t, leader); !errors.Is(err, errResigned) {
		t.Errorf("cause = %v, want errResigned", err)
	}
	term := awaitElected(t, second)
	if addr, err := d.Watch(t.Context(), addrOf(1)); err != nil || addr != addrOf(2) {
		t.Errorf("Watch = %q, %v; want %q", addr, err, addrOf(2))
	}
	// Deleting the leader's znode ends its term.
	if err := raw.Delete("/run/mesos/"+znodes(t, raw)[0], -1); err != nil {
		t.Fatal(err)
	}
	if err := awaitTermEnd(t, term); !errors.Is(err, errRemoved) {
		t.Errorf("cause = %v, want errRemoved", err)
	}
	awaitElected(t, third)
}

// TestContendErrors checks that a canceled candidacy leaves no znode behind, and that Contend
// rejects a MasterInfo without an address.
func TestContendErrors(t *testing.T) {
	s := startServer(t)
	raw := s.rawClient(t)
	z := newContender(t, s.addr())
	awaitElected(t, contend(t, z, masterInfo(1)))
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan error, 1)
	go func() {
		_, err := z.Contend(ctx, masterInfo(2))
		result <- err
	}()
	testenv.Until(t, "both contend", func() bool { return len(znodes(t, raw)) == 2 })
	cancel()
	if err := <-result; !errors.Is(err, context.Canceled) {
		t.Errorf("Contend = %v", err)
	}
	if got := znodes(t, raw); len(got) != 1 {
		t.Errorf("znodes = %q, want only the leader's", got)
	}
	if _, err := z.Contend(t.Context(), &v1.MasterInfo{Id: proto.String("m")}); !errors.Is(err, errs.Invalid) {
		t.Errorf("Contend without an address = %v", err)
	}
}

// TestPartition checks that a partitioned leader ends its term before ZooKeeper expires its session,
// and thus before another master is elected. It can contend again afterwards.
func TestPartition(t *testing.T) {
	s := startServer(t)
	raw := s.rawClient(t)
	p := startProxy(t, s.addr())
	z, other := newContender(t, p.addr()), newContender(t, s.addr())
	leader := awaitElected(t, contend(t, z, masterInfo(1)))
	old := znodes(t, raw)[0]
	second := contend(t, other, masterInfo(2))
	testenv.Until(t, "both contend", func() bool { return len(znodes(t, raw)) == 2 })

	// Partition the leader, and wait until ZooKeeper expires its session and deletes its znode.
	_, _, deleted, err := raw.ExistsW("/run/mesos/" + old)
	if err != nil {
		t.Fatal(err)
	}
	p.partition()
	if event := <-deleted; event.Type != zk.EventNodeDeleted {
		t.Fatalf("got event %v, want the deletion of the znode", event)
	}
	if leader.Context().Err() == nil {
		t.Error("the znode was deleted before the term ended")
	}
	if err := awaitTermEnd(t, leader); !errors.Is(err, errLeaseExpired) {
		t.Errorf("cause = %v", err)
	}
	term := awaitElected(t, second)
	// After the partition, the former leader gets a new znode and waits behind the new leader.
	p.heal()
	third := contend(t, z, masterInfo(1))
	testenv.Until(t, "the former leader contends again", func() bool { return len(znodes(t, raw)) == 2 })
	if got := znodes(t, raw); got[0] <= old || got[1] <= got[0] {
		t.Errorf("znodes = %q, want ascending numbers above that of %q", got, old)
	}
	term.Resign()
	awaitElected(t, third)
}

// TestZooKeeperLosesQuorum checks that a term ends in time when the leader's ZooKeeper server still
// answers but has lost its quorum.
func TestZooKeeperLosesQuorum(t *testing.T) {
	servers := startServers(t)
	i := slices.IndexFunc(servers, func(s *server) bool { return s.mode() == "follower" })
	follower := servers[i]
	raw := follower.rawClient(t)
	term := awaitElected(t, contend(t, newContender(t, follower.addr()), masterInfo(1)))
	// Freeze the other two servers, so that the follower loses its quorum.
	for _, s := range servers {
		if s != follower {
			s.suspend()
			defer s.resume()
		}
	}
	stopped := time.Now()
	if err := awaitTermEnd(t, term); !errors.Is(err, errLeaseExpired) {
		t.Errorf("cause = %v", err)
	}
	if took := time.Since(stopped); took > 5*time.Second { // the server needs 10 s to notice the loss
		t.Errorf("the term ended after %v, want at most 5s", took)
	}
	// The follower still answers reads, so reading alone would not have revealed the failure.
	if got := znodes(t, raw); len(got) != 1 {
		t.Errorf("the isolated server lists %q, want one znode", got)
	}
}

// TestConnectionLoss checks that a term and a detector's watch survive reconnections.
func TestConnectionLoss(t *testing.T) {
	s := startServer(t)
	raw := s.rawClient(t)
	p := startProxy(t, s.addr())
	z := newContender(t, p.addr())
	term := awaitElected(t, contend(t, z, masterInfo(1)))
	d := newTestDetector(t, z)
	if addr, err := d.Detect(t.Context(), ""); err != nil || addr != addrOf(1) {
		t.Fatalf("Detect = %q, %v", addr, err)
	}
	for range 3 {
		until := term.Until()
		p.cut()
		testenv.Until(t, "the lease is renewed", func() bool {
			// Require an advance of several poll intervals, because a smaller one could come from a
			// poll that was answered just before the cut.
			return term.Until().After(until.Add(shortSessionTimeout/4)) || term.Context().Err() != nil
		})
		if err := context.Cause(term.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if got := znodes(t, raw); len(got) != 1 {
		t.Errorf("znodes = %q, want only the leader's", got)
	}
	// The detector's watch has survived as well.
	changed := make(chan string, 1)
	go func() {
		addr, err := d.Watch(t.Context(), addrOf(1))
		if err != nil {
			t.Error(err)
		}
		changed <- addr
	}()
	term.Resign()
	awaitElected(t, contend(t, newContender(t, s.addr()), masterInfo(2)))
	if got := <-changed; got != addrOf(2) {
		t.Errorf("Watch = %q, want %q", got, addrOf(2))
	}
}

// TestRestart checks that an outage of the only server ends the term, and that a waiting candidate
// is elected after the server restarts.
func TestRestart(t *testing.T) {
	s := startServer(t)
	z := newContender(t, s.addr())
	d := newTestDetector(t, z)
	term := awaitElected(t, contend(t, z, masterInfo(1)))
	if _, err := d.Detect(t.Context(), ""); err != nil {
		t.Fatal(err)
	}
	s.kill()
	if err := awaitTermEnd(t, term); !errors.Is(err, errs.Unavailable) {
		t.Errorf("cause = %v", err)
	}
	// During the outage, Detect returns the last known leader.
	if addr, err := d.Detect(t.Context(), ""); err != nil || addr != addrOf(1) {
		t.Errorf("Detect = %q, %v", addr, err)
	}
	next := contend(t, z, masterInfo(2))
	s.start()
	s.awaitServing()
	awaitElected(t, next)
	if addr, err := d.Watch(t.Context(), addrOf(1)); err != nil || addr != addrOf(2) {
		t.Errorf("Watch = %q, %v", addr, err)
	}
}

// TestZooKeeperUnreachable checks that Detect reports the dial error when ZooKeeper is unreachable.
func TestZooKeeperUnreachable(t *testing.T) {
	z := newContender(t, "127.0.0.1:1")
	ctx, cancel := context.WithCancel(t.Context())
	d := newTestDetector(t, z)
	result := make(chan error, 1)
	go func() {
		_, err := d.Detect(ctx, "")
		result <- err
	}()
	testenv.Until(t, "the detector has recorded the error", func() bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		return d.lookupErr != nil && strings.Contains(d.lookupErr.Error(), "127.0.0.1:1: dial tcp")
	})
	cancel()
	if err := <-result; !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "connection refused") {
		t.Errorf("Detect = %v", err)
	}
}

// syncBuffer is a buffer that is safe for concurrent use.
type syncBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (r *syncBuffer) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.buf.Write(p)
}

func (r *syncBuffer) String() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.buf.String()
}

// TestAuth checks that znodes created with credentials are read-only for other clients, that the
// term survives a reconnection, and that no password appears in logs or errors.
func TestAuth(t *testing.T) {
	s := startServer(t)
	raw := s.rawClient(t)
	p := startProxy(t, s.addr())
	var log syncBuffer
	auth := func(credentials string) *ZooKeeper {
		z, err := NewZooKeeper("zk://"+credentials+"@"+p.addr()+"/mesos", Config{
			SessionTimeout: shortSessionTimeout, Log: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug})),
		})
		if err != nil {
			t.Fatal(err)
		}
		return z
	}
	z := auth("user:se:cr@et")
	term := awaitElected(t, contend(t, z, masterInfo(1)))
	// A client without credentials can read the record, but not change it.
	names, _, err := raw.Children("/mesos")
	if err != nil || len(names) != 1 {
		t.Fatalf("children %q, %v", names, err)
	}
	path := "/mesos/" + names[0]
	if _, _, err := raw.Get(path); err != nil {
		t.Errorf("read by others: %v", err)
	}
	if _, err := raw.Set(path, nil, -1); !errors.Is(err, zk.ErrNoAuth) {
		t.Errorf("write by others: %v", err)
	}
	// The parent znode is protected in the same way.
	owner := s.rawClient(t)
	if err := owner.AddAuth("digest", []byte("user:se:cr@et")); err != nil {
		t.Fatal(err)
	}
	acl, _, err := owner.GetACL("/mesos")
	want := append(zk.DigestACL(zk.PermAll, "user", "se:cr@et"), zk.WorldACL(zk.PermRead)...)
	if err != nil || !slices.Equal(acl, want) {
		t.Errorf("acl of the path %v, %v; want %v", acl, err, want)
	}
	anonymous, err := NewZooKeeper("zk://"+s.addr()+"/mesos", Config{})
	if err != nil {
		t.Fatal(err)
	}
	if got := <-detectAsync(t, newTestDetector(t, anonymous)); got != addrOf(1) {
		t.Errorf("a detector without password found %q", got)
	}
	// A session is still logged in after a reconnection. Only a write shows that, because renewing
	// the lease needs no more than the read permission that everyone has.
	writer := z.connect(z.ensemble, z.cfg)
	defer writer.close()
	if _, err := writer.create("/mesos/before", nil, true /* ephemeral */); err != nil {
		t.Fatal(err)
	}
	p.cut()
	testenv.Until(t, "the session has reconnected", func() bool {
		_, err = writer.create("/mesos/after", nil, true /* ephemeral */)
		return !errors.Is(err, errs.Unavailable)
	})
	if err != nil {
		t.Errorf("write after a reconnection: %v", err)
	}
	until := term.Until()
	testenv.Until(t, "the lease is renewed", func() bool { return term.Until().After(until) })
	// A master with other credentials cannot contend.
	for _, credentials := range []string{"user:wrong-1", "other:wrong-2"} {
		if _, err := auth(credentials).Contend(t.Context(), masterInfo(2)); !errors.Is(err, errs.Invalid) ||
			strings.Contains(err.Error(), "wrong") {
			t.Errorf("Contend as %s = %v, want errs.Invalid without the password", credentials, err)
		}
	}
	term.Resign()
	for _, secret := range []string{"se:cr", "cr@et", "wrong-"} {
		if strings.Contains(log.String(), secret) {
			t.Errorf("the log contains %q:\n%s", secret, log.String())
		}
	}
}

// TestUnreadableRecord checks that a detector reports an error while the lowest-numbered record is
// unreadable, instead of skipping to the next master. Znodes with other names are ignored.
func TestUnreadableRecord(t *testing.T) {
	s := startServer(t)
	raw := s.rawClient(t)
	create := func(path, body string, flags int32) string {
		t.Helper()
		created, err := raw.Create(path, []byte(body), flags, zk.WorldACL(zk.PermAll))
		if err != nil {
			t.Fatal(err)
		}
		return created
	}
	// Create the election's path, and znodes in it whose names are not those of contenders.
	for _, path := range []string{
		"/run", "/run/mesos", "/run/mesos/json.info_", "/run/mesos/json.info_x", "/run/mesos/info_0000000000", "/run/mesos/log_replicas",
	} {
		create(path, "?", 0)
	}
	z := newContender(t, s.addr())
	for i, body := range []string{
		"", "?", "{}", "[]", `{"address":{"ip":"here","port":1}}`, `{"ip":1,"port":70000}`, strings.Repeat("[", 100_000),
	} {
		// Put an unreadable record ahead of a valid one. The detector must fail until it is
		// deleted.
		bad := create("/run/mesos/"+contenderPrefix, body, zk.FlagSequence)
		next := contend(t, z, masterInfo(1))
		testenv.Until(t, "both contend", func() bool { return len(znodes(t, raw)) == 2 })
		d := newTestDetector(t, z)
		found := detectAsync(t, d)
		testenv.Until(t, "the detector has recorded the error", func() bool {
			d.mu.Lock()
			defer d.mu.Unlock()
			return errors.Is(d.lookupErr, errs.Invalid) && strings.Contains(d.lookupErr.Error(), bad[len("/run/mesos/"):])
		})
		if err := raw.Delete(bad, -1); err != nil {
			t.Fatal(err)
		}
		if got := <-found; got != addrOf(1) {
			t.Errorf("body %d: Detect = %q", i, got)
		}
		awaitElected(t, next).Resign()
	}
}

// TestJoin checks that log replicas discover each other, and that a replica is dropped from the
// member list when it leaves or its session expires.
func TestJoin(t *testing.T) {
	s := startServer(t)
	raw := s.rawClient(t)
	p := startProxy(t, s.addr())
	memberLists := [2]chan []string{make(chan []string, 100), make(chan []string, 100)}
	// await waits until replica i reports exactly the members in want.
	await := func(i int, want ...string) {
		t.Helper()
		timeout := time.After(time.Minute)
		for {
			select {
			case got := <-memberLists[i]:
				if slices.Equal(got, want) {
					return
				}
			case <-timeout:
				t.Fatalf("replica %d did not receive the member list %q within a minute", i, want)
			}
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	joinErrs := make(chan error, 2)
	join := func(ctx context.Context, i int, z *ZooKeeper) {
		go func() {
			joinErrs <- z.Join(ctx, addrOf(i), func(members []string) { memberLists[i] <- members })
		}()
	}
	// Replica 0 connects through the proxy, and replica 1 directly.
	join(t.Context(), 0, newContender(t, p.addr()))
	await(0, addrOf(0))
	join(ctx, 1, newContender(t, s.addr()))
	await(0, addrOf(0), addrOf(1))
	await(1, addrOf(0), addrOf(1))
	// Register a replica in Mesos's format.
	created, err := raw.Create("/run/mesos/log_replicas/", []byte("log-replica(1)@10.0.0.9:5050"), zk.FlagSequence, zk.WorldACL(zk.PermAll))
	if err != nil {
		t.Fatal(err)
	}
	await(1, addrOf(0), addrOf(1), "10.0.0.9:5050")
	if err := raw.Delete(created, -1); err != nil {
		t.Fatal(err)
	}
	await(1, addrOf(0), addrOf(1))
	p.partition()
	await(1, addrOf(1)) // replica 0's session has expired
	p.heal()
	await(1, addrOf(0), addrOf(1))
	// Replica 1 leaves.
	cancel()
	if err := <-joinErrs; !errors.Is(err, context.Canceled) {
		t.Errorf("Join = %v", err)
	}
	await(0, addrOf(0))
}

// TestKazoo checks that a Python client that uses kazoo finds the leader.
func TestKazoo(t *testing.T) {
	s := startServer(t)
	z := newContender(t, s.addr())
	awaitElected(t, contend(t, z, masterInfo(1)))
	contend(t, z, masterInfo(2))
	got := runPython(t.Context(), t, "testdata/leader.py", s.addr(), "/run/mesos")
	// The script prints the leader's address, its ID, and 1 if its znode is ephemeral.
	if want := addrOf(1) + " m1 1\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestMesosGo checks that mesos-go's detector finds the leader and then its successor.
func TestMesosGo(t *testing.T) {
	const gocode = "/usr/share/gocode"
	if _, err := os.Stat(gocode + "/src/github.com/mesos/mesos-go"); err != nil {
		testenv.Skip(t, "Debian's package golang-github-mesos-mesos-go-dev is not installed: run test/deps.sh native")
	}
	bin := filepath.Join(t.TempDir(), "mesosgo")
	build := exec.CommandContext(t.Context(), "go", "build", "-o", bin, ".")
	build.Dir = "testdata/mesosgo"
	build.Env = append(os.Environ(), "GO111MODULE=off", "GOPATH="+gocode)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build: %v\n%s", err, out)
	}
	s := startServer(t)
	z := newContender(t, s.addr())
	term := awaitElected(t, contend(t, z, masterInfo(1)))
	cmd := exec.Command(bin, "zk://"+s.addr()+"/run/mesos")
	var out, stderr syncBuffer
	cmd.Stdout, cmd.Stderr = &out, &stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // killed
		if t.Failed() {
			t.Logf("mesos-go:\n%s%s", out.String(), stderr.String())
		}
	})
	testenv.Until(t, "mesos-go finds the leader", func() bool { return strings.HasSuffix(out.String(), addrOf(1)+" m1\n") })
	next := contend(t, z, masterInfo(2))
	term.Resign()
	awaitElected(t, next)
	testenv.Until(t, "mesos-go finds the next leader", func() bool { return strings.HasSuffix(out.String(), addrOf(2)+" m2\n") })
}
