package runner

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/agent/core"
	"mezzo/agent/core/task"
	"mezzo/agent/fetch"
	plan "mezzo/agent/launch"
	"mezzo/agent/logforward"
	"mezzo/agent/masterlink/lease"
	"mezzo/agent/volume"
	"mezzo/agent/workdir"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/network/request"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/reasons"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/wire/grant"
	"mezzo/api/wire/reach"
	"mezzo/containerizer"
	"mezzo/containerizer/tasknet"
	"mezzo/internal/lanes"
	"mezzo/network"
)

// newLaunch returns a launch of the container "c" that has no slot yet, but can take one.
func newLaunch(t *testing.T) *launch {
	l := &launch{ctx: t.Context(), progress: func(string) {}, slot: &launchSlot{slots: lanes.New(1), lane: "ann"}}
	l.Container, l.Plan.Principal, l.Plan.Role = "c", "ann", "web"
	l.Run = workdir.Run{Agent: "a", Framework: "f", Executor: "e", Container: "c"}
	return l
}

// finish ends a launch with an error, which may be nil.
func (l *launch) finish(err error) {
	l.err = err
	for i := range l.deferred {
		l.deferred[len(l.deferred)-1-i]()
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func exists(path ...string) bool {
	_, err := os.Lstat(filepath.Join(path...))
	return err == nil
}

// TestHookList checks the order that the comments in newHooks explain.
func TestHookList(t *testing.T) {
	const usual = "lease grant predecessor checkpoint slot sandbox checkpointNote volume disk fetch network"
	for logs, want := range map[*logforward.Forwarder]string{nil: usual, {}: usual + " logs"} {
		var names []string
		for _, h := range (&Runner{cfg: Config{Volumes: &volume.Store{}, Logs: logs}}).newHooks() {
			names = append(names, strings.TrimSuffix(strings.TrimPrefix(fmt.Sprintf("%T", h), "runner."), "Hook"))
		}
		equal(t, "the hooks", strings.Join(names, " "), want)
	}
}

func TestLeaseHook(t *testing.T) {
	dir := t.TempDir()
	table, err := lease.Open(dir)
	must(t, err)
	agent, stopAgent := context.WithCancel(t.Context())
	defer stopAgent()
	h := leaseHook{table, agent}
	begin := func(id ids.ContainerID, length, from time.Duration) (*launch, error) {
		l := newLaunch(t)
		l.Container, l.Lease, l.LeaseFrom = id, length, from
		return l, h.prepare(l)
	}
	l, err := begin("none", 0, 0)
	equal(t, "without a lease: an error, a guard, a file", []bool{err != nil, l.Plan.Spec.BeforeStart != nil, exists(dir, "none")}, make([]bool, 3))

	l, err = begin("late", time.Nanosecond, 1)
	equal(t, "a lease that has run out", []error{err, l.Plan.Spec.BeforeStart(t.Context(), 0)}, []error{lease.ErrRunOut, lease.ErrRunOut})
	l.finish(err)
	equal(t, "a failed launch keeps its lease", exists(dir, "late"), false)

	for _, id := range []ids.ContainerID{"runs", "stray", "destroyed", "interrupted"} {
		l, err = begin(id, time.Hour, lease.Uptime())
		must(t, err)
		if id != "interrupted" {
			l.finish(nil)
		}
	}
	stopAgent()
	l.finish(context.Canceled)
	h.undo(t.Context(), "destroyed")
	equal(t, "the lease of a destroyed container stays", exists(dir, "destroyed"), false)
	h.recover([]ids.ContainerID{"runs", "interrupted"})
	equal(t, "the leases that stay", []bool{exists(dir, "runs"), exists(dir, "interrupted"), exists(dir, "stray")}, []bool{true, true, false})

	e := core.Exited{Container: "runs"}
	e.Exit.LeaseEnd = "not asked"
	h.exited(t.Context(), &e)
	equal(t, "the explanation of an ordinary exit", e.Exit.LeaseEnd, "")
}

func TestGrantHook(t *testing.T) {
	for _, row := range []struct {
		uri, image string
		grant      *grant.Grant
		refused    bool
	}{
		{"/etc/shadow", "", nil, true}, {"/etc/shadow", "", grant.Everything(), false}, {"hdfs://h/x", "i", nil, true}, {"hdfs://h/x", "", nil, false},
	} {
		l := newLaunch(t)
		l.Plan.URIs, l.Plan.Spec.Image, l.Plan.Spec.Terms.Grant = []*v1.CommandInfo_URI{{Value: &row.uri}}, row.image, row.grant
		equal(t, fmt.Sprint(row, " is refused"), errors.Is(grantHook{}.prepare(l), errs.Forbidden), row.refused)
	}
}

func TestPredecessorHook(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		end := time.Now().Add(time.Minute)
		h := predecessorHook{exists: func(_ context.Context, id ids.ContainerID) (bool, error) {
			if id == "unknown" {
				return true, errBroken
			}
			return id == "immortal" || id == "old" && time.Now().Before(end), nil
		}}
		shown := map[string]bool{}
		after := func(second ids.ContainerID) error {
			l := newLaunch(t)
			ctx, cancel := context.WithTimeout(l.ctx, time.Hour)
			defer cancel()
			l.ctx, l.progress = ctx, func(what string) { shown[what] = true }
			l.After = []core.Predecessor{{Container: "gone", Why: "first"}, {Container: second, Why: "second"}}
			return h.prepare(l)
		}
		must(t, after("old"))
		equal(t, "it has started too early", time.Now().Before(end), false)
		equal(t, "the progress", shown, map[string]bool{"second": true})
		equal(t, "the errors", []error{after("unknown"), after("immortal")}, []error{errBroken, context.DeadlineExceeded})
	})
}

