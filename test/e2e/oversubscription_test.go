package e2e

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/usage"
	"mezzo/internal/testenv"
)

// TestBorrowerIsolation checks that an agent lends without any setting, and what the kernel is told about a borrower. A
// preemptible service always borrows.
func TestBorrowerIsolation(t *testing.T) {
	s := setup(t)
	s.upApp(t, "borrower", "echo 0 >/proc/self/oom_score_adj || true; exec sleep 3600", []string{
		"mem_reservation: 32m", "stop_grace_period: 1ms", "x-mezzo: {preemptible: true}",
		"deploy: {resources: {reservations: {cpus: '0.01'}}}",
	}, "-d")
	defer s.mezzo(t, "down", "borrower")
	got := s.sh(t, "cd "+s.cgroup(t, s.awaitApp(t, "borrower"))+"; cat cpu.idle memory.low io.weight; "+
		"for p in $(cat ctr/cgroup.procs); do cat /proc/$p/oom_score_adj; grep THP_enabled /proc/$p/status; done | sort -u")
	if want := "1\n0\ndefault 1\n1000\nTHP_enabled:\t0"; got != want {
		t.Errorf("cpu.idle, memory.low, io.weight, the OOM scores and the settings for huge pages are %q, want %q", got, want)
	}
	// With the daemons' weight, borrowers would make owners wait for the daemons.
	if got := s.sh(t, "cat /sys/fs/cgroup/mezzo.slice/mezzo-tasks.service/cpu.weight"); got != "1000" {
		t.Errorf("all tasks together have the CPU weight %s, want 1000", got)
	}
}

// startLender starts a cluster whose agent lends idle reservations after a few seconds. It returns the agent's memory in MiB.
func startLender(t *testing.T, name string) (s *suite, memMiB int) {
	s = startSecond(t, name, "--slack_window=3secs", "--oversubscribed_resources_interval=1secs")
	agents, err := s.operator(t.Context(), `{"type":"GET_AGENTS"}`)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range agents.GetGetAgents().GetAgents()[0].GetTotalResources() {
		if r.GetName() == "mem" && r.Revocable == nil {
			memMiB = int(r.GetScalar().GetValue())
		}
	}
	return s, memMiB
}

// TestServiceBesideBorrower checks that a preemptible job of the agent's whole size starts, and that a service then starts beside it.
func TestServiceBesideBorrower(t *testing.T) {
	testenv.Long(t)
	s := startSecond(t, "whole", "--resources=cpus:2;mem:500")
	s.startTask(t, "whole", []string{"--preemptible", "--cpus=2", "--mem=500", "--kill-grace=1ms"}, "sleep", "3600")
	s.upApp(t, "shop", "exec sleep 3600", []string{
		"mem_reservation: 500m", "stop_grace_period: 1ms", "deploy: {resources: {reservations: {cpus: '2'}}}",
	}, "-d")
	defer s.mezzo(t, "down", "shop")
	s.awaitApp(t, "shop")
	if got := s.lastStatus(t, "whole"); got.GetState() != v1.TaskState_TASK_RUNNING {
		t.Errorf("the service uses nothing, but the job has the status %v", got)
	}
}

// TestStarvedBorrower checks that a borrower gets nearly nothing of a CPU that a small owner wants, and that its time limit
// then counts as a preemption, even across a restart of the agent.
func TestStarvedBorrower(t *testing.T) {
	testenv.Long(t)
	s, memMiB := startLender(t, "starved")
	const spin = "while :; do :; done"
	onFirstCPU := []string{"--cpus=0.1", "--cpu-limit=2", "--cpuset-cpus=0", "--kill-grace=1ms"}
	owner := s.startTask(t, "owner", append(onFirstCPU, fmt.Sprint("--mem=", memMiB)),
		"sh", "-c", "until test -e $MESOS_SANDBOX/go; do sleep 1; done; "+spin)
	limit := s.ScaleTimeout(30 * time.Second) // long enough for the measurement below
	borrower := s.startTask(t, "borrower", append(onFirstCPU, "--preemptible", "--mem=32", fmt.Sprint("--timeout=", limit)), "sh", "-c", spin)
	s.sh(t, "touch "+s.sandbox(t, owner)+"/go; sleep 2")
	used := func(cgroup string) int64 { return int64(stat(t, s.sh(t, "cat "+cgroup+"/cpu.stat"), "usage_usec")) }
	ownerDir, borrowerDir := s.cgroup(t, owner), s.cgroup(t, borrower)
	ownerUsed, borrowerUsed := -used(ownerDir), -used(borrowerDir)
	s.sh(t, "sleep 5")
	// The lowest weight would give the borrower a tenth of the owner's time, and cpu.idle gives it a thirtieth.
	if ownerUsed, borrowerUsed = ownerUsed+used(ownerDir), borrowerUsed+used(borrowerDir); 15*borrowerUsed > ownerUsed {
		t.Errorf("the owner got %d µs, and the borrower %d µs", ownerUsed, borrowerUsed)
	}
	s.await(t, "the borrower counts as starved", func(c *usage.Cluster) *usage.TaskUsage {
		if u := byName(c, "borrower"); u.GetUsed().Starved() {
			return u
		}
		return nil
	})
	s.sh(t, ": >"+s.work+".log") // It may have the lines of an earlier run.
	s.killHard(t)
	if err := s.start(t.Context(), installDir, "--containerd=private"); err != nil {
		t.Fatal(err)
	}
	s.sh(t, "until grep -q 'REASON_CONTAINER_PREEMPTED.*its time limit of "+limit.String()+"' "+s.work+".log; do sleep 1; done")
}

