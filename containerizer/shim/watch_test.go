package shim

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	taskapi "github.com/containerd/containerd/api/runtime/task/v2"
	"github.com/containerd/ttrpc"

	"mezzo/api/ids"
	"mezzo/api/labels"
	"mezzo/containerizer/shim/bootstrap"
	"mezzo/internal/testenv"
)

func groupOf(g *Groups, id ids.ContainerID) string { return result(bootstrap.Group(g.dir, string(id))) }

// TestWatch checks the reactions to a shim that is late, stuck, well again and dead, with a fake clock.
func TestWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		g := result(NewGroups(t.TempDir(), "/bin/sh"))
		check(t, errors.Join(g.Join(ctx, "a", "ann"), g.Join(ctx, "b", "bob")))
		var (
			mu      sync.Mutex
			silence chan struct{} // ann's shim answers when it is closed
			died    atomic.Bool
			reports []string
			pings   atomic.Int32
		)
		anns := groupOf(g, "a")
		g.call = func(group string) answer {
			pings.Add(1)
			mu.Lock()
			wait := silence
			mu.Unlock()
			if group == anns && wait != nil {
				<-wait
			}
			return answer{dead: group == anns && died.Load()}
		}
		freeze := func() (end func(dies bool)) {
			mu.Lock()
			defer mu.Unlock()
			silence = make(chan struct{})
			return func(dies bool) {
				died.Store(dies)
				close(silence)
			}
		}
		after := func(d time.Duration, want string) {
			t.Helper()
			<-time.After(d)
			synctest.Wait()
			same(t, "the reports", fmt.Sprint(reports), want)
			reports = nil
		}

		// The agent starts while the shim is frozen, so the first report must not say that all is well.
		thaw := freeze()
		go g.Watch(ctx, func(f Faults) { reports = append(reports, fmt.Sprint(f)) })
		same(t, "the late containers", g.Late(ctx), []ids.ContainerID{"a"})
		same(t, "who answers", []bool{g.Answers(ctx, "a"), g.Answers(ctx, "b"), g.Answers(ctx, "unknown")}, []bool{false, true, true})
		check(t, errors.Join(g.Join(ctx, "a2", "ann"), g.Join(ctx, "a3", "ann")))
		same(t, "new containers avoid the late shim, and share the next", []bool{groupOf(g, "a2") != anns, groupOf(g, "a2") == groupOf(g, "a3")},
			[]bool{true, true})
		after(0, "[]")
		same(t, "Await", []error{g.Await(ctx, "b"), g.Await(ctx, "a")}, []error{nil, ErrStuck})
		after(time.Hour, "[map[a:0]]")
		thaw(false)
		after(0, "[map[]]")
		same(t, "Await afterwards", g.Await(ctx, "a"), nil)

		pings.Store(0)
		after(10*watchInterval, "[]")
		same(t, "the pings of three idle shims", pings.Load(), int32(30))

		// A short silence is no fault, but a check that has failed in it does not count.
		thaw = freeze()
		same(t, "it answers in time", g.Answers(ctx, "a"), false)
		time.AfterFunc(stuckTicks*pingTick/2, func() { thaw(false) })
		same(t, "Await waits for a late shim", g.Await(ctx, "a"), nil)
		after(time.Hour, "[]")

		// Nothing needs the shim, and only the regular ping finds it.
		kill := freeze()
		after(watchInterval+stuckTicks*pingTick, "[map[a:0]]")
		kill(true)
		after(0, "[map[a:dead]]")
		same(t, "a dead shim answers, or holds up the removal", []any{g.Answers(ctx, "a"), g.Await(ctx, "a")}, []any{false, nil})
		check(t, g.Leave("a"))
		after(0, "[map[]]")
		same(t, "the faults that are remembered", len(g.faults), 0)
	})
}

// TestIdlePingsAreBounded checks that many idle shims cost no more pings than a few, and that each gets its turn.
func TestIdlePingsAreBounded(t *testing.T) {
	const rounds = 10
	children := result(testReaper())
	sleeper := result(children.start("/bin/sh", []string{"sh", "-c", "exec sleep 1000"}, os.Environ(), nil))
	defer func() { _, _ = children.signal(sleeper, syscall.SIGKILL) }() // it can't fail for a child
	testenv.Until(t, "the process sleeps", func() bool {
		stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", sleeper.pid))
		return strings.Contains(string(stat), "(sleep) S")
	})
	synctest.Test(t, func(t *testing.T) {
		g := result(NewGroups(t.TempDir(), "/bin/sh"))
		for i := range rounds * idlePings {
			check(t, g.Join(t.Context(), ids.ContainerID(fmt.Sprint(i)), ""))
		}
		var mu sync.Mutex
		pings, stopped := map[string]int{}, groupOf(g, "0")
		g.call = func(group string) answer {
			mu.Lock()
			defer mu.Unlock()
			pings[group]++
			if group == stopped {
				return answer{} // no such process sleeps
			}
			return answer{pid: sleeper.pid}
		}
		g.settle(t.Context())
		var last string
		for range rounds {
			last = g.pingSome(last)
			synctest.Wait()
		}
		for group, n := range pings {
			same(t, "the pings of a shim", n, map[bool]int{false: 2, true: 1 + rounds}[group == stopped])
		}
	})
}

