package runner

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"

	"mezzo/agent/core"
	"mezzo/agent/core/task"
	"mezzo/agent/inbox"
	"mezzo/agent/masterlink/lease"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	"mezzo/api/mezzo/reasons"
	"mezzo/containerizer"
	"mezzo/containerizer/tasknet"
	"mezzo/images"
	"mezzo/internal/lanes"
	"mezzo/internal/pause"
	"mezzo/isolator"
	"mezzo/network"
)

// The tests in this file check the rules of the Runner itself, with a fake clock. Their expected values come from the package's comment
// and from those of its methods. hooks_test.go checks each hook.

var errBroken = errors.New("broken")

// bench is a Runner whose Runtime and hooks only write down their calls. Its hooks have the names a and b.
type bench struct {
	*Runner
	t    *testing.T
	stop func() // stops the agent

	// Set these before the call that needs them.
	answer   func(ctx context.Context, call string) error // is the result of each call; it may block
	refusal  error
	launched containerizer.Launched
	ended    containerizer.Termination
	exit     chan struct{} // close it to end all containers
	network  *tasknet.Namespace

	mu     sync.Mutex
	calls  []string
	events []core.Event
	spec   containerizer.Spec
	limits []isolator.Limits

	destroyed []ids.ContainerID // one for each call of Destroy
}

func onBench(t *testing.T, name string, test func(b *bench)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			loop := inbox.New(func(context.Context) (string, bool) { return "", false })
			b := &bench{t: t, exit: make(chan struct{}), answer: func(context.Context, string) error { return nil }}
			b.Runner = &Runner{loop: loop, ctx: loop.Context(), all: map[ids.ContainerID]*Container{}, cfg: Config{
				Log: slog.New(slog.DiscardHandler), Runtime: benchRuntime{b}, Refusal: func() error { return b.refusal },
				Generation: func(principal string) uint64 { return uint64(len(principal)) },
				OnExit: func(_ ids.ContainerID, c *Container, end containerizer.Termination) {
					b.note(fmt.Sprintf("OnExit(%d,%t)", end.Code, c.Running))
				},
				Step: func(e core.Event) {
					if _, racesWithHooks := e.(core.ProcessEnded); !racesWithHooks {
						b.note(reflect.TypeOf(e).Name())
					}
					b.mu.Lock()
					defer b.mu.Unlock()
					b.events = append(b.events, e)
				},
			}}
			b.removals = newRemovalQueue()
			b.hooks = []hook{benchHook{b, "a"}, benchHook{b, "b"}}
			go func() {
				for {
					select {
					case job := <-loop.Jobs():
						job()
					case <-loop.Done():
						return
					}
				}
			}()
			b.stop = sync.OnceFunc(loop.Close)
			defer b.stop()
			test(b)
		})
	})
}

func (b *bench) note(call string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.calls = append(b.calls, call)
}

func (b *bench) call(ctx context.Context, name string) error {
	b.note(name)
	return b.answer(ctx, name)
}

// fail makes the next calls with a name return some errors, one each.
func (b *bench) fail(name string, results ...error) {
	others := b.answer
	b.answer = func(ctx context.Context, call string) error {
		if call != name || len(results) == 0 {
			return others(ctx, call)
		}
		err := results[0]
		results = results[1:]
		return err
	}
}

func always(err error) []error { return slices.Repeat([]error{err}, 10_000) }