// TestSlotHook checks that a principal's launches wait for each other, unless they wait for something outside the machine.
func TestSlotHook(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := slotHook{active: lanes.New(1), open: lanes.New(2), removals: newRemovalQueue()}
		prepare := func(principal string) (*launch, error) {
			l := newLaunch(t)
			ctx, cancel := context.WithTimeout(l.ctx, time.Millisecond)
			defer cancel()
			l.ctx = ctx
			l.Plan.Principal, l.Plan.Spec.Limits.Revocable = strings.CutSuffix(principal, " borrows")
			err := h.prepare(l)
			if err != nil {
				l.finish(err)
			}
			return l, err
		}
		_, err := prepare("ann borrows") // No owner waits for it.
		must(t, err)
		first, err := prepare("ann")
		must(t, err)
		_, second := prepare("ann")
		_, other := prepare("bob")
		equal(t, "the same principal, and another", []error{second, other}, []error{context.DeadlineExceeded, nil})

		wait := func(d time.Duration, result error) (during int, err error) {
			err = first.Plan.Spec.WhileWaiting(t.Context(), func() error {
				<-time.After(d)
				during = h.active.Len("ann")
				return result
			})
			return during, err
		}
		for _, row := range []struct {
			d             time.Duration
			result        error
			during, after int
		}{{yieldAfter / 2, nil, 1, 1}, {2 * yieldAfter, nil, 0, 1}, {2 * yieldAfter, errBroken, 0, 0}} {
			during, err := wait(row.d, row.result)
			<-time.After(time.Minute)
			equal(t, fmt.Sprint("a wait of ", row.d), []any{err, during, h.active.Len("ann")}, []any{row.result, row.during, row.after})
		}
		next, err := prepare("ann")
		must(t, err)
		next.slot.yield()
		_, third := prepare("ann")
		equal(t, "more open launches than the limit", third, context.DeadlineExceeded)
		first.finish(nil)
		next.finish(nil)
		equal(t, "what is left", h.active.Len("ann")+h.open.Len("ann"), 0)
	})
}