// TestShimProcess starts a real shim, as containerd would, and follows it until it exits or is killed.
func TestShimProcess(t *testing.T) {
	t.Parallel()
	for _, end := range []string{"exits", "is killed"} {
		r := newRig(t)
		g := result(NewGroups(r.path("s"), result(os.Executable())))
		check(t, g.Join(t.Context(), "c", "ann"))
		group := groupOf(g, "c")
		same(t, "a shim that has not started is dead", callShim(group).dead, false)

		listener := result(net.ListenUnix("unix", &net.UnixAddr{Name: group + bootstrap.SocketSuffix}))
		listener.SetUnlinkOnClose(false)
		socket, log := result(listener.File()), result(os.Create(group+bootstrap.LogSuffix))
		start := func(setsid bool, args ...string) *child {
			defer r.host.children.expect()()
			null := r.host.null.Fd()
			attributes := &syscall.ProcAttr{Files: []uintptr{null, null, log.Fd()}, Env: os.Environ(), Sys: &syscall.SysProcAttr{Setsid: setsid}}
			if setsid {
				attributes.Files = append(attributes.Files, socket.Fd())
			}
			c := result(r.host.children.adopt(result(syscall.ForkExec(args[0], args, attributes))))
			t.Cleanup(func() { _, _ = r.host.children.signal(c, syscall.SIGKILL) }) // it may have exited
			return c
		}
		start(false, "/bin/sh", "-c", "exec sleep 1000") // a logger has the same stderr
		shim := start(true, g.Runtime(), bootstrap.Serve, group)
		check(t, errors.Join(listener.Close(), socket.Close(), log.Close()))
		same(t, "its answer, and its PID", []any{callShim(group), findProcess(group)}, []any{answer{pid: shim.pid}, shim.pid})
		for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGPIPE} {
			result(r.host.children.signal(shim, sig))
		}
		client := ttrpc.NewClient(result(net.Dial("unix", group+bootstrap.SocketSuffix)))
		defer client.Close()
		tasks := taskapi.NewTTRPCTaskClient(client)

		if end == "is killed" {
			result(r.host.children.signal(shim, syscall.SIGSTOP))
			r.await("a stopped shim does not look well", func() bool { return !looksWell(shim.pid) })
			result(r.host.children.signal(shim, syscall.SIGKILL))
			<-shim.exited
			r.await("the shim is found dead", func() bool { return callShim(group).dead })
			lock := result(os.Open(group))
			check(t, syscall.Flock(int(lock.Fd()), syscall.LOCK_EX))
			same(t, "it is dead while the bootstrap starts another", callShim(group).dead, false)
			lock.Close()
			r.await("the fault is known", func() bool { return !g.Answers(t.Context(), "c") && g.currentFaults()["c"] == labels.DeadShim })
			check(t, errors.Join(os.WriteFile(group+bootstrap.LogSuffix, []byte("panic"), 0o600), g.Leave("c")))
			same(t, "only the log of the crash stays", result(filepath.Glob(group+"*")), []string{group + bootstrap.LogSuffix})
			continue
		}
		result(tasks.Create(r.ctx(), r.request("c", "exit 3")))
		result(tasks.Start(r.ctx(), &taskapi.StartRequest{ID: "c"}))
		<-time.After(linger * 5 / 4) // The shim must outlast this, because it has the exit code.
		same(t, "the exit code", result(tasks.Wait(r.ctx(), &taskapi.WaitRequest{ID: "c"})).GetExitStatus(), uint32(3))
		check(t, g.Leave("c"))
		r.await("the shim has exited", shim.hasExited)
		same(t, "its exit code, and its files", []any{shim.code, len(result(filepath.Glob(group + "*")))}, []any{uint32(0), 0})
	}
}

// TestMembership checks the rules of Join and Leave that TestGroups does not.
func TestMembership(t *testing.T) {
	r := newRig(t)
	g := result(NewGroups(r.path("s"), "/bin/sh"))
	g.call = func(string) answer { return answer{} }
	check(t, errors.Join(g.Join(t.Context(), "c", "ann"), g.Join(t.Context(), "c", "bob")))
	same(t, "the members and groups after a second Join", []any{g.Members(), len(g.groups(""))}, []any{[]ids.ContainerID{"c"}, 1})

	group := groupOf(g, "c")
	listener := result(net.Listen("unix", group+bootstrap.SocketSuffix))
	defer listener.Close()
	same(t, "a group with a member is removed", removeGroup(group), false)
	check(t, g.Leave("c"))
	same(t, "the group of a shim that runs stays", g.groups(""), []string{group})

	var joins sync.WaitGroup
	for i := range 3 * MaxContainers {
		joins.Go(func() { same(t, "Join", g.Join(t.Context(), ids.ContainerID(fmt.Sprint(i)), "bob"), nil) })
	}
	joins.Wait()
	for _, group := range g.groups("") {
		if n := len(membersOf(group)); n > MaxContainers {
			t.Errorf("a shim has %d containers", n)
		}
	}

	check(t, errors.Join(os.RemoveAll(g.dir), g.Leave("1"), g.Join(t.Context(), "c", "ann")))
	same(t, "the link after somebody has emptied /run", result(os.Readlink(g.Runtime())), "/bin/sh")
	same(t, "the mode of the directory", result(os.Stat(g.dir)).Mode().Perm(), os.FileMode(0o700))
	same(t, "the link after an upgrade", result(os.Readlink(result(NewGroups(g.dir, "/bin/new")).Runtime())), "/bin/new")
}
