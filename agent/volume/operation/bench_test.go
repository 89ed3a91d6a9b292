package operation_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"mezzo/api/mezzo/volumes"
	"mezzo/internal/pause"
	"mezzo/internal/testenv"
)

var shrink = flag.Int("shrink", 1, "divides the sizes of BenchmarkDefault")

// BenchmarkDefault prints what default snapshots of large volumes cost PostgreSQL, which runs in the volume "db" and is frozen for each
// of them. This process plays both the volume's agent and the agent that stores the snapshots. Run it with -benchtime=1x.
func BenchmarkDefault(b *testing.B) {
	b.Run("20GiB", func(b *testing.B) {
		m := newMeasurement(b)
		tables := m.writeTables(20 / *shrink)
		m.phase("the first snapshot", "db")
		stop := m.scribble(tables[:min(2, len(tables))])
		m.phase("2 GiB of files are being written", "db")
		stop()
		stop = m.scribble(tables)
		m.phase("all files are being written", "db")
		stop()
	})
	b.Run("MillionFiles", func(b *testing.B) {
		m := newMeasurement(b)
		m.writeFiles("files", 1_000_000 / *shrink)
		m.phase("the first snapshot", "files")
		m.phase("nothing has changed", "files")
		busy, err := os.Create(filepath.Join(m.dir("files"), "log"))
		m.check(err)
		defer m.scribble([]*os.File{busy})()
		m.phase("one file is being written", "files")
	})
	b.Run("200Volumes", func(b *testing.B) {
		m := newMeasurement(b)
		var names []string
		for i := range 200 / *shrink {
			names = append(names, fmt.Sprint("volume", i))
			m.writeFiles(names[i], 100)
		}
		m.phase("the first snapshots", append(names, "db")...)
		m.phase("only the database has changed", append(names, "db")...)
	})
}

// measurement is a site whose task is PostgreSQL.
type measurement struct {
	*site
	conn   *pgconn.PgConn
	latest map[string]string // the ID of each volume's latest snapshot
}

const accounts = 500_000

func newMeasurement(b *testing.B) *measurement {
	programs, _ := filepath.Glob("/usr/lib/postgresql/*/bin")
	account, err := user.Lookup("postgres")
	if len(programs) == 0 || err != nil {
		testenv.Skip(b, "needs Debian's postgresql")
	}
	top := b.TempDir()
	m := &measurement{site: newSite(b, top, newCgroup(b)), latest: map[string]string{}}
	uid, _ := strconv.Atoi(account.Uid)
	data := filepath.Join(m.dir("db"), "postgres")
	m.check(errors.Join(os.Mkdir(data, 0o700), os.Chown(data, uid, -1)))
	for dir := m.dir("db"); strings.HasPrefix(dir, filepath.Dir(top)); dir = filepath.Dir(dir) {
		m.check(os.Chmod(dir, 0o755))
	}
	cgroup, err := os.Open(string(m.task))
	m.check(err)
	defer cgroup.Close()
	command := func(name string, args ...string) *exec.Cmd {
		cmd := exec.Command(filepath.Join(programs[0], name), append(args, "-D", data)...)
		cmd.Dir = "/"
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid)}, UseCgroupFD: true, CgroupFD: int(cgroup.Fd())}
		return cmd
	}
	if out, err := command("initdb", "--no-sync", "--auth=trust").CombinedOutput(); err != nil {
		b.Fatalf("initdb: %v: %s", err, out)
	}
	sockets := filepath.Join(top, "sockets")
	m.check(errors.Join(os.Mkdir(sockets, 0o700), os.Chown(sockets, uid, -1)))
	server := command("postgres", "-h", "", "-k", sockets)
	m.check(server.Start())
	b.Cleanup(func() {
		_ = server.Process.Signal(syscall.SIGQUIT)
		_ = server.Wait()
	})
	testenv.Until(b, "PostgreSQL answers", func() bool {
		m.conn, err = pgconn.Connect(b.Context(), "user=postgres host="+sockets)
		return err == nil
	})
	m.check(m.conn.Exec(b.Context(), fmt.Sprintf("create table accounts as select generate_series(1, %d) id, 0 n, repeat('x', 80) filler; "+
		"create index on accounts (id); checkpoint", accounts)).Close())
	return m
}