func TestSandboxHook(t *testing.T) {
	prepare := func(change func(*launch)) (l *launch, dir string, err error) {
		l, dir = newLaunch(t), t.TempDir()
		l.Plan.Dirs = []string{workdir.Tmp, "data"}
		change(l)
		return l, dir, sandboxHook{workDir: dir}.prepare(l)
	}
	l, dir, err := prepare(func(*launch) {})
	equal(t, "a task", []any{err, exists(l.Run.Path(dir), "data"), l.Plan.Spec.Siblings}, []any{nil, true, ""})

	l, dir, err = prepare(func(l *launch) { l.Plan.URIs = make([]*v1.CommandInfo_URI, 1) })
	equal(t, "a task with URIs", []any{err, exists(l.Run.Path(dir), workdir.Tmp), exists(l.Run.Path(dir), "data"), l.Plan.Dirs},
		[]any{nil, true, false, []string{workdir.Tmp, "data"}})

	l, dir, err = prepare(func(l *launch) { l.Dir = "containers/c" })
	equal(t, "a standalone container", []any{err, exists(dir, "containers/c/data"), exists(l.Run.Path(dir))}, []any{nil, true, false})

	_, _, err = prepare(func(l *launch) { l.Run.Executor = ".." })
	equal(t, "an unsafe ID fails", err != nil, true)

	for _, nestedDir := range []string{"", "containers/c"} {
		l, dir, err = prepare(func(l *launch) { l.Dir, l.Plan.ParentDirs = nestedDir, []string{"shared"} })
		equal(t, "the directory in the group's sandbox", []any{err, exists(l.Run.Path(dir), "shared")}, []any{nil, true})
	}

	l, dir, err = prepare(func(l *launch) { l.Plan.SiblingKey = "key" })
	must(t, err)
	if unix.Setxattr(dir, "user.test", []byte("x"), 0) != nil {
		return // The key and the principal are extended attributes.
	}
	if os.Geteuid() == 0 {
		equal(t, "the sandbox is open to its siblings", l.Plan.Spec.Siblings != "", true)
	}
	// The collector of sandboxes groups them by this attribute of the framework's directory.
	tenant := func(principal string) string {
		l, dir, err := prepare(func(l *launch) { l.Plan.Principal = principal })
		must(t, err)
		framework, _, _ := strings.Cut(l.Run.Path(dir), "/executors/")
		value := make([]byte, 64)
		n, err := unix.Getxattr(framework, "user.mezzo.principal", value)
		must(t, err)
		return string(value[:n])
	}
	ann := tenant("ann")
	equal(t, "the same tenant as ann's", []bool{tenant("ann") == ann, tenant("bob") == ann}, []bool{true, false})
}

// fullDisk is a Disk that refuses launches, or lets the test end them.
type fullDisk struct {
	Disk
	refusal error
	cancel  context.CancelCauseFunc
	done    bool
}

func (d *fullDisk) Admit(ctx context.Context, _ core.Launch) (context.Context, func(), error) {
	ctx, d.cancel = context.WithCancelCause(ctx)
	return ctx, func() { d.done = true }, d.refusal
}

func TestDiskHook(t *testing.T) {
	equal(t, "a refusal", diskHook{&fullDisk{refusal: errBroken}}.prepare(newLaunch(t)), errBroken)
	for _, row := range []struct {
		cause, result error
		emptied       bool
	}{{errs.Exhausted, context.Canceled, true}, {errs.Exhausted, nil, false}, {errBroken, context.Canceled, false}} {
		l, disk := newLaunch(t), &fullDisk{}
		l.Plan.Spec.Sandbox = t.TempDir()
		must(t, errors.Join(os.WriteFile(l.Plan.Spec.Sandbox+"/download", nil, 0o600), diskHook{disk}.prepare(l)))
		disk.cancel(row.cause)
		equal(t, "why the launch ends", context.Cause(l.ctx), row.cause)
		l.finish(row.result)
		equal(t, fmt.Sprint(row, ": the sandbox is empty, the error names the disk, and the admission is over"),
			[]bool{!exists(l.Plan.Spec.Sandbox, "download"), errors.Is(l.err, errs.Exhausted), disk.done}, []bool{row.emptied, row.emptied, true})
	}
}

