package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"

	"mezzo/agent/core"
	"mezzo/agent/core/task"
	"mezzo/agent/inbox"
	plan "mezzo/agent/launch"
	"mezzo/agent/masterlink/lease"
	"mezzo/agent/volume"
	"mezzo/agent/volume/checkpoints"
	"mezzo/agent/workdir"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/wire/checkpoint"
	"mezzo/api/wire/reach"
	"mezzo/containerizer"
	"mezzo/containerizer/tasknet"
	"mezzo/internal/pause"
)

// machine runs a Runner with its real hooks, leases and volumes. It plays the loop, the Runtime, the Disk and the Network.
type machine struct {
	Runtime // nil; the tests need only some methods
	t       *testing.T
	dir     string
	runner  *Runner
	stop    func()
	events  chan core.Event
	exit    chan struct{} // close it to end all containers
	// at is called at each of the runtimePoints of a launch, which fails with its error.
	at func(ctx context.Context, point string) error
	// diskErr is the result of AddVolume.
	diskErr error

	held  sync.Map                           // what the fakes have handed out, as strings
	added atomic.Int32                       // the calls of AddVolume
	spec  atomic.Pointer[containerizer.Spec] // of the latest launch
}

func newMachine(t *testing.T) *machine {
	m := &machine{t: t, dir: t.TempDir(), events: make(chan core.Event, 100), exit: make(chan struct{})}
	m.at = func(context.Context, string) error { return nil }
	m.start()
	return m
}

// stalledJournal never commits, so the work on a persistent volume never ends.
type stalledJournal struct{}

func (stalledJournal) SaveVolume(string, *checkpoint.Volume) {}
func (stalledJournal) AfterCommit(func())                    {}
func (stalledJournal) OrphanedVolumes() map[string]bool      { return nil }

// start starts an agent process that knows some containers.
func (m *machine) start(known ...ids.ContainerID) {
	loop, log := inbox.New(func(context.Context) (string, bool) { return "", false }), slog.New(slog.DiscardHandler)
	leases, err := lease.Open(m.dir + "/leases")
	m.must(err)
	m.held.Delete("socket") // it has ended with the earlier process
	store := volume.Open(volume.Config{
		WorkDir: m.dir, Log: log, Inbox: loop, Journal: stalledJournal{},
		Gone: func(ctx context.Context, id ids.ContainerID) bool { return m.runner.Gone(ctx, id) },
	})
	m.runner = New(Config{
		Generation: func(string) uint64 { return 0 },
		Inbox:      loop, Log: log, WorkDir: m.dir, Runtime: m, Leases: leases, Volumes: store, Disk: m,
		Step: func(e core.Event) { m.events <- e }, Refusal: func() error { return nil },
		OnExit: func(ids.ContainerID, *Container, containerizer.Termination) {},
		Network: Network{
			Reach:       func(_, _ string) reach.Rules { return reach.Rules{} },
			Serve:       func(ids.ContainerID, string) error { return m.hold("socket") },
			StopServing: func(ids.ContainerID) { m.held.Delete("socket") },
		},
	})
	_, orphans, err := m.runner.Recover(m.t.Context(), known)
	m.must(errors.Join(err, m.runner.RemoveOrphans(m.t.Context(), orphans)))
	store.Start()
	var running sync.WaitGroup
	running.Go(func() {
		for {
			select {
			case job := <-loop.Jobs():
				job()
			case <-loop.Done():
				return
			}
		}
	})
	m.stop = sync.OnceFunc(func() { loop.Close(); running.Wait() })
	m.t.Cleanup(m.stop)
}

func (m *machine) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

// do runs a job on the loop, and waits until all workers have ended or wait themselves.
func (m *machine) do(job func()) {
	m.runner.loop.PostResult(job)
	synctest.Wait()
}

// next returns the next event of type E for the core.
func next[E core.Event](m *machine) E {
	m.t.Helper()
	for {
		select {
		case e := <-m.events:
			if e, ok := e.(E); ok {
				return e
			}
		case <-time.After(24 * time.Hour):
			m.t.Fatalf("the core gets no %T", *new(E))
		}
	}
}

func (m *machine) hold(what string) error {
	m.held.Store(what, true)
	return nil
}

func (m *machine) Admit(ctx context.Context, _ core.Launch) (context.Context, func(), error) {
	return ctx, func() { m.held.Delete("disk") }, m.hold("disk")
}

func (m *machine) AddVolume(context.Context, core.Launch, string) error {
	m.added.Add(1)
	return m.diskErr
}

func (*machine) AddCache(context.Context, core.Launch, string) error { return nil }

var runtimePoints = []string{"pull", "anonymous volume", "created", "network", "starting", "named volume"}

