package faults

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/images/imagetest/apps"
	"mezzo/test/harness/netns"
	"mezzo/test/harness/workloads"
)

// TestPostgres runs a stock-style PostgreSQL on a persistent volume, launched as Marathon does it. A
// client inserts rows all the time. After each event, every committed row must be there.
func TestPostgres(t *testing.T) {
	image := apps.Image(t, apps.Postgres)
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		c := netns.StartCluster(n, netns.Options{Agents: 2})
		db := &database{Cluster: c, t: t, image: image, host: c.Agents[0]}
		db.framework = startFramework(t, c, "db", v1.FrameworkInfo_Capability_PARTITION_AWARE)
		db.launch()
		db.query("create table if not exists rows (n int)")
		repeat(t, 50*time.Millisecond, db.insert)
		db.keepsRows("the first start")

		// The image was unpacked seconds ago, so it too is at risk.
		db.host.PowerOff()
		db.host.Boot()
		db.host.Start()
		db.launch()
		db.keepsRows("the agent's loss of power")

		c.Mezzo("kill", db.task.id())
		db.launch()
		db.keepsRows("a graceful stop")
		db.wantNoCrash()

		c.Mezzo("exec", db.task.id(), "touch", "/tmp/slow")
		const slowChecks = "select pid from pg_stat_activity where wait_event = 'PgSleep'"
		c.Until("the health check is slow", func() bool { return len(db.query(slowChecks)) > 0 })
		c.Mezzo("exec", db.task.id(), "rm", "/tmp/slow")
		c.Until("no process of the slow check is left", func() bool { return db.host.Processes("^psql.*pg_sleep") == "" })
		db.keepsRows("a slow health check")
		db.wantNoCrash()

		c.Mezzo("drain", db.host.Name)
		maintain(c, db.host)
		db.launch()
		db.keepsRows("maintenance")
		db.wantNoCrash()

		move(db.host)
		db.keepsRunning()
		db.keepsRows("a new IP address")

		c.Leader().PowerOff()
		db.keepsRunning()
		db.keepsRows("the leader's loss of power")

		c.Mezzo("kill", db.task.id())
		db.launch()
		db.keepsRows("a restart under the new leader")
		db.wantNoCrash()
	})
}

// database is a PostgreSQL server, and its client's view of it.
type database struct {
	*netns.Cluster
	t         *testing.T
	image     string
	host      *netns.Host
	framework *framework
	task      *task // the newest one
	attempts  int   // the number of inserts that were tried; only insert uses it

	mu        sync.Mutex // guards committed
	committed []string   // the values whose insertion the server has acknowledged
}

// launch waits until the previous server has ended, and starts the next one on the same volume.
func (db *database) launch() {
	db.t.Helper()
	if db.task != nil {
		db.Until("the previous server has ended", db.task.ended)
	}
	db.task = db.framework.run(db.t, db.Cluster, "postgres", func() *task {
		if db.task == nil {
			return &task{info: db.taskInfo(), on: db.host, create: true, disk: 200}
		}
		return &task{info: db.taskInfo(), volume: db.task.volume}
	})
}

func (db *database) taskInfo() *v1.TaskInfo {
	// The shell stays as the parent of psql, so that psql is an orphan if only the shell is killed.
	const slowOnDemand = "if [ -e /tmp/slow ]; then psql -U postgres -c 'select pg_sleep(3600)' && true; fi"
	return &v1.TaskInfo{
		Command: &v1.CommandInfo{Shell: new(false), Environment: environment("POSTGRES_PASSWORD", db.Secret)},
		Container: &v1.ContainerInfo{
			Type: v1.ContainerInfo_DOCKER.Enum(), Docker: &v1.ContainerInfo_DockerInfo{Image: &db.image},
			Volumes: []*v1.Volume{{HostPath: new("data"), ContainerPath: new(apps.PostgresData), Mode: v1.Volume_RW.Enum()}},
		},
		KillPolicy: &v1.KillPolicy{GracePeriod: &v1.DurationInfo{Nanoseconds: new(int64(time.Minute))}},
		HealthCheck: &v1.HealthCheck{
			Type: v1.HealthCheck_COMMAND.Enum(), Command: &v1.CommandInfo{Value: new(slowOnDemand)},
			DelaySeconds: new(0.0), IntervalSeconds: new(1.0), TimeoutSeconds: new(4.0), ConsecutiveFailures: new(uint32(1000)),
		},
	}
}

// try runs one statement on a new connection, and returns the first column of its result.
func (db *database) try(ctx context.Context, sql string) (values []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	return workloads.SQL(ctx, db.host.Name, db.Secret, sql)
}

// query is like try, but repeats the statement until the server answers.
func (db *database) query(sql string) (values []string) {
	db.t.Helper()
	db.Until("PostgreSQL answers: "+sql, func() bool {
		var err error
		values, err = db.try(db.t.Context(), sql)
		if db.task.ended() || err != nil && strings.Contains(err.Error(), "does not exist") {
			db.t.Fatalf("%s: %v\n%v\n%s", sql, err, db.task, db.log())
		}
		return err == nil
	})
	return values
}

func (db *database) insert(ctx context.Context) {
	db.attempts++
	value := strconv.Itoa(db.attempts)
	if _, err := db.try(ctx, "insert into rows values ("+value+")"); err == nil {
		db.mu.Lock()
		defer db.mu.Unlock()
		db.committed = append(db.committed, value)
	}
}

func (db *database) committedRows() []string {
	db.mu.Lock()
	defer db.mu.Unlock()
	return slices.Clone(db.committed)
}

// keepsRows checks that the table has all committed rows, and takes new ones.
func (db *database) keepsRows(event string) {
	db.t.Helper()
	want := db.committedRows()
	got := db.query("select n from rows")
	for _, value := range want {
		if !slices.Contains(got, value) {
			db.t.Fatalf("row %s is lost after %s", value, event)
		}
	}
	db.Logf("all %d committed rows are there after %s", len(want), event)
	db.Until("more rows are committed", func() bool { return len(db.committedRows()) >= len(want)+5 })
}

// keepsRunning checks that the server's task is still the same, and that commands reach it.
func (db *database) keepsRunning() {
	db.t.Helper()
	db.Until("mezzo exec reaches the task", func() bool {
		return db.SpawnMezzo("exec", db.task.id(), "true").Wait() == 0 || db.task.ended() || db.host.Daemon.Ended()
	})
	if !db.task.running() || db.host.Daemon.Ended() {
		db.t.Fatalf("the task or its agent has ended: %v", db.task)
	}
	db.wantNoCrash()
}

// wantNoCrash checks that the previous server has shut down cleanly, and that this one has not crashed.
func (db *database) wantNoCrash() {
	db.t.Helper()
	var log string
	db.Until("the log shows the start", func() bool {
		log = db.log()
		return strings.Contains(log, "ready to accept connections")
	})
	if !strings.Contains(log, "database system was shut down at") || strings.Contains(log, "not properly shut down") {
		db.t.Fatalf("PostgreSQL had to recover from a crash:\n%s", log)
	}
}

func (db *database) log() string {
	p := db.SpawnMezzo("logs", db.task.id())
	p.Wait()
	return p.Output()
}