// inNetwork is a Runtime all of whose containers have one network namespace, which may be nil.
type inNetwork struct {
	Runtime
	ns *tasknet.Namespace
}

func (r inNetwork) Network(ids.ContainerID) *tasknet.Namespace { return r.ns }

type fetchFunc func(fetch.Job) error

func (f fetchFunc) Fetch(_ context.Context, j fetch.Job) error { return f(j) }

func rulesOf(role, principal string) reach.Rules { return reach.Rules{Subject: role + "/" + principal} }

func TestFetchHook(t *testing.T) {
	clusterRange := netip.MustParsePrefix("10.1.0.0/16")
	// download runs the hook, and returns the fetcher's job. The fetcher reports progress, stalls, and returns result.
	download := func(change func(*launch, *fetchHook, *containerizer.SandboxUser), result error) (l *launch, job fetch.Job, err error) {
		l = newLaunch(t)
		l.Plan.URIs, l.Plan.Dirs = []*v1.CommandInfo_URI{{Value: new("/x")}}, []string{"data"}
		l.Plan.Spec.Sandbox, l.Plan.Spec.Terms.Grant = t.TempDir(), grant.Everything()
		must(t, errors.Join(os.WriteFile(l.Plan.Spec.Sandbox+"/stderr", nil, 0o600), l.slot.take(t.Context())))
		h := fetchHook{
			workDir: "/work", runtime: inNetwork{}, log: slog.New(slog.DiscardHandler),
			network: Network{Reach: rulesOf, ClusterRange: func() netip.Prefix { return clusterRange }},
			fetcher: fetchFunc(func(j fetch.Job) error {
				job = j
				j.Progress("half")
				j.Stalled()
				equal(t, "the slots of a stalled download", l.slot.slots.Len("ann"), 0)
				return result
			}),
		}
		user := containerizer.SandboxUser{UID: 1, GID: 2, HostUID: 3, HostGID: 4, Charge: func(int) error { return errBroken }}
		user.HostFiles = func() ([]string, error) { return []string{"/keys"}, nil }
		change(l, &h, &user)
		must(t, h.prepare(l))
		err = l.Plan.Spec.PopulateSandbox(t.Context(), user)
		return l, job, err
	}
	stderr := func(l *launch) string {
		text, _ := os.ReadFile(l.Plan.Spec.Sandbox + "/stderr") // the checks fail if it is missing
		return string(text)
	}
	var shown string
	l, job, err := download(func(l *launch, _ *fetchHook, _ *containerizer.SandboxUser) { l.progress = func(s string) { shown = s } }, nil)
	must(t, err)
	equal(t, "the charge", job.Charge(0), errBroken)
	job.Progress, job.Stalled, job.Charge = nil, nil, nil
	equal(t, "the job", job, fetch.Job{
		Sandbox: l.Plan.Spec.Sandbox, Principal: "ann", UID: 1, GID: 2, User: "1", Hidden: []string{"/work", "/keys"},
		Reach: rulesOf("web", "ann"), ClusterRange: clusterRange, URIs: l.Plan.URIs,
	})
	equal(t, "afterwards: the progress, the log, the slot, the directory and the memory", []any{
		shown, strings.HasSuffix(stderr(l), " [mezzo] half\n"), l.slot.slots.Len("ann"), exists(job.Sandbox, "data"), l.Plan.Spec.PopulateMemBytes,
	}, []any{"half", true, 1, true, fetch.MemoryFor(l.Plan.URIs)})

	l, job, err = download(func(l *launch, _ *fetchHook, u *containerizer.SandboxUser) {
		l.Plan.Spec.User, u.Namespace = "app", os.Stdin
	}, errBroken)
	equal(t, "a mapped user", []any{job.User, job.Mapped}, []any{"app", &fetch.MappedUser{UID: 3, GID: 4, Namespace: os.Stdin}})
	equal(t, "a failure, and its log", []any{err, strings.HasSuffix(stderr(l), " [mezzo] broken\n")}, []any{errBroken, true})

	for name, change := range map[string]func(*launch, *fetchHook, *containerizer.SandboxUser){
		"no network": func(l *launch, _ *fetchHook, _ *containerizer.SandboxUser) { l.Plan.Spec.NoNetwork = true },
		"its own":    func(l *launch, _ *fetchHook, _ *containerizer.SandboxUser) { l.Plan.Spec.Network = &tasknet.Spec{} },
		"its parent's": func(_ *launch, h *fetchHook, _ *containerizer.SandboxUser) {
			h.runtime = inNetwork{ns: &tasknet.Namespace{}}
		},
		"no permission": func(l *launch, _ *fetchHook, _ *containerizer.SandboxUser) { l.Plan.Spec.Terms.Grant = &grant.Grant{} },
	} {
		_, job, _ = download(change, nil)
		equal(t, "the rules of a container's network apply with "+name, job.OwnNetwork, true)
	}

	refuse := func(_ *launch, _ *fetchHook, u *containerizer.SandboxUser) {
		u.HostFiles = func() ([]string, error) { return nil, errs.Forbidden }
	}
	_, job, err = download(refuse, nil)
	equal(t, "a user who may not read the host's files fetches nothing", []any{err, job.Sandbox}, []any{errs.Forbidden, ""})
	_, _, err = download(func(l *launch, h *fetchHook, u *containerizer.SandboxUser) {
		refuse(l, h, u)
		l.Plan.URIs[0].Value = new("http://h/x")
	}, nil)
	equal(t, "that user may download", err, nil)

	victim := filepath.Join(t.TempDir(), "victim")
	must(t, os.WriteFile(victim, nil, 0o600))
	l, _, _ = download(func(l *launch, _ *fetchHook, _ *containerizer.SandboxUser) {
		must(t, errors.Join(os.Remove(l.Plan.Spec.Sandbox+"/stderr"), os.Symlink(victim, l.Plan.Spec.Sandbox+"/stderr")))
	}, nil)
	equal(t, "a file to which a task has linked its stderr", stderr(l), "")

	_, _, err = download(func(l *launch, _ *fetchHook, _ *containerizer.SandboxUser) { l.Plan.Dirs = []string{"stderr/below"} }, nil)
	equal(t, "a directory that can't be made fails the launch", err != nil, true)

	l, _, _ = download(func(l *launch, h *fetchHook, _ *containerizer.SandboxUser) {
		h.fetcher = fetchFunc(func(fetch.Job) error { return nil })
	}, nil)
	l.slot.yield()
	_, err = l.slot.slots.Enter(t.Context(), "ann")
	must(t, err)
	killed, kill := context.WithCancel(t.Context())
	kill()
	l.Plan.URIs[0].Value = new("http://h/x")
	equal(t, "a launch that is killed while it waits for its slot again", l.Plan.Spec.PopulateSandbox(killed, containerizer.SandboxUser{}),
		context.Canceled)

	l = newLaunch(t)
	equal(t, "without URIs", []any{fetchHook{}.prepare(l), l.Plan.Spec.PopulateSandbox == nil}, []any{nil, true})
}