// writeTables adds files of 1 GiB to the database's volume. Their pages compress to a sixteenth, which saves disk space.
func (m *measurement) writeTables(count int) (all []*os.File) {
	random, pages := rand.NewChaCha8([32]byte{}), make([]byte, 1<<20)
	for i := range count {
		f, err := os.Create(filepath.Join(m.dir("db"), fmt.Sprint("table", i)))
		m.check(err)
		m.tb.Cleanup(func() { _ = f.Close() })
		for range 1024 {
			for page := range slices.Chunk(pages, 8192) {
				_, _ = random.Read(page[:512])
			}
			_, err := f.Write(pages)
			m.check(err)
		}
		m.check(f.Sync())
		all = append(all, f)
	}
	return all
}

// writeFiles fills a volume with different files of a few bytes, a thousand in each directory.
func (m *measurement) writeFiles(name string, count int) {
	top := m.dir(name)
	for i := range count {
		dir := filepath.Join(top, strconv.Itoa(i/1000))
		if i%1000 == 0 {
			m.check(os.Mkdir(dir, 0o755))
		}
		m.check(os.WriteFile(filepath.Join(dir, strconv.Itoa(i)), fmt.Append(nil, name, i), 0o644))
	}
}

// scribble has a process in the task's cgroup write to the beginning of each file five times per second, until stop.
func (m *measurement) scribble(files []*os.File) (stop func()) {
	cmd := exec.Command("bash", "-c", `echo $$ >"$0/cgroup.procs"; while :; do for f; do echo $RANDOM 1<>"$f"; done; sleep 0.2; done`, string(m.task))
	for _, f := range files {
		cmd.Args = append(cmd.Args, f.Name())
	}
	m.check(cmd.Start())
	return func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
}

// p99During commits 50 updates per second while work runs, and returns their p99 latency. Each latency counts from the time at which
// the update was due, so a pause delays all updates that it has held up.
func (m *measurement) p99During(work func()) time.Duration {
	var latencies []time.Duration
	var client sync.WaitGroup
	ctx, cancel := context.WithCancel(m.tb.Context())
	client.Go(func() {
		for due := time.Now(); time.Until(due) < 0 || pause.For(ctx, time.Until(due)) == nil; due = due.Add(20 * time.Millisecond) {
			if err := m.conn.Exec(m.tb.Context(), fmt.Sprint("update accounts set n = n + 1 where id = ", rand.IntN(accounts))).Close(); err != nil {
				m.tb.Error(err)
				return
			}
			latencies = append(latencies, time.Since(due))
		}
	})
	work()
	cancel()
	client.Wait()
	slices.Sort(latencies)
	return latencies[len(latencies)*99/100].Round(100 * time.Microsecond)
}

// phase takes a default snapshot of each volume, one after the other as a team's scheduler does, and prints the figures. It allows any
// pause, to show how long that is.
func (m *measurement) phase(what string, names ...string) {
	alone := m.p99During(func() { _ = pause.For(m.tb.Context(), 5*time.Second) })
	debug.FreeOSMemory()
	m.check(os.WriteFile("/proc/self/clear_refs", []byte("5"), 0)) // resets VmHWM
	began, cpu, paused := time.Now(), m.metric("worker_cpu_seconds_total"), m.metric("pause_seconds_total")
	unchanged := 0
	during := m.p99During(func() {
		for _, name := range names {
			report := m.take(name, volumes.Take{Default: true, MaxPause: 5 * time.Minute, Unless: []string{m.latest[name]}})
			if report.Failure != "" {
				m.tb.Errorf("%s: %s", name, report.Error)
				return
			}
			if m.latest[name] = report.Snapshots[0].ID; report.Snapshots[0].Unchanged {
				unchanged++
			}
		}
	})
	status, _ := os.ReadFile("/proc/self/status")
	_, peak, _ := strings.Cut(string(status), "VmHWM:")
	kib, _ := strconv.Atoi(strings.Fields(peak)[0])
	load, _ := os.ReadFile("/proc/loadavg")
	fmt.Printf("FIGURE %s, %s: %.1f s, %.1f s of the workers' CPU, pause %.2f s, %d unchanged; peak MiB: agent %d, any worker so far %.0f; "+
		"p99 %v, alone %v; load %s\n", m.tb.Name(), what, time.Since(began).Seconds(), m.metric("worker_cpu_seconds_total")-cpu,
		m.metric("pause_seconds_total")-paused, unchanged, kib>>10, m.metric("worker_memory_peak_bytes")/(1<<20), during, alone,
		strings.Fields(string(load))[0])
}