// TestDatabaseBesideBorrowers lets PostgreSQL take its whole reservation at once, twenty times, while a borrower fills that memory.
// The agent is stopped in half of the rounds. PostgreSQL's limit is above its reservation, which is the harder case for the kernel.
func TestDatabaseBesideBorrowers(t *testing.T) {
	testenv.Long(t)
	s, memMiB := startLender(t, "database")
	db := s.startPostgres(t, "--cpus=0.5", "--cpu-limit=2", fmt.Sprint("--mem=", memMiB), "--mem-limit=1900")
	dbDir, jumper, prober := s.cgroup(t, db), s.connectPostgres(t), s.connectPostgres(t)
	counter := func(file, key string) int64 {
		return int64(stat(t, s.sh(t, "cd "+dbDir+"; tr = ' ' <"+file+" | grep -o '"+key+" [0-9]*' | head -n 1"), key))
	}
	borrowedMiB := memMiB * 7 / 10
	// These scripts hold memory in one large process, and in many small processes.
	const hold = "dd if=/dev/zero bs=%dM count=1 2>/dev/null | { head -c 1 >/dev/null; touch /dev/shm/%s; exec sleep 3600; }"
	scripts := []string{
		fmt.Sprintf(hold, borrowedMiB, "full"),
		fmt.Sprintf("for i in $(seq %d); do "+hold+" & until [ -e /dev/shm/$i ]; do sleep 0.01; done; done; wait", borrowedMiB/20, 20, "$i"),
	}
	var longestStall, longestQuery time.Duration
	for round := range 20 {
		kind, agentStopped := round/2%len(scripts), round%2 == 1
		borrower := s.startTask(t, fmt.Sprint("borrower", round), []string{
			"--preemptible", "--cpus=0.01", "--cpu-limit=2", fmt.Sprint("--mem=", borrowedMiB+64),
		}, "sh", "-c", scripts[kind])
		s.sh(t, fmt.Sprintf("until read used <%s/memory.current; [ $used -gt %d ]; do sleep 0.3; done",
			s.cgroup(t, borrower), borrowedMiB<<20/20*19))
		if agentStopped {
			s.signal(t, "STOP")
		}
		stalled := -counter("memory.pressure", "total")
		// The count comes from a function, because PostgreSQL would copy a constant. 16 MiB are left for the server itself.
		jump := fmt.Sprintf("select octet_length(repeat(repeat('x', 1 << 20), n)) from generate_series(%d, %[1]d) n", memMiB-16)
		query, err := slowestQueryDuring(t.Context(), prober, func() error { return jumper.Exec(t.Context(), jump).Close() })
		if agentStopped {
			s.signal(t, "CONT")
		}
		if err != nil {
			t.Fatalf("round %d: PostgreSQL failed: %v\n%s", round, err, s.sh(t, "dmesg | grep -i 'killed process' | tail -n 20"))
		}
		stall := time.Duration(stalled+counter("memory.pressure", "total")) * time.Microsecond
		longestStall, longestQuery = max(longestStall, stall), max(longestQuery, query)
		t.Logf("round %d, script %d, agent stopped: %t: stalled for %v, slowest query %v", round, kind, agentStopped, stall, query)
		s.expectPreemption(t, borrower)
	}
	t.Logf("PostgreSQL reserved %d MiB, and its peak was %s bytes. Its longest stall for memory was %v, and its slowest query took %v",
		memMiB, s.sh(t, "cat "+dbDir+"/memory.peak"), longestStall, longestQuery)
	if kills := counter("memory.events", "oom_kill"); kills > 0 {
		t.Errorf("the kernel has killed %d of PostgreSQL's processes", kills)
	}
}