func TestNetworkHook(t *testing.T) {
	var calls []string
	var failure error
	joined, local := &tasknet.Namespace{Dir: "/ns", Cluster: &network.Attachment{}}, &tasknet.Namespace{Dir: "/ns"}
	h := networkHook{log: slog.New(slog.DiscardHandler), network: Network{
		Reach: rulesOf,
		Announce: func(_ context.Context, _ ids.ContainerID, ports []request.Port) error {
			calls = append(calls, fmt.Sprint("announce ", len(ports)))
			return failure
		},
		Serve: func(id ids.ContainerID, path string) error {
			calls = append(calls, fmt.Sprint("serve ", id, path))
			return failure
		},
		StopServing: func(id ids.ContainerID) { calls = append(calls, fmt.Sprint("stop ", id)) },
	}}
	want := func(what, want string) {
		t.Helper()
		equal(t, what, strings.Join(calls, ", "), want)
		calls = nil
	}
	ports := &tasknet.Spec{}
	ports.Request.Ports = make([]request.Port, 2)
	for _, row := range []struct {
		ns             *tasknet.Namespace
		spec           *tasknet.Spec
		nested, inside bool
		failure        error
		want           string
	}{
		{ns: joined, spec: ports, inside: true, want: "announce 2, serve c/ns/net"},
		{ns: joined, want: "announce 0"},
		{ns: joined, nested: true},
		{ns: joined, inside: true, failure: errBroken, want: "announce 0"},
		{ns: local, inside: true, failure: errBroken, want: "serve c/ns/net"},
	} {
		l := newLaunch(t)
		l.Plan.Spec.Network, l.Owner.Nested, l.Plan.ServeInside, failure = row.spec, row.nested, row.inside, row.failure
		must(t, h.prepare(l))
		equal(t, "the rules and the result", []any{l.Plan.Spec.Reach, l.Plan.Spec.NetworkReady(t.Context(), row.ns)},
			[]any{rulesOf("web", "ann"), row.failure})
		want(fmt.Sprintf("%+v", row), row.want)
	}
	executor := core.Adopt{Container: "x", Owner: core.Owner{Executor: "x"}}
	h.runtime = inNetwork{}
	h.adopt(executor)
	h.runtime = inNetwork{ns: local}
	h.adopt(core.Adopt{Container: "task"})
	want("only an executor with a network of its own needs a socket", "")
	h.adopt(executor)
	h.undo(t.Context(), "x")
	want("such an executor", "serve x/ns/net, stop x")
}

