package faults

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	v1 "mezzo/api/mesos/v1"
	"mezzo/replog/state/remote"
	"mezzo/test/harness/netns"
)

// workload keeps a cluster busy while faults hit it. It has two frameworks with short tasks, long
// tasks and volumes, an attached `mezzo run`, quotas set from the command line, and a counter in a
// state variable.
type workload struct {
	*netns.Cluster // the cluster under test
	t              *testing.T

	aware, plain *framework     // only the first has the capability PARTITION_AWARE
	long         []*task        // one of each framework on each agent; they run until hold is closed
	attached     *netns.Process // a `mezzo run` that prints numbers until hold is closed
	hold         *os.File       // a locked file
	state        *remote.Client // has the default settings
	stopTrickle  func()         // ends the submission of short tasks

	// endsTasks is set by faults that end running tasks, such as an agent's loss of power. After
	// any other fault, the long tasks and the attached one must finish normally.
	endsTasks bool

	mu        sync.Mutex // guards the fields below
	quotas    []string   // roles whose quota was acknowledged
	counter   int        // the highest acknowledged value of the counter
	lastStore time.Time  // when the last successful store of the counter was sent
}

func startWorkload(t *testing.T, c *netns.Cluster) *workload {
	w := &workload{Cluster: c, t: t}
	var err error
	w.hold, err = os.Create(filepath.Join(c.Dir, "hold"))
	check(t, err)
	check(t, syscall.Flock(int(w.hold.Fd()), syscall.LOCK_EX))
	w.state, err = remote.New(remote.Config{
		Masters: strings.Split(c.MasterList, ","), Token: c.Secret,
		Dial: []grpc.DialOption{grpc.WithTransportCredentials(credentials.NewTLS(c.TLS))},
	})
	check(t, err)

	count := fmt.Sprintf("i=0; until flock -sw1 %s true; do echo $((i+=1)); done; echo last", w.hold.Name())
	w.attached = w.spawnRun("attached", count)
	w.aware = startFramework(t, c, "aware", v1.FrameworkInfo_Capability_PARTITION_AWARE)
	w.plain = startFramework(t, c, "plain")
	for _, a := range c.Agents {
		for _, f := range w.frameworks() {
			w.long = append(w.long, f.run(t, c, "long", func() *task { return w.task(a, f == w.aware, "flock -s "+w.hold.Name()+" true") }))
		}
	}
	c.Until("mezzo run prints", func() bool { return w.attached.Stdout.String() != "" || w.attached.Ended() })

	w.awaitReplicas()

	repeat(t, 200*time.Millisecond, w.increment)
	round := 0
	w.stopTrickle = repeat(t, 2*time.Second, func(context.Context) {
		round++
		if f := w.frameworks()[round%2]; f.waiting() < 2 {
			f.submit("short", w.task(nil, round%3 == 0, "sleep 1"))
		}
	})
	repeat(t, 3*time.Second, func(ctx context.Context) { w.setQuota(ctx) })
	return w
}

func (w *workload) frameworks() []*framework { return []*framework{w.aware, w.plain} }

// journalPath returns the file in which all tasks record their start and end. No fault affects it.
func (w *workload) journalPath() string { return filepath.Join(w.Dir, "journal") }

// journaled returns a script that runs body, and records the start and the end of $TASK in the journal.
func (w *workload) journaled(body string) string {
	return fmt.Sprintf(`note() { echo $1 $TASK $(date +%%s%%N) >>%s; }; note start; %s; note end`, w.journalPath(), body)
}

// task returns a task that runs a shell script. With a volume, it first saves its ID there.
func (w *workload) task(on *netns.Host, withVolume bool, body string) *task {
	if withVolume {
		body = "echo $TASK >data/proof && sync data/proof data || exit 9; note saved; " + body
	}
	return &task{on: on, create: withVolume, info: &v1.TaskInfo{Command: &v1.CommandInfo{Value: new(w.journaled(body))}}}
}

// spawnRun starts a `mezzo run` of a shell script. The name must be unique.
func (w *workload) spawnRun(name, body string) *netns.Process {
	return w.SpawnMezzo("run", "--name="+name, "--env=TASK="+name, "--host-files", "--", "sh", "-c", w.journaled(body))
}

// increment adds one to the counter. It fails the test if the counter has gone back.
func (w *workload) increment(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	v, err := w.state.Fetch(ctx, "test/counter")
	if err != nil {
		return
	}
	n, _ := strconv.Atoi(string(v.Value())) // a new variable is empty
	sent := time.Now()
	_, stored, _ := w.state.Store(ctx, v.Mutate([]byte(strconv.Itoa(n+1))))
	w.mu.Lock()
	defer w.mu.Unlock()
	if n < w.counter {
		w.t.Errorf("the counter is %d after %d was acknowledged", n, w.counter)
	}
	if stored {
		w.counter = n + 1
		w.lastStore = sent
	}
}

func (w *workload) storedSince(when time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.lastStore.After(when)
}

// setQuota sets the quota of a new role from the command line, and reports whether that worked.
func (w *workload) setQuota(ctx context.Context) bool {
	role := fmt.Sprint("q", time.Now().UnixNano())
	p := w.SpawnMezzo("roles", "quota", "set", role, "--limit=cpus:1", "--force")
	defer context.AfterFunc(ctx, func() { p.Signal(syscall.SIGKILL) })()
	if p.Wait() != 0 {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.quotas = append(w.quotas, role)
	return true
}

// background runs f until the test ends or calls stop, which waits for f to return.
func background(t *testing.T, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { f(ctx) })
	stop = func() {
		cancel()
		wg.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// repeat is like background, but calls f again after each pause.
func repeat(t *testing.T, pause time.Duration, f func(context.Context)) (stop func()) {
	return background(t, func(ctx context.Context) {
		for ctx.Err() == nil {
			f(ctx)
			select {
			case <-time.After(pause):
			case <-ctx.Done():
			}
		}
	})
}

// lasts lets a fault go on for a while. The duration is part of the fault: no check depends on it.
func lasts(d time.Duration) { <-time.After(d) }

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