// TestSharedMemoryOfBorrower checks that the agent preempts a borrower whose shared memory reaches into an idle reservation, because
// the kernel could not take it back in time.
func TestSharedMemoryOfBorrower(t *testing.T) {
	testenv.Long(t)
	s, memMiB := startLender(t, "shared")
	s.startTask(t, "owner", []string{"--cpus=0.5", fmt.Sprint("--mem=", memMiB), "--kill-grace=1ms"}, "sleep", "3600")
	r := s.mezzo(t, "run", "--detach", "--name=mapper", "--preemptible", "--host-files", "--cpus=0.01", "--cpu-limit=2", "--mem=600", "--",
		"python3", "-c", "import mmap, time; m = mmap.mmap(-1, 500 << 20, mmap.MAP_SHARED | mmap.MAP_POPULATE); time.sleep(3600)")
	if r.code != 0 {
		t.Fatalf("mezzo run: %+v", r)
	}
	end := s.expectPreemption(t, s.await(t, "the borrower has a task", func(c *usage.Cluster) *usage.TaskUsage {
		if u := byName(c, "mapper"); u.GetUsed() != nil {
			return u
		}
		return nil
	}))
	if !strings.Contains(end.GetMessage(), "in shared memory, a tmpfs or kernel buffers") {
		t.Errorf("the borrower's message does not name its shared memory: %v", end)
	}
}

// signal sends a signal, such as "STOP", to `mezzo local`.
func (s *suite) signal(t *testing.T, name string) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.local.Signal(t.Context(), name); err != nil {
		t.Fatal(err)
	}
}

// slowestQueryDuring sends trivial queries while f runs, and returns the duration of the slowest.
func slowestQueryDuring(ctx context.Context, conn *pgconn.PgConn, f func() error) (slowest time.Duration, err error) {
	done := make(chan error, 1)
	go func() { done <- f() }()
	for {
		select {
		case err := <-done:
			return slowest, err
		case <-time.After(50 * time.Millisecond):
		}
		start := time.Now()
		if err := conn.Exec(ctx, "select 1").Close(); err != nil {
			return 0, err
		}
		slowest = max(slowest, time.Since(start))
	}
}

// packPostgres runs in a scratch directory, with the path of the server as $0. It writes the server, its libraries and a new database
// to postgres.tar. An emulated CPU would need minutes for initdb, or to import these files as an image.
const packPostgres = `umask 022; chmod 755 . ..; bin=$(dirname "$0")
mkdir -p root/lib "root$bin/../lib"
cp -r --parents "$0" /usr/share/postgresql/*/timezonesets root
ln -s ".$0" root/postgres
cp $(ldd "$0" | grep -o '=> /[^ ]*' | cut -c4- | grep -v '/lib[cm]\.so') root/lib
install -d -o nobody -m 700 root/data
setpriv --reuid=nobody "$bin/initdb" --pgdata=root/data --username=postgres --auth=trust --no-locale --wal-segsize=1 --no-sync
printf '%s\n' timezone=GMT log_timezone=GMT "unix_socket_directories=''" "listen_addresses='127.0.0.1'" shared_buffers=4MB jit=off \
	autovacuum=off fsync=off >>root/data/postgresql.conf
rm -r root/data/base/1 root/data/base/4 # the templates
tar -C root -cf postgres.tar .`

// startPostgres runs this machine's PostgreSQL on the node, as a task with these flags.
func (s *suite) startPostgres(t *testing.T, flags ...string) *usage.TaskUsage {
	t.Helper()
	testenv.NeedRoot(t, "runs initdb as another user")
	servers, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres")
	if len(servers) == 0 {
		t.Fatal("PostgreSQL is not installed: run `test/deps.sh long`")
	}
	pack := exec.CommandContext(t.Context(), "sh", "-ec", packPostgres, servers[0])
	pack.Dir = t.TempDir()
	if out, err := pack.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	const dir = installDir + "/postgres"
	if err := s.node.Push(t.Context(), filepath.Join(pack.Dir, "postgres.tar"), dir+".tar"); err != nil {
		t.Fatal(err)
	}
	s.sh(t, "rm -rf "+dir+"; mkdir "+dir+"; tar -C "+dir+" -xf "+dir+".tar; rm "+dir+".tar")
	const script = "cp -r " + dir + "/data .; chmod 700 data; LD_LIBRARY_PATH=" + dir + "/lib exec " + dir + "/postgres -D data"
	args := append([]string{"run", "--detach", "--name=db", "--host-files", "--user=nobody"}, flags...)
	if r := s.mezzo(t, append(args, "--", "sh", "-ec", script)...); r.code != 0 {
		t.Fatalf("mezzo run: %+v", r)
	}
	return s.awaitApp(t, "db")
}

// connectPostgres waits until the PostgreSQL on the node accepts a connection.
func (s *suite) connectPostgres(t *testing.T) (conn *pgconn.PgConn) {
	t.Helper()
	cfg, err := pgconn.ParseConfig("postgres://postgres@127.0.0.1:5432/postgres?sslmode=disable")
	if err != nil {
		t.Fatal(err)
	}
	cfg.DialFunc = s.node.Dial
	s.sh(t, "until grep -q ':1538 00000000:0000 0A' /proc/net/tcp; do sleep 1; done") // It listens on port 5432.
	testenv.Until(t, "PostgreSQL accepts a connection", func() bool {
		conn, err = pgconn.ConnectConfig(t.Context(), cfg)
		return err == nil
	})
	t.Cleanup(func() { _ = conn.Close(context.WithoutCancel(t.Context())) })
	return conn
}