// block makes the calls with a name wait until their context ends, or until release is called.
func (b *bench) block(name string) (release func()) {
	others, released := b.answer, make(chan struct{})
	b.answer = func(ctx context.Context, call string) error {
		if call != name {
			return others(ctx, call)
		}
		select {
		case <-released:
			return others(ctx, call)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return func() { close(released) }
}

// do runs a job on the loop, and waits until all workers have ended or wait themselves.
func (b *bench) do(job func()) {
	b.loop.PostResult(job)
	synctest.Wait()
}

func (b *bench) pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// take returns the calls and events since the last take.
func (b *bench) take() []string {
	synctest.Wait()
	b.mu.Lock()
	defer b.mu.Unlock()
	calls := b.calls
	b.calls = nil
	return calls
}

// want checks the calls and events since the last take. Those that are joined by "+" may come in any order.
func (b *bench) want(want string) {
	b.t.Helper()
	got := b.take()
	rest := slices.Clone(got)
	for step := range strings.FieldsSeq(want) {
		names := strings.Split(step, "+")
		if len(rest) < len(names) || !slices.Equal(slices.Sorted(slices.Values(rest[:len(names)])), slices.Sorted(slices.Values(names))) {
			b.t.Fatalf("got %q, want %q", got, want)
		}
		rest = rest[len(names):]
	}
	if len(rest) > 0 {
		b.t.Fatalf("got %q, want %q", got, want)
	}
}

func (b *bench) count(name string) int {
	return len(slices.DeleteFunc(b.take(), func(call string) bool { return call != name }))
}

// last returns the latest event of type E.
func last[E core.Event](b *bench) E {
	b.t.Helper()
	synctest.Wait()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, e := range slices.Backward(b.events) {
		if e, ok := e.(E); ok {
			return e
		}
	}
	b.t.Fatalf("the core has got no %T, but %q", *new(E), b.calls)
	return *new(E)
}

func (b *bench) launch(o core.Owner) {
	e := core.Launch{Container: "c", Owner: o}
	e.Plan.Principal, e.Plan.Spec.ID = "ann", "c"
	b.do(func() { b.Launch(e) })
}

// adopt lets the Runner have a running container, and forgets the calls so far.
func (b *bench) adopt(o core.Owner) {
	b.do(func() { b.Adopt(core.Adopt{Container: "c", Owner: o}) })
	b.take()
}

func (b *bench) act(a task.Action) { b.do(func() { b.Act(core.Act{Container: "c", Do: a}) }) }

func equal(t *testing.T, what string, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %+v, want %+v", what, got, want)
	}
}

type benchRuntime struct{ *bench }

func (r benchRuntime) Launch(ctx context.Context, s containerizer.Spec) (containerizer.Launched, error) {
	r.spec = s
	return r.launched, r.call(ctx, "launch")
}

func (r benchRuntime) WaitAndTell(ctx context.Context, _ ids.ContainerID, exited func()) (containerizer.Termination, error) {
	if err := r.call(ctx, "wait"); err != nil {
		return containerizer.Termination{}, err
	}
	select {
	case <-r.exit:
		if !r.ended.Unknown {
			exited()
		}
	case <-ctx.Done():
	}
	return r.ended, ctx.Err()
}

func (r benchRuntime) Signal(ctx context.Context, _ ids.ContainerID, sig syscall.Signal) error {
	return r.call(ctx, fmt.Sprintf("signal%d", sig))
}

func (r benchRuntime) Update(ctx context.Context, _ ids.ContainerID, l isolator.Limits) error {
	r.mu.Lock()
	r.limits = append(r.limits, l)
	r.mu.Unlock()
	return r.call(ctx, "update")
}

func (r benchRuntime) Destroy(ctx context.Context, id ids.ContainerID) error {
	r.mu.Lock()
	r.destroyed = append(r.destroyed, id)
	r.mu.Unlock()
	return r.call(ctx, "destroy")
}

func (r benchRuntime) User(ctx context.Context, _ ids.ContainerID) (string, error) {
	return "", r.call(ctx, "user")
}

func (r benchRuntime) Network(ids.ContainerID) *tasknet.Namespace { return r.network }

func (r benchRuntime) Recover(ctx context.Context, known []ids.ContainerID) (taken, orphans []ids.ContainerID, err error) {
	if err := r.call(ctx, "recover"); err != nil {
		return nil, nil, err
	}
	return known, []ids.ContainerID{"orphan"}, nil
}

// benchHook implements all interfaces of hooks.
type benchHook struct {
	b    *bench
	name string
}

func (h benchHook) prepare(l *launch) error {
	l.atEnd(func() { h.b.note("end:" + h.name) })
	return h.b.call(l.ctx, "prepare:"+h.name)
}

func (h benchHook) recover(known []ids.ContainerID) { h.b.note(fmt.Sprint("recover:", h.name, known)) }
func (h benchHook) adopt(core.Adopt)                { h.b.note("adopt:" + h.name) }

func (h benchHook) watch(ctx context.Context, _ ids.ContainerID) { h.noteWith(ctx, "watch:") }
func (h benchHook) undo(ctx context.Context, _ ids.ContainerID)  { h.noteWith(ctx, "undo:") }

// noteWith writes down a call, and marks it if its context has ended. A real hook could do nothing with such a context.
func (h benchHook) noteWith(ctx context.Context, call string) {
	if ctx.Err() != nil {
		call = "canceled-" + call
	}
	h.b.note(call + h.name)
}

func (h benchHook) exited(ctx context.Context, e *core.Exited) {
	e.Exit.LeaseEnd += h.name
	_ = h.b.call(ctx, "exited:"+h.name) // it only blocks
}

const watching = "wait+watch:a+watch:b"

func TestOrderOfHooks(t *testing.T) {
	onBench(t, "a whole life", func(b *bench) {
		b.launched = containerizer.Launched{PID: 7, User: "u", ImageDigest: "d", ExclusiveCPUs: "2-3", Healthcheck: &images.Healthcheck{}}
		b.launched.Setup = time.Second
		b.launch(core.Owner{Task: "t"})
		b.want("prepare:a prepare:b launch end:b end:a Launched " + watching)
		equal(b.t, "the event", last[core.Launched](b), core.Launched{
			Container: "c", PID: 7, User: "u", ImageDigest: "d", ExclusiveCPUs: "2-3", Healthcheck: b.launched.Healthcheck, Setup: time.Second,
		})
		equal(b.t, "who pulls the image", []any{b.spec.Principal, b.spec.Generation}, []any{"ann", uint64(3)})
		c := b.Containers()["c"]
		equal(b.t, "it runs, and its name", []any{c.Running, c.Name("c"), new(Container).Name("c")}, []any{true, "t", "c"})

		limit := &isolator.Limitation{Message: "memory"}
		b.ended = containerizer.Termination{
			Code: 3, At: time.Now(), Hint: "h", Limitation: limit, Usage: isolator.Usage{At: time.Now(), CPU: time.Second, MemPeakBytes: 5},
		}
		close(b.exit)
		b.want("exited:b exited:a OnExit(3,false) Exited")
		equal(b.t, "the event", last[core.Exited](b), core.Exited{
			Container: "c", Exit: task.Exited{Code: 3, Hint: "h", Limitation: limit, LeaseEnd: "ba"},
			Used: &labels.Totals{CPU: time.Second, PeakMemBytes: 5}, At: b.ended.At,
		})
		b.act(task.Destroy)
		b.pass(time.Hour)
		b.want("destroy undo:b undo:a Destroyed")
		equal(b.t, "what is left", len(b.Containers()), 0)
	})
	onBench(t, "a restart of the agent", func(b *bench) {
		b.fail("recover", errs.Unavailable, errs.Unavailable)
		adopted, orphans, err := b.Recover(b.t.Context(), []ids.ContainerID{"c"})
		equal(b.t, "the result", fmt.Sprint(adopted, orphans, err), "[c] [orphan] <nil>")
		b.want("recover:a[c] recover:b[c] recover recover recover")
		b.do(func() { b.Adopt(core.Adopt{Container: "c"}) })
		b.want("adopt:a adopt:b " + watching)
		c := b.Containers()["c"]
		equal(b.t, "it runs, and may have volumes", []bool{c.Running, c.MayHaveVolumes()}, []bool{true, true})
		b.act(task.AbortLaunch) // it is too late
		b.want("")
	})
}

func TestFailedLaunch(t *testing.T) {
	onBench(t, "a sick agent prepares nothing", func(b *bench) {
		b.refusal = errBroken
		b.launch(core.Owner{Nested: true})
		b.want("undo:b undo:a LaunchFailed")
		equal(b.t, "the event", last[core.LaunchFailed](b), core.LaunchFailed{Container: "c", Err: reasons.With(reasons.AgentFault, errBroken)})
		b.act(task.AbortLaunch) // the Runner has forgotten the container
	})
	onBench(t, "no hook prepares after a failed one", func(b *bench) {
		b.fail("prepare:a", fmt.Errorf("late: %w", lease.ErrRunOut))
		b.launch(core.Owner{Nested: true})
		b.want("prepare:a end:a undo:b undo:a LaunchFailed")
		equal(b.t, "it is late", last[core.LaunchFailed](b).Late, true)
	})
	onBench(t, "nothing starts after a kill that a hook has not noticed", func(b *bench) {
		b.answer = func(ctx context.Context, _ string) error {
			<-ctx.Done()
			return nil
		}
		b.launch(core.Owner{Nested: true})
		equal(b.t, "it runs, or may have volumes", b.Containers()["c"].Running || b.Containers()["c"].MayHaveVolumes(), false)
		b.act(task.AbortLaunch)
		b.want("prepare:a end:a undo:b undo:a LaunchFailed")
	})
	onBench(t, "a task's failure is reported before the removal", func(b *bench) {
		b.fail("launch", &containerizer.CommandError{Code: 127, ImageDigest: "d"})
		release := b.block("destroy")
		b.launch(core.Owner{})
		b.want("prepare:a prepare:b launch end:b end:a destroy+LaunchFailed")
		e := last[core.LaunchFailed](b)
		equal(b.t, "the details", []any{e.ExitCode, e.ImageDigest, e.Late}, []any{new(127), "d", false})
		release()
		b.pass(time.Hour)
		b.want("undo:b undo:a")
	})
	onBench(t, "a nested container's ID is free when its caller learns of the failure", func(b *bench) {
		b.fail("launch", errBroken)
		b.launch(core.Owner{Nested: true})
		b.want("prepare:a prepare:b launch end:b end:a destroy undo:b undo:a LaunchFailed")
	})
	onBench(t, "the removal is repeated until it works", func(b *bench) {
		b.fail("launch", errBroken)
		b.fail("destroy", always(errBroken)[:DestroyTries+1]...)
		b.launch(core.Owner{})
		b.pass(time.Hour)
		equal(b.t, "the attempts", b.count("destroy"), DestroyTries+2)
	})
	onBench(t, "an agent that stops reports and undoes nothing", func(b *bench) {
		b.block("launch")
		b.launch(core.Owner{})
		b.stop()
		b.want("prepare:a prepare:b launch end:b end:a")
	})
}

func TestLaunchRetries(t *testing.T) {
	onBench(t, "a task that has ended during a restart of containerd has started", func(b *bench) {
		b.launched.User = "u"
		b.fail("launch", errdefs.ErrUnavailable, fmt.Errorf("again: %w", containerizer.ErrEnded))
		b.launch(core.Owner{})
		b.want("prepare:a prepare:b launch Progressed")
		equal(b.t, "the progress", last[core.Progressed](b), core.Progressed{Container: "c", What: "Waiting: unavailable"})
		b.pass(retryPause)
		b.want("launch end:b end:a Launched " + watching)
		equal(b.t, "its user", last[core.Launched](b).User, "u")
	})
	onBench(t, "a registry that is unavailable fails the launch at once", func(b *bench) {
		b.fail("launch", errs.Unavailable)
		b.launch(core.Owner{Nested: true})
		b.want("prepare:a prepare:b launch end:b end:a destroy undo:b undo:a LaunchFailed")
	})
	onBench(t, "containerd stays down", func(b *bench) {
		b.fail("launch", always(errdefs.ErrUnavailable)...)
		b.launch(core.Owner{})
		b.pass(launchRetryTimeout - retryPause)
		equal(b.t, "early failures", b.count("LaunchFailed"), 0)
		b.pass(3 * retryPause)
		equal(b.t, "the error is the cause", errors.Is(last[core.LaunchFailed](b).Err, errdefs.ErrUnavailable), true)
	})
	onBench(t, "a stuck shim has no time limit", func(b *bench) {
		down := []error{errdefs.ErrUnavailable}
		b.fail("launch", slices.Concat(down, always(containerizer.ErrShimStuck)[:600], down)...)
		b.launch(core.Owner{})
		b.pass(time.Hour)
		last[core.Launched](b)
	})
	for _, err := range []error{errdefs.ErrUnavailable, containerizer.ErrShimStuck} {
		onBench(t, fmt.Sprintf("a kill ends the retries after %.11s", err), func(b *bench) {
			b.fail("launch", always(err)...)
			b.launch(core.Owner{})
			b.act(task.AbortLaunch)
			last[core.LaunchFailed](b)
			equal(b.t, "the attempts", b.count("launch"), 1)
		})
	}
}

func TestExit(t *testing.T) {
	wantExit := func(b *bench, exit task.Exited, shimDied bool) {
		b.t.Helper()
		exit.LeaseEnd = "ba"
		equal(b.t, "the event", last[core.Exited](b), core.Exited{Container: "c", Exit: exit, ShimDied: shimDied})
	}
	onBench(t, "a failed wait says nothing about the container", func(b *bench) {
		b.fail("wait", errBroken, errs.Unavailable)
		b.adopt(core.Owner{})
		b.pass(time.Hour)
		b.want("wait wait")
		close(b.exit)
		wantExit(b, task.Exited{}, false)
	})
	onBench(t, "a container that is gone has no exit code", func(b *bench) {
		b.fail("wait", errs.NotFound)
		b.adopt(core.Owner{})
		wantExit(b, task.Exited{Unknown: true}, false)
	})
	onBench(t, "the core hears of the end while a hook is still busy", func(b *bench) {
		b.block("exited:b")
		b.adopt(core.Owner{})
		close(b.exit)
		equal(b.t, "the event", last[core.ProcessEnded](b), core.ProcessEnded{Container: "c"})
	})
	onBench(t, "the shim dies", func(b *bench) {
		b.adopt(core.Owner{})
		b.ended = containerizer.Termination{Unknown: true, At: time.Now()}
		close(b.exit)
		wantExit(b, task.Exited{Unknown: true}, true)
	})
	onBench(t, "the exit of a destroyed container has no usage to report", func(b *bench) {
		b.adopt(core.Owner{})
		b.act(task.Destroy)
		b.take()
		close(b.exit)
		b.want("exited:b exited:a Exited")
	})
	for name, prepare := range map[string]func(*bench){
		"while the container runs": func(*bench) {}, "between two waits": func(b *bench) { b.fail("wait", errBroken) },
	} {
		onBench(t, "the agent stops "+name, func(b *bench) {
			prepare(b)
			b.adopt(core.Owner{})
			b.stop()
			b.want("")
		})
	}
}

func TestSignals(t *testing.T) {
	onBench(t, "only an unavailable containerd is asked again", func(b *bench) {
		b.fail("signal15", errs.Unavailable, nil, errs.NotFound, errBroken)
		for _, want := range []string{"signal15 signal15", "signal15", "signal15"} {
			b.act(task.SendTERM)
			b.pass(time.Hour)
			b.want(want)
		}
		b.fail("signal9", always(errs.Unavailable)...)
		b.act(task.SendKILL)
		b.pass(signalTimeout)
		if n := b.count("signal9"); n < 2 || n > int(signalTimeout/retryPause)+1 {
			b.t.Errorf("SIGKILL was tried %d times", n)
		}
		b.pass(time.Hour)
		b.want("")
	})
	onBench(t, "a caller always gets an answer", func(b *bench) {
		b.fail("signal1", nil, errs.NotFound, errBroken)
		b.block("signal2")
		var got []core.Answer
		for i, sig := range []int{1, 1, 1, 2} {
			e := core.Signal{Container: "c", Call: core.CallID(i), Signal: sig}
			b.do(func() { b.SignalAndAnswer(e, func(a core.Answer) { got = append(got, a) }) })
		}
		b.pass(signalTimeout)
		equal(b.t, "the answers", got, []core.Answer{{Call: 0}, {Call: 1}, {Call: 2, Err: errBroken}, {Call: 3, Err: context.DeadlineExceeded}})
	})
}

func TestLimits(t *testing.T) {
	cpus := func(request, limit int64) isolator.Limits {
		return isolator.Limits{CPURequestMilli: request, CPULimitMilli: limit}
	}
	resize := func(b *bench, l isolator.Limits) { b.Resize(core.Resize{Container: "c", Limits: l}) }
	onBench(t, "the core learns of a failure, and of a call that hangs", func(b *bench) {
		b.adopt(core.Owner{})
		for _, err := range []error{errBroken, errs.NotFound} {
			b.fail("update", err)
			b.do(func() { resize(b, cpus(1, 1)) })
			equal(b.t, "the error", last[core.Resized](b).Err, err)
		}
		b.block("update")
		b.do(func() { resize(b, cpus(2, 2)) })
		b.pass(signalTimeout)
		equal(b.t, "the error", last[core.Resized](b).Err, context.DeadlineExceeded)
	})
	onBench(t, "an unknown container has no limits", func(b *bench) {
		b.do(func() { resize(b, cpus(1, 1)) })
		b.want("")
	})
	for owner, reports := range map[core.Owner]int{{Task: "t"}: 3, {Executor: "x"}: 1} { // an executor's resizes share a worker
		onBench(t, fmt.Sprint("the newest limits win with workers=", reports), func(b *bench) {
			b.adopt(owner)
			b.do(func() {
				for n := range int64(3) {
					resize(b, cpus(n, n))
				}
			})
			equal(b.t, "the limits", b.limits, slices.Repeat([]isolator.Limits{cpus(2, 2)}, reports))
			equal(b.t, "the reports", b.count("Resized"), reports)
			b.do(func() { resize(b, cpus(5, 5)) })
			b.want("update Resized")
		})
	}
	onBench(t, "one worker at a time writes limits", func(b *bench) {
		b.adopt(core.Owner{})
		c := b.Containers()["c"]
		b.block("update")
		b.do(func() { resize(b, cpus(1, 1)) })
		if c.resizing.TryLock() {
			b.t.Error("another worker could overtake the one that writes")
		}
	})
}

func TestRemoval(t *testing.T) {
	onBench(t, "a missing container counts as removed", func(b *bench) {
		b.fail("destroy", errBroken, errs.NotFound)
		b.act(task.Destroy)
		b.want("destroy")
		b.pass(time.Hour)
		b.want("destroy undo:b undo:a Destroyed")
		equal(b.t, "the event", last[core.Destroyed](b), core.Destroyed{Container: "c"})
	})
	onBench(t, "a failure is reported, and retried ever more rarely", func(b *bench) {
		b.adopt(core.Owner{})
		b.fail("destroy", always(errBroken)...)
		b.act(task.Destroy)
		b.pass(2 * retryPause)
		b.want("destroy destroy destroy undo:b undo:a Destroyed")
		equal(b.t, "the error", last[core.Destroyed](b).Err, errBroken)
		b.pass(24 * time.Hour)
		b.take()
		b.pass(10 * maxRemoveBackoff)
		if rounds := b.count("destroy") / DestroyTries; rounds < 9 || rounds > 10 {
			b.t.Errorf("got %d rounds, want one for each maxRemoveBackoff", rounds)
		}
	})
	onBench(t, "each attempt has a time limit", func(b *bench) {
		b.block("destroy")
		b.act(task.Destroy)
		b.pass(DestroyTries * (destroyTimeout + retryPause))
		equal(b.t, "the error", last[core.Destroyed](b).Err, context.DeadlineExceeded)
	})
	onBench(t, "an agent that stops undoes nothing", func(b *bench) {
		b.block("destroy")
		b.act(task.Destroy)
		b.stop()
		calls := slices.DeleteFunc(b.take(), func(call string) bool { return call == "Destroyed" }) // the loop may still take the report
		equal(b.t, "the calls", calls, []string{"destroy"})
	})
	onBench(t, "an orphan does not keep the agent from starting", func(b *bench) {
		b.fail("destroy", always(errBroken)[:DestroyTries]...)
		equal(b.t, "the error", b.RemoveOrphans(b.t.Context(), []ids.ContainerID{"c"}), nil)
		b.want("destroy destroy destroy")
		b.pass(time.Hour)
		b.want("destroy")
		equal(b.t, "the error", b.RemoveOrphans(b.t.Context(), []ids.ContainerID{"c"}), nil)
		b.pass(time.Hour)
		b.want("destroy")
	})
	onBench(t, "an orphan that is launched again is not removed", func(b *bench) {
		b.fail("destroy", always(containerizer.ErrShimStuck)[:DestroyTries]...)
		equal(b.t, "the error", b.RemoveOrphans(b.t.Context(), []ids.ContainerID{"c"}), nil)
		b.launch(core.Owner{})
		b.take()
		b.pass(time.Hour)
		b.want("")
	})
	onBench(t, "orphans are removed in parallel, within a limit", func(b *bench) {
		b.block("destroy")
		ctx, cancel := context.WithCancel(b.t.Context())
		result := make(chan error)
		go func() { result <- b.RemoveOrphans(ctx, slices.Repeat([]ids.ContainerID{"c"}, 2*MaxLaunches)) }()
		equal(b.t, "the removals", b.count("destroy"), MaxLaunches)
		cancel()
		equal(b.t, "a canceled start fails", errors.Is(<-result, context.Canceled), true)
	})
}

// TestRemovalsTakeTurns lets many tasks of one account end together, while their removals hang.
func TestRemovalsTakeTurns(t *testing.T) {
	ann := core.Owner{Principal: "ann"}
	end := func(b *bench, o core.Owner, count int) {
		for range count {
			id := ids.ContainerID(fmt.Sprint("c", len(b.all)))
			b.do(func() { b.Adopt(core.Adopt{Container: id, Owner: o}) })
			b.do(func() { b.Act(core.Act{Container: id, Do: task.Destroy}) })
		}
	}
	fill := func(b *bench) (release func()) {
		release = b.block("destroy")
		close(b.exit)
		end(b, ann, 3*maxRemovals())
		equal(b.t, "the removals that have begun", b.count("destroy"), maxRemovals())
		return release
	}
	onBench(t, "the others follow", func(b *bench) {
		fill(b)()
		equal(b.t, "the containers that are gone", b.count("Destroyed"), 3*maxRemovals())
	})
	onBench(t, "one that hangs gives up its turn", func(b *bench) {
		fill(b)
		b.pass(removalYieldsAfter)
		equal(b.t, "the further removals", b.count("destroy"), maxRemovals())
	})
	onBench(t, "another lane does not wait", func(b *bench) {
		fill(b)
		end(b, core.Owner{Principal: "bob"}, 1)
		end(b, core.Owner{Principal: "ann", Limits: isolator.Limits{Revocable: true}}, 1)
		equal(b.t, "the further removals", b.count("destroy"), 2)
	})
	onBench(t, "a container that may run does not wait", func(b *bench) {
		fill(b)
		b.ended.Unknown = true
		end(b, ann, 1)
		b.exit = make(chan struct{})
		end(b, ann, 1)
		equal(b.t, "the further removals", b.count("destroy"), 2)
	})
	onBench(t, "the account's next launch waits", func(b *bench) {
		b.hooks = []hook{slotHook{active: lanes.New(1), open: lanes.New(1), removals: b.removals}}
		release := fill(b)
		b.launch(ann)
		b.want("")
		release()
		equal(b.t, "the launches", b.count("Launched"), 1)
	})
}

func TestRecoverGivesUp(t *testing.T) {
	onBench(t, "at once for a lasting error", func(b *bench) {
		b.fail("recover", errBroken)
		_, _, err := b.Recover(b.t.Context(), nil)
		equal(b.t, "the error", err, errBroken)
	})
	onBench(t, "when the agent's start is canceled", func(b *bench) {
		b.answer = func(ctx context.Context, _ string) error {
			_ = pause.For(ctx, time.Second)
			return errs.Unavailable
		}
		ctx, cancel := context.WithTimeout(b.t.Context(), time.Hour)
		defer cancel()
		_, _, err := b.Recover(ctx, nil)
		equal(b.t, "the errors", []error{err, ctx.Err()}, []error{errs.Unavailable, context.DeadlineExceeded})
	})
}

// TestGone checks that a container counts as gone only if that is certain, because its anonymous volumes are then removed.
func TestGone(t *testing.T) {
	onBench(t, "", func(b *bench) {
		gone := func() bool { return b.Gone(b.t.Context(), "c") }
		b.fail("user", nil, errBroken, errs.NotFound, errs.NotFound, errs.NotFound)
		equal(b.t, "one that exists, may exist, and is missing", []bool{gone(), gone(), gone()}, []bool{false, false, true})
		b.block("prepare:a")
		b.launch(core.Owner{})
		equal(b.t, "one that is being launched", gone(), false)
		b.stop()
		synctest.Wait()
		equal(b.t, "any, after the agent has stopped", b.Gone(b.t.Context(), "other"), false)
	})
}

// TestCoreSeesCurrentState checks that the Runner updates its containers before it tells the core. The core may launch the same ID
// again while it handles the event, and a later update would then hit the new container.
func TestCoreSeesCurrentState(t *testing.T) {
	onBench(t, "", func(b *bench) {
		var seen []string
		b.cfg.Step = func(e core.Event) {
			state := "forgotten"
			if c := b.Containers()["c"]; c != nil {
				state = fmt.Sprint("running=", c.Running)
			}
			seen = append(seen, reflect.TypeOf(e).Name()+" "+state)
		}
		b.fail("launch", errBroken)
		b.launch(core.Owner{})
		b.launch(core.Owner{})
		close(b.exit)
		synctest.Wait()
		b.act(task.Destroy)
		equal(b.t, "the events", seen, []string{
			"LaunchFailed forgotten", "Launched running=true", "ProcessEnded running=true", "Exited running=false", "Destroyed forgotten",
		})
	})
}

func TestHooksShapeLaunch(t *testing.T) {
	onBench(t, "a hook completes the spec and the report", func(b *bench) {
		b.network = &tasknet.Namespace{Cluster: &network.Attachment{Address: netip.MustParseAddr("10.1.0.2")}}
		b.network.Cluster.Networks = []string{"shop"}
		b.hooks = []hook{hookFunc(func(l *launch) error {
			l.Plan.Spec.User = "app"
			l.progress("preparing")
			l.atEnd(func() { l.launched.Stale = "stale" })
			return nil
		})}
		b.launch(core.Owner{})
		e := last[core.Launched](b)
		equal(b.t, "the user, the hook's part of the report, and the networks", []any{b.spec.User, e.Stale, len(e.Networks)},
			[]any{"app", "stale", 1})
		equal(b.t, "the progress", last[core.Progressed](b), core.Progressed{Container: "c", What: "preparing"})
	})
	onBench(t, "a hook ends the launch in the Runtime and says why", func(b *bench) {
		var cancel context.CancelFunc
		b.hooks = []hook{hookFunc(func(l *launch) error {
			l.ctx, cancel = context.WithCancel(l.ctx)
			l.atEnd(func() { l.err = errs.Exhausted })
			return nil
		})}
		b.block("launch")
		b.launch(core.Owner{})
		cancel()
		equal(b.t, "the error is the cause", errors.Is(last[core.LaunchFailed](b).Err, errs.Exhausted), true)
	})
}

func TestKillDuringStart(t *testing.T) {
	onBench(t, "the cleanup is not canceled with the launch", func(b *bench) {
		b.block("launch")
		release := b.block("destroy")
		b.launch(core.Owner{Nested: true})
		b.act(task.AbortLaunch)
		b.want("prepare:a prepare:b launch end:b end:a destroy")
		release()
		b.want("undo:b undo:a LaunchFailed")
	})
	onBench(t, "a container that has started all the same is reported and watched", func(b *bench) {
		b.answer = func(ctx context.Context, call string) error {
			if call == "launch" {
				<-ctx.Done()
			}
			return nil
		}
		b.launch(core.Owner{})
		b.act(task.AbortLaunch)
		b.want("prepare:a prepare:b launch end:b end:a Launched " + watching)
	})
}

// TestStoppingAgent ends the Runner's context while the loop still takes jobs, as it does for a moment when the agent stops.
func TestStoppingAgent(t *testing.T) {
	interruptible := func(b *bench) (interrupt context.CancelFunc) {
		b.ctx, interrupt = context.WithCancel(b.ctx)
		return interrupt
	}
	onBench(t, "an interrupted launch has not failed", func(b *bench) {
		interrupt := interruptible(b)
		b.block("launch")
		b.launch(core.Owner{})
		interrupt()
		b.want("prepare:a prepare:b launch end:b end:a")
	})
	onBench(t, "an exit whose hooks were interrupted is left to the next process", func(b *bench) {
		interrupt := interruptible(b)
		b.block("exited:a")
		b.adopt(core.Owner{})
		close(b.exit)
		b.want("exited:b exited:a")
		interrupt()
		b.want("")
	})
	onBench(t, "a worker that can't read the limits writes none", func(b *bench) {
		b.adopt(core.Owner{Limits: isolator.Limits{CPULimitMilli: 900}})
		b.stop()
		b.take()
		equal(b.t, "it fails", b.writeLimits("c", b.Containers()["c"]) != nil, true)
		b.want("")
	})
}

// TestOnlyProgressIsDropped checks that a busy loop holds up no download, and loses no outcome.
func TestOnlyProgressIsDropped(t *testing.T) {
	const many = 10_000 // more than the inbox holds
	for name, row := range map[string]struct {
		ask  func(*bench)
		want string
	}{
		"a launch":  {func(b *bench) { b.Launch(core.Launch{Container: "other"}) }, "Launched"},
		"a resize":  {func(b *bench) { b.loop.Go(func() { b.report(core.Resized{}) }) }, "Resized"},
		"a removal": {func(b *bench) { b.Act(core.Act{Container: "c", Do: task.Destroy}) }, "Destroyed"},
		"an exit":   {func(b *bench) { close(b.exit) }, "Exited"},
	} {
		onBench(t, name, func(b *bench) {
			b.adopt(core.Owner{})
			b.do(func() {
				for range many {
					b.ReportProgress("c", "downloading")
				}
				row.ask(b)
				<-time.After(time.Second) // the worker finds the inbox full
			})
			b.pass(time.Second)
			equal(b.t, "the reports", b.count(row.want), 1)
		})
	}
}

func TestEachOrphanIsRemoved(t *testing.T) {
	onBench(t, "", func(b *bench) {
		must(b.t, b.RemoveOrphans(b.t.Context(), []ids.ContainerID{"x", "y", "z"}))
		equal(b.t, "the removals", slices.Sorted(slices.Values(b.destroyed)), []ids.ContainerID{"x", "y", "z"})
	})
}