type fakeForwarder struct {
	sources map[ids.ContainerID]logforward.Source
	known   []ids.ContainerID
}

func (f *fakeForwarder) Add(id ids.ContainerID, s logforward.Source) { f.sources[id] = s }
func (f *fakeForwarder) End(id ids.ContainerID)                      { delete(f.sources, id) }
func (f *fakeForwarder) EndOthers(known []ids.ContainerID)           { f.known = known }

func TestLogsHook(t *testing.T) {
	f := &fakeForwarder{sources: map[ids.ContainerID]logforward.Source{}}
	h, l := logsHook{f, "/work"}, newLaunch(t)
	l.Owner = core.Owner{Principal: "team:shop", Framework: "f", Task: "t", Sandbox: l.Run, Project: "p", ServiceName: "s", Slot: "1"}
	must(t, h.prepare(l))
	h.adopt(core.Adopt{Container: "forger", Owner: core.Owner{Principal: "eve", Executor: "x", Sandbox: l.Run, Project: "p", ServiceName: "s"}})
	h.adopt(core.Adopt{Container: "exec", Owner: core.Owner{Nested: true}})
	h.adopt(core.Adopt{Container: "ended"})
	h.undo(t.Context(), "ended")
	h.recover([]ids.ContainerID{"c"})
	path := l.Run.Path("/work")
	equal(t, "the forwarder", f, &fakeForwarder{known: []ids.ContainerID{"c"}, sources: map[ids.ContainerID]logforward.Source{
		"c": {Sandbox: path, Labels: logforward.Labels{
			Team: "shop", Principal: "team:shop", Framework: "f", Task: "t", Project: "p", Service: "s", Replica: "1",
		}},
		"forger": {Sandbox: path, Labels: logforward.Labels{Principal: "eve", Task: "x"}},
	}})
}