// Launch calls back into the hooks. After an error it leaves its container, as the containerizer does if containerd is down.
func (m *machine) Launch(ctx context.Context, s containerizer.Spec) (containerizer.Launched, error) {
	m.spec.Store(&s)
	fill := func(point string) func(string) error {
		return func(dir string) error { return cmp.Or(os.Mkdir(dir, 0o755), m.at(ctx, point)) }
	}
	var source string
	for _, step := range []func() error{
		func() error { return s.WhileWaiting(ctx, func() error { return m.at(ctx, "pull") }) },
		func() (err error) { source, err = s.VolumeManager.Prepare(ctx, "/cache"); return err },
		func() error { return s.CreateVolume(source, fill("anonymous volume")) },
		func() error { return cmp.Or(m.hold("container"), m.at(ctx, "created")) },
		func() error { return cmp.Or(s.NetworkReady(ctx, m.Network(s.ID)), m.at(ctx, "network")) },
		func() error { return cmp.Or(s.VolumeManager.Starting(ctx), m.at(ctx, "starting")) },
		func() error { return s.CreateVolume(s.Mounts[0].Source, fill("named volume")) }, // last, because it rightly stays
	} {
		if err := step(); err != nil {
			return containerizer.Launched{}, err
		}
	}
	return containerizer.Launched{PID: 7}, nil
}

func (m *machine) Network(ids.ContainerID) *tasknet.Namespace { return &tasknet.Namespace{} }

func (m *machine) WaitAndTell(ctx context.Context, _ ids.ContainerID, _ func()) (containerizer.Termination, error) {
	select {
	case <-m.exit:
	case <-ctx.Done():
	}
	return containerizer.Termination{}, ctx.Err()
}

// Destroy ignores the end of its context, as the containerizer does.
func (m *machine) Destroy(context.Context, ids.ContainerID) error {
	m.held.Delete("container")
	return nil
}

func (m *machine) User(context.Context, ids.ContainerID) (string, error) {
	if _, ok := m.held.Load("container"); !ok {
		return "", errs.NotFound
	}
	return "root", nil
}

func (m *machine) Recover(ctx context.Context, known []ids.ContainerID) (adopted, orphans []ids.ContainerID, err error) {
	if _, err := m.User(ctx, "c"); err == nil && len(known) == 0 {
		orphans = []ids.ContainerID{"c"}
	}
	return known, orphans, nil
}

var owner = workdir.Owner{Role: "shop", Principal: "team:shop"}

// launch launches a container with a lease, a named and an anonymous volume, a checkpoint, and a socket for the agent.
func (m *machine) launch(id ids.ContainerID) {
	p := plan.Plan{
		Principal: owner.Principal, NamedDir: workdir.NamedVolumesDir(m.dir, owner), NamedVolumes: []string{"db"}, AnonymousPrefix: "web",
		ServeInside: true, Checkpoint: labels.CheckpointClaim{Copy: string(id)},
	}
	p.Spec = containerizer.Spec{ID: id, Mounts: []containerizer.Mount{{Source: plan.NamedPath(p.NamedDir, "db")}}}
	e := core.Launch{Container: id, Dir: "containers/" + string(id), Plan: p, Lease: time.Hour, LeaseFrom: lease.Uptime()}
	m.do(func() { m.runner.Launch(e) })
}

// wantLeft checks all that containers have, except their sandboxes.
func (m *machine) wantLeft(want ...string) {
	m.t.Helper()
	synctest.Wait()
	var left []string
	for what := range m.held.Range {
		left = append(left, what.(string))
	}
	for what, pattern := range map[string]string{
		"lease": "leases/*", "volume": "volumes/named/@*/*/*", "record": "volumes/named/anonymous/*", "trash": "volumes/named/.*",
		"checkpoint": "volumes/named/checkpoints/*/*",
	} {
		found, _ := fs.Glob(os.DirFS(m.dir), pattern)
		left = append(left, slices.Repeat([]string{what}, len(found))...)
	}
	if slots := only[slotHook](m.runner.hooks)[0]; slots.active.Len(owner.Principal)+slots.open.Len(owner.Principal) > 0 {
		left = append(left, "slot")
	}
	if len(m.runner.Containers()) > 0 {
		left = append(left, "entry")
	}
	store := m.runner.cfg.Volumes
	ctx, cancel := context.WithTimeout(m.t.Context(), time.Millisecond)
	defer cancel()
	named, anonymous := store.Named(owner, "db"), store.Named(owner, spec.AnonymousName("web", "/cache"))
	if unlock, err := store.Lock(ctx, nil, named.Dir, anonymous.Dir); err != nil {
		left = append(left, "lock")
	} else {
		unlock()
	}
	slices.Sort(left)
	if !slices.Equal(left, want) {
		m.t.Errorf("left: %q, want %q", left, want)
	}
}

type hookFunc func(*launch) error

func (f hookFunc) prepare(l *launch) error { return f(l) }

// TestLaunchLeavesNothing ends a launch after each hook, and at each point at which the Runtime calls back into one.
func TestLaunchLeavesNothing(t *testing.T) {
	points := []string{"before the hooks"}
	for _, h := range (&Runner{cfg: Config{Volumes: &volume.Store{}}}).newHooks() {
		points = append(points, fmt.Sprintf("after %T", h))
	}
	broken := errors.New("broken")
	for i, point := range slices.Concat(points, runtimePoints) {
		run := func(how string, story func(m *machine, fail chan<- error)) {
			t.Run(point+"/"+how, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					m, fail, reached := newMachine(t), make(chan error), false
					m.at = func(ctx context.Context, here string) error {
						if here != point {
							return nil
						}
						reached = true
						select {
						case err := <-fail:
							return err
						case <-ctx.Done():
							return ctx.Err()
						}
					}
					if i < len(points) {
						m.runner.hooks = slices.Insert(m.runner.hooks, i, hook(hookFunc(func(l *launch) error { return m.at(l.ctx, point) })))
					}
					m.launch("c")
					if !reached {
						t.Fatalf("the launch ends earlier: %v", next[core.LaunchFailed](m).Err)
					}
					story(m, fail)
					m.wantLeft()
				})
			})
		}
		wantFailure := func(m *machine, want error) {
			if got := next[core.LaunchFailed](m).Err; !errors.Is(got, want) {
				m.t.Errorf("the launch fails with %v, want %v", got, want)
			}
		}
		run("fails", func(m *machine, fail chan<- error) {
			fail <- broken
			wantFailure(m, broken)
		})
		run("is killed", func(m *machine, _ chan<- error) {
			m.do(func() { m.runner.Act(core.Act{Container: "c", Do: task.AbortLaunch}) })
			wantFailure(m, context.Canceled)
		})
		run("loses its agent", func(m *machine, _ chan<- error) {
			_, existed := m.held.Load("container")
			m.stop()
			if _, exists := m.held.Load("container"); existed && !exists {
				m.t.Error("the container is gone, so the next process can't know whether its command began")
			}
			if _, err := os.Stat(m.dir + "/leases/c"); i > 0 && err != nil {
				m.t.Errorf("the next process could not continue the launch: %v", err)
			}
			m.must(checkpoints.Open(m.dir).Sweep(time.Now().Add(2*time.Hour), func(string) (func(), bool) { return func() {}, true }))
			m.start()
			<-time.After(time.Minute) // for the sweep of anonymous volumes
		})
	}
}

// TestLife follows a container from its launch, through a restart of the agent, to its removal.
func TestLife(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(t)
		m.launch("c")
		if e := next[core.Launched](m); e.PID != 7 || len(e.Volumes) != 1 {
			t.Errorf("got %+v, want the process and the anonymous volume", e)
		}
		running := []string{"checkpoint", "container", "entry", "lease", "record", "socket", "volume", "volume"}
		m.wantLeft(running...)

		m.stop()
		m.start("c")
		m.do(func() {
			m.runner.Adopt(core.Adopt{Container: "c", Owner: core.Owner{Executor: "x", Principal: owner.Principal, Checkpoint: "c"}})
		})
		m.wantLeft(running...)

		close(m.exit)
		if e := next[core.Exited](m); len(e.Volumes) != 1 || e.Volumes[0].Written {
			t.Errorf("got %+v, want an unwritten volume", e)
		}
		m.do(func() { m.runner.Act(core.Act{Container: "c", Do: task.Destroy}) })
		m.must(next[core.Destroyed](m).Err)
		m.wantLeft("volume")
	})
}

func TestStalledLaunchesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(t)
		var open atomic.Int64
		m.at = func(ctx context.Context, _ string) error {
			open.Add(1)
			<-ctx.Done()
			return ctx.Err()
		}
		for i := range MaxOpenLaunches + 2 {
			m.launch(ids.ContainerID(fmt.Sprint("c", i)))
		}
		<-time.After(time.Minute)
		if n := open.Load(); n != MaxOpenLaunches {
			t.Errorf("%d launches are under way, want %d", n, MaxOpenLaunches)
		}
	})
}

// TestRestartDuringLongPull checks that a launch survives a restart of containerd, however long it has run.
func TestRestartDuringLongPull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, restarted := newMachine(t), false
		m.at = func(ctx context.Context, _ string) error {
			if restarted {
				return nil
			}
			restarted = true
			_ = pause.For(ctx, time.Hour)
			return errdefs.ErrUnavailable
		}
		m.launch("c")
		next[core.Launched](m)
	})
}