// TestVolumeHook checks with the real store what TestLife and TestLaunchLeavesNothing don't.
func TestVolumeHook(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(t)
		m.launch("c")
		next[core.Launched](m)
		equal(t, "it may have volumes", m.runner.Containers()["c"].MayHaveVolumes(), true)
		equal(t, "the anonymous volumes that are added to its disk space", m.added.Load(), int32(1))
		equal(t, "the launch keeps seeds", m.spec.Load().SeedKeeper != nil, true)
		equal(t, "the first check of the anonymous volume", len(next[core.VolumesChecked](m).Volumes), 1)

		l := newLaunch(t)
		l.Plan = plan.Plan{ImageVolumes: []string{"data"}}
		equal(t, "an image without the replica's VOLUME fails", anonymousVolumes{launch: l}.CheckImage(nil) != nil, true)

		l = newLaunch(t)
		l.attaches = new(atomic.Bool)
		h := only[volumeHook](m.runner.hooks)[0]
		must(t, h.prepare(l))
		equal(t, "a task that keeps no anonymous volumes has no manager", l.Plan.Spec.VolumeManager == nil, true)
		l.finish(nil)

		l = newLaunch(t)
		l.Plan = plan.Plan{NamedDir: workdir.NamedVolumesDir(m.dir, owner), NamedVolumes: []string{"lost"}, ExistingVolumes: []string{"lost"}}
		equal(t, "a launch without the volume that it needs fails", h.prepare(l) != nil, true)
	})
}

// TestLaunchWaitsForEarlierUsers checks the predecessorHook with the real Runner and the real store.
func TestLaunchWaitsForEarlierUsers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(t)
		prepare := func(change func(*launch)) error {
			l := newLaunch(t)
			ctx, cancel := context.WithTimeout(l.ctx, time.Minute)
			defer cancel()
			l.ctx = ctx
			change(l)
			return only[predecessorHook](m.runner.hooks)[0].prepare(l)
		}
		afterOld := func(l *launch) { l.After = []core.Predecessor{{Container: "old"}} }
		m.do(func() { m.runner.Adopt(core.Adopt{Container: "old"}) })
		close(m.exit)
		equal(t, "while an exited predecessor is not destroyed", prepare(afterOld), context.DeadlineExceeded)
		m.do(func() { m.runner.Act(core.Act{Container: "old", Do: task.Destroy}) })
		equal(t, "afterwards", prepare(afterOld), nil)

		disk := resources.MustParse("disk(web):1").Proto()[0]
		disk.Disk = &v1.Resource_DiskInfo{
			Persistence: &v1.Resource_DiskInfo_Persistence{Id: new("wiped")},
			Volume:      &v1.Volume{ContainerPath: new("data"), Mode: v1.Volume_RW.Enum()},
		}
		destroyed, err := resources.FromProto([]*v1.Resource{disk})
		must(t, err)
		var none resources.Resources
		m.do(func() { m.runner.cfg.Volumes.Persistent.Update(none, none, destroyed) })
		with := func(id string) func(*launch) {
			return func(l *launch) {
				l.Plan.Volumes = []plan.Volume{{Host: "/idle"}, {Host: workdir.DefaultVolume(m.dir, "web", id)}}
			}
		}
		equal(t, "a volume that is not wiped yet, and another", []error{prepare(with("wiped")), prepare(with("other"))},
			[]error{context.DeadlineExceeded, nil})
	})
}

// volumeLaunch returns a launch with the named volume "db", and the volumeHook of a machine.
func volumeLaunch(m *machine, id ids.ContainerID) (*launch, volumeHook) {
	l := newLaunch(m.t)
	l.Container, l.attaches = id, new(atomic.Bool)
	l.Plan = plan.Plan{Role: owner.Role, Principal: owner.Principal, NamedDir: workdir.NamedVolumesDir(m.dir, owner)}
	l.Plan.NamedVolumes = []string{"db"}
	return l, only[volumeHook](m.runner.hooks)[0]
}

// TestRefill follows a launch whose bundle would replace the files of a volume that another container uses.
func TestRefill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(t)
		withBundle := func(id ids.ContainerID, bundle string) (*launch, volumeHook, containerizer.Mount) {
			l, h := volumeLaunch(m, id)
			mount := containerizer.Mount{Source: plan.NamedPath(l.Plan.NamedDir, "db"), Target: "/conf", Seed: bundle}
			l.Plan.Spec.Mounts, l.Plan.Refill = []containerizer.Mount{mount}, []string{}
			return l, h, mount
		}
		first, h, mount := withBundle("first", "old")
		must(t, h.prepare(first))
		must(t, first.Plan.Spec.CreateVolume(mount.Source, func(dir string) error { return os.Mkdir(dir, 0o755) }))
		must(t, first.Plan.Spec.SeedKeeper.Refill(t.Context(), mount, true, nil))
		must(t, first.Plan.Spec.SeedKeeper.Filling(t.Context(), mount, mount.Source))
		first.finish(nil)

		second, h, mount := withBundle("second", "new")
		h.mounters = func(_ context.Context, o workdir.Owner, name string) ([]volume.Mounter, error) {
			equal(t, "the volume whose users count", []any{o, name}, []any{owner, "db"})
			// A launch that comes now must wait for the refill, and be visible to later ones meanwhile.
			third, h := volumeLaunch(m, "third")
			ctx, cancel := context.WithTimeout(third.ctx, time.Minute)
			defer cancel()
			third.ctx = ctx
			err := h.prepare(third)
			equal(t, "a launch during the refill", []any{err, third.attaches.Load()}, []any{context.DeadlineExceeded, true})
			third.finish(err)
			return []volume.Mounter{{Container: "first"}}, nil
		}
		must(t, h.prepare(second))
		unpack := func(_ context.Context, _ string, use func(files string) error) error {
			files := t.TempDir()
			must(t, os.Mkdir(files+"/new", 0o755))
			return use(files)
		}
		must(t, second.Plan.Spec.SeedKeeper.Refill(t.Context(), mount, false, unpack))
		second.finish(nil)
		equal(t, "the report", second.launched.Stale, labels.EncodeStale([]labels.StaleMount{{Target: "/conf", Reason: reasons.VolumeInUse}}))
	})
}

// TestLockedVolumes checks the launches that wait while an operation, such as a snapshot, has locked their volumes.
func TestLockedVolumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(t)
		store := m.runner.cfg.Volumes
		anonymous := store.Named(owner, spec.AnonymousName("web", "/cache"))
		unlock, err := store.Lock(t.Context(), nil, anonymous.Dir, volume.NestedKey(owner.Principal))
		must(t, err)

		nested, h := volumeLaunch(m, "nested")
		ctx, cancel := context.WithTimeout(nested.ctx, time.Minute)
		defer cancel()
		nested.ctx, nested.Owner.Nested = ctx, true
		equal(t, "a nested container waits", errors.Is(h.prepare(nested), context.DeadlineExceeded), true)

		m.launch("c")
		<-time.After(time.Minute)
		slots := only[slotHook](m.runner.hooks)[0]
		equal(t, "the open and the active launches while one waits for its anonymous volume",
			[]int{slots.open.Len(owner.Principal), slots.active.Len(owner.Principal)}, []int{1, 0})
		unlock()
		next[core.Launched](m)
	})
}

func TestAnonymousVolumeNeedsDiskSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(t)
		m.diskErr = errs.Exhausted
		m.launch("c")
		equal(t, "the disk's refusal fails the launch", errors.Is(next[core.LaunchFailed](m).Err, errs.Exhausted), true)
		m.wantLeft()
	})
}
