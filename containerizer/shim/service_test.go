package shim

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	taskapi "github.com/containerd/containerd/api/runtime/task/v2"
	"github.com/containerd/containerd/api/types"
	"github.com/containerd/containerd/api/types/runc/options"
	"github.com/containerd/containerd/api/types/task"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"

	"mezzo/containerizer/logger"
	"mezzo/containerizer/shim/bootstrap"
	"mezzo/internal/testenv"
)

// The expected codes and states are those of containerd's task service, unless the package's comment says otherwise.

func TestContainerLife(t *testing.T) {
	r := newRig(t)
	same(t, "an empty shim has work", r.anyRuns(), false)
	pid := result(r.Create(r.ctx(), r.request("c", "cat; echo out; echo err >&2; stat -Lc %u:%g /dev/stdout /dev/stderr; "+until("end")+"exit 7"))).GetPid()
	<-r.changed
	same(t, "the file for the bootstrap", r.read("c/"+bootstrap.Runtime), r.path("runtime")+"\n"+r.path("state"))
	same(t, "after Create", []any{r.status("c", ""), r.anyRuns(), r.read("c/stdout")}, []any{task.Status_CREATED, true, ""})
	result(r.Start(r.ctx(), &taskapi.StartRequest{ID: "c"}))
	same(t, "a second Start", codeOf(r.Start(r.ctx(), &taskapi.StartRequest{ID: "c"})), codes.FailedPrecondition)
	state := result(r.State(r.ctx(), &taskapi.StateRequest{ID: "c"}))
	same(t, "the state", []any{state.GetID(), state.GetBundle(), state.GetPid(), state.GetStatus(), state.GetExitedAt() == nil},
		[]any{"c", r.path("c"), pid, task.Status_RUNNING, true})
	connect := result(r.Connect(r.ctx(), &taskapi.ConnectRequest{ID: "c"}))
	same(t, "the PIDs", []uint32{connect.GetShimPid(), connect.GetTaskPid()}, []uint32{uint32(os.Getpid()), pid})
	same(t, "Delete while it runs", r.remove("c", ""), codes.FailedPrecondition)
	same(t, "Wait while it runs", codeOf(r.Wait(r.brief(), &taskapi.WaitRequest{ID: "c"})), codes.DeadlineExceeded)
	same(t, "CloseIO while it runs", codeOf(r.CloseIO(r.ctx(), &taskapi.CloseIORequest{ID: "c"})), codes.OK)
	same(t, "a resize without a terminal", codeOf(r.ResizePty(r.ctx(), &taskapi.ResizePtyRequest{ID: "c"})), codes.OK)

	r.write("end", "")
	owner := fmt.Sprintf("%d:%d\n", rootID(os.Getuid()), rootID(os.Getgid()))
	same(t, "the output", []string{r.finish("c"), r.read("c/stderr")}, []string{"out\n" + owner + owner, "err\n"})
	r.await("the main loop learns of the exit", func() bool { return len(r.changed) > 0 })
	<-r.changed
	same(t, "after the exit", []any{r.wait("c", ""), r.status("c", ""), r.anyRuns()}, []any{uint32(7), task.Status_STOPPED, false})
	same(t, "Pids after the exit", result(r.Pids(r.ctx(), &taskapi.PidsRequest{ID: "c"})).GetProcesses()[0].GetPid(), pid)
	same(t, "Kill, Exec and Start after the exit",
		[]codes.Code{r.kill("c", "", syscall.SIGTERM), codeOf(r.Exec(r.ctx(), extra("x", ""))), codeOf(r.Start(r.ctx(), &taskapi.StartRequest{ID: "c"}))},
		[]codes.Code{codes.NotFound, codes.FailedPrecondition, codes.FailedPrecondition})
	r.awaitCall("kill --all c 9") // Its first process does not lead a PID namespace, so others may be left.

	r.write("delete.hook", "exit 1")
	same(t, "a Delete that fails keeps the container", []any{r.remove("c", ""), r.wait("c", ""), r.has("c/" + bootstrap.Runtime)},
		[]any{codes.Unknown, uint32(7), true})
	r.write("delete.hook", "")
	deleted := result(r.Delete(r.ctx(), &taskapi.DeleteRequest{ID: "c"}))
	same(t, "Delete", []any{deleted.GetPid(), deleted.GetExitStatus(), deleted.GetExitedAt().GetSeconds() > 0}, []any{pid, uint32(7), true})
	same(t, "what is left", []any{r.has("c/" + bootstrap.Runtime), r.has("group/c"), len(result(filepath.Glob(r.path("c/call*")))), len(r.changed)},
		[]any{false, false, 0, 1})
	same(t, "a second Delete", r.remove("c", ""), codes.NotFound)
	r.awaitCall("delete --force c")
	r.wantNoFiles()
}

func TestUnknownContainers(t *testing.T) {
	r := newRig(t)
	ctx := r.ctx()
	for i, got := range []codes.Code{
		codeOf(r.State(ctx, nil)), codeOf(r.Start(ctx, nil)), codeOf(r.Wait(ctx, nil)), codeOf(r.Kill(ctx, nil)), codeOf(r.Exec(ctx, nil)),
		codeOf(r.CloseIO(ctx, nil)), codeOf(r.ResizePty(ctx, nil)), codeOf(r.Delete(ctx, nil)), codeOf(r.Pids(ctx, nil)),
	} {
		same(t, fmt.Sprint("call ", i), got, codes.NotFound)
	}
	same(t, "Connect and Shutdown", []codes.Code{codeOf(r.Connect(ctx, nil)), codeOf(r.Shutdown(ctx, nil))}, make([]codes.Code, 2))
	for i, got := range []codes.Code{
		codeOf(r.Pause(ctx, nil)), codeOf(r.Resume(ctx, nil)), codeOf(r.Update(ctx, nil)), codeOf(r.Stats(ctx, nil)), codeOf(r.Checkpoint(ctx, nil)),
	} {
		same(t, fmt.Sprint("unimplemented call ", i), got, codes.Unimplemented)
	}
}

// TestExitWaitsForOutput lets a process outlive the container's first one, with the output still open.
func TestExitWaitsForOutput(t *testing.T) {
	r := newRig(t)
	for _, id := range []string{"closed", "deleted"} {
		r.run(id, "("+until(id+".end")+"echo last words) &")
		same(t, "Wait does not wait for the output", r.wait(id, ""), uint32(0))
	}
	same(t, "CloseIO before the output is complete", codeOf(r.CloseIO(r.brief(), &taskapi.CloseIORequest{ID: "closed"})), codes.DeadlineExceeded)
	r.write("closed.end", "")
	same(t, "the output after CloseIO", r.finish("closed"), "last words\n")

	r.write("delete.hook", "(sleep 0.1; touch deleted.end) &")
	same(t, "the output after Delete", []any{r.remove("deleted", ""), r.read("deleted/stdout")}, []any{codes.OK, "last words\n"})
}

func TestKill(t *testing.T) {
	r := newRig(t)
	r.run("c", until("never"))
	result(r.Kill(r.ctx(), &taskapi.KillRequest{ID: "c", Signal: uint32(syscall.SIGUSR1), All: true}))
	same(t, "the runtime signals all processes", strings.HasSuffix(r.read("calls"), "kill --all c 10\n"), true)

	result(r.Exec(r.ctx(), extra("x", until("never"))))
	same(t, "Kill before Start", r.kill("c", "x", syscall.SIGTERM), codes.FailedPrecondition)
	result(r.Start(r.ctx(), &taskapi.StartRequest{ID: "c", ExecID: "x"}))
	result(r.Kill(r.ctx(), &taskapi.KillRequest{ID: "c", ExecID: "x", Signal: uint32(syscall.SIGKILL), All: true}))
	same(t, "only the extra process ends", []any{r.wait("c", "x"), r.status("c", "")}, []any{uint32(137), task.Status_RUNNING})
	same(t, "SIGTERM", []any{r.kill("c", "", syscall.SIGTERM), r.wait("c", "")}, []any{codes.OK, uint32(143)})

	// A frozen process survives SIGKILL, and only the runtime can thaw it. The shim never sees such a process exit.
	freeze := func(p *process) {
		frozen := &child{pid: int(p.describe().GetPid()), exited: make(chan struct{})}
		p.locked(func() { p.child = frozen })
		t.Cleanup(func() { frozen.exit(137) })
	}
	for _, id := range []string{"graceful", "frozen"} {
		r.run(id, until("never"))
	}
	check(t, r.exec(&taskapi.ExecProcessRequest{ID: "graceful", ExecID: "x", Spec: extra("", until("never")).GetSpec()}))
	freeze(r.containers["graceful"].extras["x"])
	freeze(r.containers["frozen"].first)
	same(t, "signals that the container survives",
		[]codes.Code{r.kill("graceful", "", syscall.SIGCONT), r.kill("graceful", "x", syscall.SIGKILL)}, make([]codes.Code, 2))
	<-r.brief().Done() // so that a wrong call would come before the right one
	same(t, "SIGKILL", r.kill("frozen", "", syscall.SIGKILL), codes.OK)
	r.awaitCall("kill frozen KILL")
	same(t, "the calls that kill a whole container", strings.Count(r.read("calls"), " KILL\n"), 1)

	r.write("kill.hook", "exit 1")
	same(t, "an invalid signal, and a runtime that fails", []codes.Code{
		r.kill("graceful", "", 1000), codeOf(r.Kill(r.ctx(), &taskapi.KillRequest{ID: "graceful", All: true})),
	}, []codes.Code{codes.Unknown, codes.Unknown})
}

func TestFailedCreate(t *testing.T) {
	const logs = `printf '%s\n' '{"level":"error","msg":"first"}' '{"level":"error","msg":" last "}' garbage '{"level":"warning","msg":"no"}' >$log`
	for want, spoil := range map[string]func(*rig, *taskapi.CreateTaskRequest){
		"create failed: last$":          func(r *rig, _ *taskapi.CreateTaskRequest) { r.write("create.hook", logs+"; exit 1") },
		"create failed: exit status 3$": func(r *rig, _ *taskapi.CreateTaskRequest) { r.write("create.hook", "exit 3") },
		"reported no process\n":         func(r *rig, _ *taskapi.CreateTaskRequest) { r.write("create.hook", "exit 0") },
		"reported no process$":          func(r *rig, _ *taskapi.CreateTaskRequest) { r.write("create.hook", "echo 0 >$pidfile; exit 0") },
		"process 1 is no child":         func(r *rig, _ *taskapi.CreateTaskRequest) { r.write("create.hook", "echo 1 >$pidfile; exit 0") },
		"decode the runtime's options":  func(_ *rig, q *taskapi.CreateTaskRequest) { q.Options.Value = []byte{0xff} },
		"only a mezzo agent":            func(_ *rig, q *taskapi.CreateTaskRequest) { q.Stdout = "/fifo" },
		"stdout":                        func(r *rig, _ *taskapi.CreateTaskRequest) { os.Remove(r.path("c/stdout")) },
		"exec: .*runtime":               func(r *rig, _ *taskapi.CreateTaskRequest) { os.Remove(r.path("runtime")) },
		"open .*missing/runtime":        func(r *rig, q *taskapi.CreateTaskRequest) { q.Bundle = r.path("missing") },
		"open .*missing:":               func(r *rig, q *taskapi.CreateTaskRequest) { q.Terminal, q.Stdin = true, r.path("missing") },
		"create failed: exit status 4$": func(r *rig, q *taskapi.CreateTaskRequest) {
			q.Terminal, q.Stdin = true, r.path("in")
			r.fifo("in", os.O_RDWR).Close()
			r.write("create.hook", "exit 4")
		},
		"mount the root file system": func(_ *rig, q *taskapi.CreateTaskRequest) { q.Rootfs = []*types.Mount{{Type: "unknown"}} },
	} {
		r := newRig(t)
		request := r.request("c", "")
		spoil(r, request)
		_, err := r.Create(r.ctx(), request)
		if codeOf(0, err) != codes.Unknown || !regexp.MustCompile(want).MatchString(fmt.Sprint(err)) {
			t.Errorf("got %v, want the code Unknown and %q", err, want)
		}
		same(t, want+": what is left", []any{len(r.containers), r.has("c/" + bootstrap.Runtime)}, []any{0, false})
		if r.has("create.hook") {
			r.awaitCall("delete --force c")
		}
		r.wantNoFiles()
	}
}

func TestRootIsMounted(t *testing.T) {
	testenv.NeedRoot(t, "to mount")
	r := newRig(t)
	request := r.request("c", "")
	request.Rootfs = []*types.Mount{{Type: "tmpfs", Source: "tmpfs"}}
	check(t, os.Mkdir(r.path("c/rootfs"), 0o700))
	defer syscall.Unmount(r.path("c/rootfs"), syscall.MNT_DETACH)
	r.write("c/rootfs/below", "")
	r.write("create.hook", "ls c/rootfs >seen; echo listed >>seen")
	result(r.Create(r.ctx(), request))
	same(t, "what the runtime sees, and the directory below is visible afterwards", []any{r.read("seen"), r.has("c/rootfs/below")},
		[]any{"listed\n", true})
	same(t, "Delete", r.remove("c", ""), codes.OK)

	r.write("create.hook", "exit 1")
	same(t, "a failed Create unmounts it too", []any{codeOf(r.Create(r.ctx(), request)), r.has("c/rootfs/below")}, []any{codes.Unknown, true})

	r.write("create.hook", "")
	check(t, os.Mkdir(r.path("c/"+bootstrap.Runtime), 0o700))
	same(t, "Create if the bootstrap's file can't be written", codeOf(r.Create(r.ctx(), request)), codes.Unknown)
}

// TestHangingCreate checks that a runtime that hangs stops no other container, and ends when its caller gives up or deletes the container.
func TestHangingCreate(t *testing.T) {
	for _, how := range []string{"cancel", "delete"} {
		r := newRig(t)
		r.write("create.hook", "[ $id = c ] && "+until("never"))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		request := r.request("c", "")
		created := background(t, func() (any, error) { return r.Create(ctx, request) })
		r.awaitCall("create")
		same(t, "Connect answers, State waits, and the shim has work",
			[]any{codeOf(r.Connect(r.ctx(), &taskapi.ConnectRequest{ID: "c"})), codeOf(r.State(r.brief(), &taskapi.StateRequest{ID: "c"})), r.anyRuns()},
			[]any{codes.OK, codes.DeadlineExceeded, true})
		same(t, "Delete of an extra process leaves Create alone", codeOf(r.Delete(r.brief(), &taskapi.DeleteRequest{ID: "c", ExecID: "x"})),
			codes.DeadlineExceeded)
		r.run("other", "echo hello")
		same(t, "another container", r.finish("other"), "hello\n")
		if how == "cancel" {
			cancel()
		} else {
			same(t, "Delete", r.remove("c", ""), codes.NotFound)
		}
		same(t, "Create after a "+how, codeOf(0, created()), codes.Unknown)
	}
}

// TestStartRunsToItsEnd checks that the shim always knows whether a command has begun.
func TestStartRunsToItsEnd(t *testing.T) {
	r := newRig(t)
	result(r.Create(r.ctx(), r.request("c", until("never"))))
	r.write("start.hook", "exit 1")
	same(t, "a failed Start", []any{codeOf(r.Start(r.ctx(), &taskapi.StartRequest{ID: "c"})), r.status("c", "")},
		[]any{codes.Unknown, task.Status_CREATED})
	r.write("start.hook", "touch starts; "+until("go"))
	ctx, cancel := context.WithCancel(t.Context())
	started := background(t, func() (any, error) { return r.Start(ctx, &taskapi.StartRequest{ID: "c"}) })
	r.await("the runtime starts", func() bool { return r.has("starts") })
	same(t, "State and Kill do not wait for Start", []any{r.status("c", ""), r.kill("c", "", 0)}, []any{task.Status_CREATED, codes.OK})
	cancel()
	deleted := background(t, func() (any, error) { return r.Delete(r.ctx(), &taskapi.DeleteRequest{ID: "c"}) })
	<-r.brief().Done()
	r.write("go", "")
	same(t, "Start after its caller has gone, and a Delete meanwhile", []any{started(), codeOf(0, deleted()), r.status("c", "")},
		[]any{nil, codes.FailedPrecondition, task.Status_RUNNING})
}

// TestForgottenContainer creates a container again, as containerd does if it has forgotten the first one.
func TestForgottenContainer(t *testing.T) {
	r := newRig(t)
	old := r.run("c", "touch ready; "+until("never"))
	r.await("the earlier process has read its command, which the next request overwrites", func() bool { return r.has("ready") })
	earlier := r.containers["c"]
	result(r.Create(r.ctx(), r.request("c", "echo new")))
	r.await("the earlier process is gone", func() bool { return isGone(old) })
	r.forget(earlier)
	same(t, "a late Delete of the earlier container", earlier.delete(earlier.first), nil)
	r.await("the earlier output is closed", func() bool { return isClosed(earlier.output.complete) })
	earlier.abandon()
	calls := r.read("calls")
	earlier.killRest(earlier.first.child)
	same(t, "the calls after a late exit of the earlier container", r.read("calls"), calls)
	result(r.Start(r.ctx(), &taskapi.StartRequest{ID: "c"}))
	same(t, "the new container, and calls that would have hit it", []any{r.finish("c"), strings.Contains(r.read("calls"), "delete")},
		[]any{"new\n", false})
}

func TestExtraProcess(t *testing.T) {
	r := newRig(t)
	r.run("c", "echo 777 >/proc/self/oom_score_adj; touch ready; "+until("never"))
	r.await("the container has its OOM score", func() bool { return r.has("ready") })
	in, out, errOut := r.fifo("in", os.O_RDWR), r.fifo("out", os.O_RDONLY), r.fifo("err", os.O_RDONLY)
	request := extra("x", "cat /proc/self/oom_score_adj; stat -Lc %u /dev/stdout; grep flags /proc/self/fdinfo/1; cat; echo err >&2; exit 5")
	request.Stdin, request.Stdout, request.Stderr = r.path("in"), r.path("out"), r.path("err")
	check(t, r.exec(request))
	state := result(r.State(r.ctx(), &taskapi.StateRequest{ID: "c", ExecID: "x"}))
	same(t, "the state, by which a new agent finds the pipes",
		[]any{state.GetExecID(), state.GetStdin(), state.GetStdout(), state.GetStderr()},
		[]any{"x", r.path("in"), r.path("out"), r.path("err")})
	lines := bufio.NewReader(out)
	same(t, "its OOM score", result(lines.ReadString('\n')), "777\n")
	same(t, "the owner of its output", result(lines.ReadString('\n')), fmt.Sprintln(rootID(os.Getuid())))
	var flags int
	result(fmt.Sscanf(result(lines.ReadString('\n')), "flags: %o", &flags))
	same(t, "its output does not block", flags&syscall.O_NONBLOCK != 0, false)
	same(t, "the same ID again, a second Start, Delete while it runs, and another ID", []codes.Code{
		codeOf(r.Exec(r.ctx(), request)), codeOf(r.Start(r.ctx(), &taskapi.StartRequest{ID: "c", ExecID: "x"})), r.remove("c", "x"), r.remove("c", "y"),
	}, []codes.Code{codes.AlreadyExists, codes.FailedPrecondition, codes.FailedPrecondition, codes.NotFound})

	result(in.WriteString("input"))
	in.Close()
	same(t, "an agent that has gone does not end the input", codeOf(r.Wait(r.brief(), &taskapi.WaitRequest{ID: "c", ExecID: "x"})), codes.DeadlineExceeded)
	result(r.CloseIO(r.ctx(), &taskapi.CloseIORequest{ID: "c", ExecID: "x"}))
	same(t, "its end", []any{r.wait("c", "x"), string(result(io.ReadAll(lines))), string(result(io.ReadAll(errOut)))}, []any{uint32(5), "input", "err\n"})
	same(t, "CloseIO of an extra process does not wait for the container's output",
		codeOf(r.CloseIO(r.ctx(), &taskapi.CloseIORequest{ID: "c", ExecID: "x"})), codes.OK)
	same(t, "Delete, twice, and the container", []any{r.remove("c", "x"), r.remove("c", "x"), r.status("c", ""), r.has("group/c")},
		[]any{codes.OK, codes.NotFound, task.Status_RUNNING, true})
}

func TestExtraProcessThatNeverRuns(t *testing.T) {
	r := newRig(t)
	r.run("c", until("never"))
	start := func(ctx context.Context, id string) func() error {
		return background(t, func() (any, error) { return r.Start(ctx, &taskapi.StartRequest{ID: "c", ExecID: id}) })
	}
	wait := func(id string) codes.Code { return codeOf(r.Wait(r.ctx(), &taskapi.WaitRequest{ID: "c", ExecID: id})) }

	result(r.Exec(r.ctx(), extra("unstarted", "")))
	waited := background(t, func() (any, error) { return r.Wait(r.ctx(), &taskapi.WaitRequest{ID: "c", ExecID: "unstarted"}) })
	same(t, "Wait before Start", codeOf(r.Wait(r.brief(), &taskapi.WaitRequest{ID: "c", ExecID: "unstarted"})), codes.DeadlineExceeded)
	same(t, "Delete before Start ends Wait", []codes.Code{r.remove("c", "unstarted"), codeOf(0, waited())}, []codes.Code{codes.OK, codes.NotFound})

	r.write("exec.hook", "exit 1")
	failing := extra("failing", strings.Repeat("#", 1<<20)) // more than the pipe for the spec holds
	r.fifo("in", os.O_RDWR).Close()
	failing.Stdin = r.path("in")
	result(r.Exec(r.ctx(), failing))
	same(t, "a failed Start, another one, and Wait",
		[]codes.Code{codeOf(0, start(r.ctx(), "failing")()), codeOf(0, start(r.ctx(), "failing")()), wait("failing")},
		[]codes.Code{codes.Unknown, codes.FailedPrecondition, codes.NotFound})
	_, err := os.OpenFile(r.path("in"), os.O_WRONLY|syscall.O_NONBLOCK, 0)
	same(t, "the shim still has its input open", err == nil, false)

	r.write("exec.hook", "touch hangs; "+until("never"))
	r.fifo("unread", os.O_RDONLY).Close()
	for _, id := range []string{"canceled", "deleted", "unread"} {
		request := extra(id, "")
		if id == "unread" {
			request.Stdout = r.path("unread")
		}
		result(r.Exec(r.ctx(), request))
		ctx, cancel := context.WithCancel(t.Context())
		started := start(ctx, id)
		if id == "unread" {
			<-r.brief().Done()
			same(t, "the runtime runs before the output has a reader", r.has("hangs"), false)
		} else {
			r.await("the runtime hangs", func() bool { return os.Remove(r.path("hangs")) == nil })
		}
		if id == "deleted" {
			same(t, "Delete during Start", r.remove("c", id), codes.OK)
		}
		cancel()
		same(t, "Start of "+id+" fails", started() != nil, true)
	}

	// The output gets its reader late.
	r.write("exec.hook", "")
	late := extra("late", "echo hello")
	late.Stdout = r.path("unread")
	result(r.Exec(r.ctx(), late))
	started := start(r.ctx(), "late")
	<-r.brief().Done()
	out := result(os.OpenFile(r.path("unread"), os.O_RDONLY|syscall.O_NONBLOCK, 0))
	check(t, started())
	same(t, "its output", string(result(io.ReadAll(out))), "hello\n")
	out.Close()

	left := extra("left", "cat")
	left.Stdin = r.path("in")
	check(t, r.exec(left))
	r.kill("c", "", syscall.SIGKILL)
	r.wait("c", "")
	same(t, "Delete of a container with extra processes", r.remove("c", ""), codes.OK)
	r.wantNoFiles()
}

// sendTerminal plays the runtime's part for the nth process with a terminal. It returns the process's side of the terminal.
func (r *rig) sendTerminal(n int, withDescriptor bool) *os.File {
	var sockets [][]string
	r.await("the runtime gets a socket", func() bool {
		sockets = regexp.MustCompile(`--console-socket (\S+)`).FindAllStringSubmatch(r.read("calls"), -1)
		return len(sockets) == n
	})
	conn := result(net.DialUnix("unix", nil, &net.UnixAddr{Name: sockets[n-1][1]}))
	defer conn.Close()
	master := result(unix.Open("/dev/ptmx", unix.O_RDWR|unix.O_NOCTTY|unix.O_CLOEXEC, 0))
	defer unix.Close(master)
	check(r.t, unix.IoctlSetPointerInt(master, unix.TIOCSPTLCK, 0))
	name := fmt.Sprint("/dev/pts/", result(unix.IoctlGetInt(master, unix.TIOCGPTN)))
	slave := result(os.OpenFile(name, os.O_RDWR|syscall.O_NOCTTY, 0))
	r.t.Cleanup(func() { slave.Close() })
	deadline, _ := r.ctx().Deadline()
	check(r.t, slave.SetDeadline(deadline))
	var rights []byte
	if withDescriptor {
		rights = unix.UnixRights(master)
	}
	_, _, err := conn.WriteMsgUnix([]byte(name), rights, nil)
	check(r.t, err)
	return slave
}

func TestTerminals(t *testing.T) {
	r := newRig(t)
	// use types a line, checks the size, and writes a line.
	use := func(exec string, in, terminal *os.File) {
		t.Helper()
		result(in.WriteString("typed\n"))
		same(t, "the input", result(bufio.NewReader(terminal).ReadString('\n')), "typed\n")
		result(r.ResizePty(r.ctx(), &taskapi.ResizePtyRequest{ID: "c", ExecID: exec, Height: 24, Width: 80}))
		check(t, control(terminal, func(fd int) error {
			same(t, "the size", *result(unix.IoctlGetWinsize(fd, unix.TIOCGWINSZ)), unix.Winsize{Row: 24, Col: 80})
			return nil
		}))
		result(terminal.WriteString("shown"))
	}
	const screen = "typed\r\nshown"
	request, in := r.request("c", until("never")), r.fifo("in", os.O_RDWR)
	request.Terminal, request.Stdin = true, r.path("in")
	created := background(t, func() (any, error) { return r.Create(r.ctx(), request) })
	terminal := r.sendTerminal(1, true)
	check(t, created())
	use("", in, terminal)
	firstIn, firstTerminal := in, terminal
	r.await("the log has the screen", func() bool { return r.read("c/stdout") == screen })

	x, in, out := extra("x", "true"), r.fifo("x.in", os.O_RDWR), r.fifo("x.out", os.O_RDONLY)
	x.Terminal, x.Stdin, x.Stdout, x.Stderr = true, r.path("x.in"), r.path("x.out"), r.path("a terminal has no stderr")
	started := background(t, func() (any, error) { return nil, r.exec(x) })
	terminal = r.sendTerminal(2, true)
	check(t, started())
	use("x", in, terminal)
	got := make([]byte, len(screen))
	result(io.ReadFull(out, got))
	terminal.Close()
	same(t, "the screen, what follows, and the exit code", []any{string(got), len(result(io.ReadAll(out))), r.wait("c", "x")}, []any{screen, 0, uint32(0)})

	broken := extra("broken", "echo $$ >pid.new; mv pid.new pid; "+until("never"))
	broken.Terminal = true
	started = background(t, func() (any, error) { return nil, r.exec(broken) })
	r.await("the process runs", func() bool { return r.has("pid") })
	r.sendTerminal(3, false)
	same(t, "Start without a terminal fails", started() != nil, true)
	var pid int
	result(fmt.Sscan(r.read("pid"), &pid))
	r.await("that process is killed", func() bool { return isGone(pid) })
	same(t, "the sockets that are left", len(result(filepath.Glob(r.path("*.tty")))), 0)

	check(t, errors.Join(firstIn.Close(), firstTerminal.Close(), in.Close(), out.Close()))
	same(t, "Delete", r.remove("c", ""), codes.OK)
	r.wantNoFiles()
}

// TestFloodGetsLogger checks that a shim copies only a small log itself, and goes on if the logger dies.
func TestFloodGetsLogger(t *testing.T) {
	r := newRig(t)
	loggers := func() []int { return ownChildren(logger.Name) }
	size := func(n int) func() bool { return func() bool { return len(r.read("c/stdout")) == n } }
	r.run("c", "head -c 1000 /dev/zero; "+until("flood")+"head -c 3000000 /dev/zero; "+until("end")+"echo last words >&2")
	r.await("the small log is written", size(1000))
	same(t, "the loggers of a small log", len(loggers()), 0)
	r.write("flood", "")
	r.await("the large log is written", size(3001000))
	found := loggers()
	if len(found) != 1 {
		t.Fatalf("a large log has the loggers %v", found)
	}
	check(t, syscall.Kill(found[0], syscall.SIGKILL))
	r.await("the logger is gone", func() bool { return isGone(found[0]) })
	r.write("end", "")
	r.finish("c")
	same(t, "the output after the logger's death", r.read("c/stderr"), "last words\n")

	// A container that is given up loses its logger, although a process still holds its output.
	r.run("c", "head -c 3000000 /dev/zero; ("+until("never")+") &")
	r.await("the large log is written", size(3000000))
	r.containers["c"].abandon()
	r.await("the logger has ended", func() bool { return len(loggers()) == 0 })
	r.wantNoFiles()
}

// TestReaper checks that no exit is lost, even if it comes before the shim has learned the PID, and that a reused PID gets no signal.
func TestReaper(t *testing.T) {
	children := result(testReaper())
	orphan := func() int {
		pid := result(syscall.ForkExec("/bin/sh", []string{"sh", "-c", "exit 9"}, nil))
		testenv.Until(t, "the child is reaped", func() bool { return isGone(pid) })
		return pid
	}
	done := children.expect()
	early, unclaimed := orphan(), orphan()
	c := result(children.adopt(early))
	same(t, "an early exit", []any{c.hasExited(), c.code}, []any{true, uint32(9)})
	_, err := children.adopt(early)
	same(t, "it is adopted twice", err == nil, false)
	done()
	wantForgotten := func(pid int) {
		testenv.Until(t, "an exit that nobody expects is forgotten", func() bool {
			children.mu.Lock()
			defer children.mu.Unlock()
			_, remembered := children.early[pid]
			return !remembered
		})
	}
	wantForgotten(unclaimed)
	wantForgotten(orphan())
	c.pid = os.Getpid()
	alive, err := children.signal(c, 0)
	same(t, "a signal for a process that has exited", []any{alive, err}, []any{false, nil})
	same(t, "this process leads a PID namespace", leadsNamespace(os.Getpid()), os.Getpid() == 1)
}

func TestRuntimeEnvironment(t *testing.T) {
	env := append([]string{"PATH=/bin", "NOTIFY_SOCKET=/run/x", "LISTEN_FDS=1", "GODEBUG=other=1"}, bootstrap.Environment...)
	same(t, "the environment", runtimeEnvironment(env), []string{"PATH=/bin", "GODEBUG=other=1"})
}

// TestNullIsReadOnly checks that a container can use its /dev/null, but can't change the host's file through it.
func TestNullIsReadOnly(t *testing.T) {
	testenv.NeedRoot(t, "to mount")
	null := result(openNull())
	defer null.Close()
	result(null.WriteString("x"))
	if err := null.Chmod(result(null.Stat()).Mode()); err == nil && unix.MountSetattr(-1, "", 0, &unix.MountAttr{}) != unix.ENOSYS {
		t.Error("the mode of /dev/null can be changed")
	}
}

// TestRuntimeCalls checks what the runtime gets besides its verb.
func TestRuntimeCalls(t *testing.T) {
	r := newRig(t)
	t.Setenv("NOTIFY_SOCKET", "/of/the/shim")
	r.host.env = append(r.host.env, "MARK=set")
	r.write("create.hook", `echo "$root $MARK $NOTIFY_SOCKET" >seen; cp c/runtime for-bootstrap`)
	r.run("c", "")
	same(t, "its root and its environment", r.read("seen"), r.path("state")+" set \n")
	same(t, "the bootstrap could clean up if the shim died meanwhile", r.read("for-bootstrap") != "", true)
	same(t, "the bundle", strings.Contains(r.read("calls"), " --bundle "+r.path("c")+" c\n"), true)
	same(t, "the default root", result(newRuntime(r.host, &options.Options{BinaryName: "sh"}, "mezzo", "")).root, DefaultRoot+"/mezzo")

	r.finish("c")
	r.awaitCall("kill --all")
	r.write("broken", "no program")
	check(t, errors.Join(os.Chmod(r.path("broken"), 0o700), os.Rename(r.path("broken"), r.path("runtime"))))
	same(t, "Delete with a runtime that can't start", r.remove("c", ""), codes.Unknown)
}

// TestOutputIsNotInherited checks that the next container of a shim gets no descriptor of another container's output.
func TestOutputIsNotInherited(t *testing.T) {
	h := newRig(t).host
	piped, terminal := output{host: h}, output{host: h}
	attached := result(newStream(*result(openTestStreams(t).New("team", "job", false /* input */))))
	ends := result(piped.fromPipes())
	check(t, errors.Join(attached.tap(&piped), terminal.fromTerminal(ends[0]), ends[0].Close(), ends[1].Close()))
	own := slices.Concat(piped.sources[:], terminal.sources[:])
	for _, fd := range slices.Concat(own, attached.sources[:]) {
		same(t, "the flags of a descriptor", result(unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0)), unix.FD_CLOEXEC)
	}
	for _, fd := range own {
		check(t, syscall.Close(fd))
	}
	attached.close()
	same(t, "the descriptors that a second close would take from another container", attached.sources, [2]int{-1, -1})
}

// TestDeleteBeforeStart checks that a container whose launch is given up never runs its command.
func TestDeleteBeforeStart(t *testing.T) {
	r := newRig(t)
	pid := result(r.Create(r.ctx(), r.request("c", "touch ran"))).GetPid()
	deleted := result(r.Delete(r.ctx(), &taskapi.DeleteRequest{ID: "c"}))
	r.await("its process is gone", func() bool { return isGone(int(pid)) })
	same(t, "its PID, Start, and its command", []any{deleted.GetPid(), codeOf(r.Start(r.ctx(), &taskapi.StartRequest{ID: "c"})), r.has("ran")},
		[]any{pid, codes.NotFound, false})
}

// TestCreateReplacesHangingCreate checks that a Create of a containerd that has died does not hold up the next one.
func TestCreateReplacesHangingCreate(t *testing.T) {
	r := newRig(t)
	r.write("create.hook", "[ -e hangs ] || { : >hangs; "+until("never")+"}")
	request := r.request("c", "echo second")
	first := background(t, func() (any, error) { return r.Create(context.Background(), request) })
	r.await("the runtime hangs", func() bool { return r.has("hangs") })
	second := background(t, func() (any, error) { return r.Create(r.ctx(), request) })
	same(t, "the two calls", []any{codeOf(0, first()), second()}, []any{codes.Unknown, nil})
	result(r.Start(r.ctx(), &taskapi.StartRequest{ID: "c"}))
	same(t, "the second container", []any{r.finish("c"), r.has("c/" + bootstrap.Runtime)}, []any{"second\n", true})
}

// TestExitTime checks that Wait, State and Delete report when the process has exited, and not when they were called.
func TestExitTime(t *testing.T) {
	r := newRig(t)
	before := time.Now()
	r.run("c", "")
	at := result(r.Wait(r.ctx(), &taskapi.WaitRequest{ID: "c"})).GetExitedAt().AsTime()
	same(t, "it is too early", at.Before(before.Add(-time.Hour)), false)
	same(t, "State and Delete", []time.Time{
		result(r.State(r.ctx(), &taskapi.StateRequest{ID: "c"})).GetExitedAt().AsTime(),
		result(r.Delete(r.ctx(), &taskapi.DeleteRequest{ID: "c"})).GetExitedAt().AsTime(),
	}, []time.Time{at, at})
}

// TestPipesOfExtraProcess checks that each user of a container can open /dev/stdin, /dev/stdout and /dev/stderr.
func TestPipesOfExtraProcess(t *testing.T) {
	r := newRig(t)
	r.run("c", until("never"))
	in, out := r.fifo("in", os.O_RDWR), r.fifo("out", os.O_RDONLY)
	r.fifo("err", os.O_RDONLY)
	request := extra("x", "stat -Lc %a:%u:%g /dev/stdin /dev/stdout /dev/stderr; cat; cat /dev/stdin")
	request.Stdin, request.Stdout, request.Stderr = r.path("in"), r.path("out"), r.path("err")
	check(t, r.exec(request))
	in.Close()
	result(r.CloseIO(r.ctx(), &taskapi.CloseIORequest{ID: "c", ExecID: "x"}))
	same(t, "their modes and owners", string(result(io.ReadAll(out))),
		strings.Repeat(fmt.Sprintf("666:%d:%d\n", rootID(os.Getuid()), rootID(os.Getgid())), 3))

	for _, id := range []string{"stdin", "stdout", "stderr"} {
		paths := map[string]string{"stdin": r.path("in"), "stdout": r.path("out"), "stderr": r.path("err")}
		paths[id] = r.path("missing")
		request := extra(id, "")
		request.Stdin, request.Stdout, request.Stderr = paths["stdin"], paths["stdout"], paths["stderr"]
		same(t, "Start without the pipe for "+id+" fails", r.exec(request) != nil, true)
		same(t, "the agent sees the end of the output", len(result(io.ReadAll(out))), 0)
	}
	same(t, "the calls of the runtime", strings.Count(r.read("calls"), "exec "), 1)
}

// TestUnreadInput checks that the agent does not wait forever to send input to an extra process that has exited.
func TestUnreadInput(t *testing.T) {
	r := newRig(t)
	r.run("c", until("never"))
	for _, id := range []string{"written", "deleted"} {
		r.fifo(id, os.O_RDWR).Close()
		request := extra(id, "")
		request.Stdin = r.path(id)
		check(t, r.exec(request))
		r.wait("c", id)
		if id == "deleted" {
			same(t, "Delete", r.remove("c", id), codes.OK)
		}
		r.await("the pipe has no reader", func() bool {
			in, err := os.OpenFile(r.path(id), os.O_WRONLY|syscall.O_NONBLOCK, 0)
			if err == nil && id == "written" {
				_, _ = in.WriteString("unread") // the reader may just have gone
			}
			in.Close()
			return errors.Is(err, syscall.ENXIO)
		})
	}
}

func TestDeleteEndsHangingExec(t *testing.T) {
	r := newRig(t)
	r.run("c", until("never"))
	r.write("exec.hook", "touch hangs; "+until("never"))
	result(r.Exec(r.ctx(), extra("x", "")))
	started := background(t, func() (any, error) { return r.Start(t.Context(), &taskapi.StartRequest{ID: "c", ExecID: "x"}) })
	r.await("the runtime hangs", func() bool { return r.has("hangs") })
	r.kill("c", "", syscall.SIGKILL)
	r.wait("c", "")
	same(t, "Delete of the container, and Start", []codes.Code{r.remove("c", ""), codeOf(0, started())}, []codes.Code{codes.OK, codes.Unknown})
}

// TestBorrowerGetsSmallPages checks the first and an extra process of a borrower, and that the shim's next container is unaffected.
func TestBorrowerGetsSmallPages(t *testing.T) {
	if status, _ := os.ReadFile("/proc/self/status"); !strings.Contains(string(status), "THP_enabled:\t1") {
		t.Skip("this process has no transparent huge pages")
	}
	r := newRig(t)
	for _, tc := range []struct{ id, score, want string }{{"borrower", "1000", "0"}, {"owner", "999", "1"}} {
		check(t, os.Mkdir(r.path(tc.id), 0o700))
		r.write(tc.id+"/config.json", `{"process": {"oomScoreAdj": `+tc.score+`}}`)
		report := "grep THP_enabled /proc/self/status >>" + tc.id + "/thp; "
		r.run(tc.id, report+until("never"))
		request := extra("x", report)
		request.ID = tc.id
		check(t, r.exec(request))
		r.await("both processes have reported", func() bool { return r.has(tc.id+"/thp") && strings.Count(r.read(tc.id+"/thp"), "\n") == 2 })
		same(t, "the setting of the "+tc.id, r.read(tc.id+"/thp"), strings.Repeat("THP_enabled:\t"+tc.want+"\n", 2))
	}
}

// TestOOMScore checks the score that the runtime gets before it creates an extra process.
func TestOOMScore(t *testing.T) {
	r := newRig(t)
	r.run("c", "echo 777 >/proc/self/oom_score_adj; touch ready; "+until("never"))
	r.await("the container has its OOM score", func() bool { return r.has("ready") })
	c := r.containers["c"]
	same(t, "a score that can't be set is an error", c.shareOOMScore(&child{pid: -1, exited: make(chan struct{})}) != nil, true)

	reaped := &child{pid: -1, exited: make(chan struct{})}
	reaped.exit(0)
	same(t, "the PID of a runtime that has exited is left alone", c.shareOOMScore(reaped), nil)

	withFirst := func(first *child) *container { return &container{runtime: c.runtime, first: &process{child: first}} }
	unreadable := &child{pid: -1, exited: make(chan struct{})}
	same(t, "a score that can't be read is an error", withFirst(unreadable).shareOOMScore(reaped) != nil, true)
	same(t, "the runtime is left to report that the container has exited", withFirst(reaped).shareOOMScore(unreadable), nil)

	// Without the score, the runtime must not get the spec, and the error names the cause.
	result(r.Exec(r.ctx(), extra("x", "true")))
	r.write("exec.hook", "grep -q . <&3 && touch spec; exit 1")
	err := withFirst(unreadable).spawnExtra(c.extras["x"])
	same(t, "the error names the score, and the runtime got a spec",
		[]bool{err != nil && strings.Contains(err.Error(), "OOM score"), r.has("spec")}, []bool{true, false})
}

func TestLeadsNamespace(t *testing.T) {
	testenv.NeedRoot(t, "to make a PID namespace")
	children := result(testReaper())
	defer children.expect()()
	attributes := &syscall.ProcAttr{Env: os.Environ(), Sys: &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID}}
	leader := result(children.adopt(result(syscall.ForkExec("/bin/sh", []string{"sh", "-c", "exec sleep 1000"}, attributes))))
	same(t, "the first process of a namespace", leadsNamespace(leader.pid), true)
	result(children.signal(leader, syscall.SIGKILL))
}

// TestReusedPID checks that the exit of an earlier process is not taken for that of a child with the same PID.
func TestReusedPID(t *testing.T) {
	children := result(testReaper())
	defer children.expect()()
	pid := result(syscall.ForkExec("/bin/sh", []string{"sh", "-c", "exec sleep 1000"}, &syscall.ProcAttr{Env: os.Environ()}))
	children.mu.Lock()
	children.early[pid] = 9
	children.mu.Unlock()
	children.expect()() // Another container's call ends meanwhile, which must forget nothing.
	c := result(children.adopt(pid))
	same(t, "it has exited", c.hasExited(), false)
	testenv.Until(t, "the reaper rests while its children run", func() bool { return !children.reapOne() })
	check(t, syscall.Kill(pid, syscall.SIGKILL))
	testenv.Until(t, "it has exited", c.hasExited)
	children.mu.Lock()
	defer children.mu.Unlock()
	same(t, "its code, its entry, and the earlier exit", []any{c.code, children.known[pid] != nil, children.early[pid]},
		[]any{uint32(137), false, uint32(9)})
}

// TestLogSettings checks that the agent's settings apply in the shim and in a logger.
func TestLogSettings(t *testing.T) {
	r := newRig(t)
	request := r.request("c", "head -c 100000 /dev/zero; "+until("flood")+"head -c 3000000 /dev/zero; "+until("end")+
		"trap '' PIPE; while echo more; do [ -e runtime ] || exit; sleep 0.02; done 2>&-; exit 0")
	request.Stdout = Log{Sandbox: r.path("c"), Rotation: logger.Rotation{MaxBytes: 50_000, Files: 2}, Cgroup: r.dir}.URI()
	r.write("cgroup.procs", "")
	r.createAndStart(request)
	r.await("the log is rotated", func() bool { return r.has("c/stdout.1") })
	r.write("flood", "")
	r.await("a logger runs", func() bool { return len(ownChildren(logger.Name)) == 1 })
	pid := ownChildren(logger.Name)[0]
	args := string(result(os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))))
	same(t, "the logger gets the cgroup", strings.HasSuffix(args, r.dir+"\x00"), true)
	r.await("the shim has closed the files, which would keep their space after a rotation", func() bool {
		return !slices.ContainsFunc(openFiles(), func(f string) bool { return strings.HasPrefix(f, r.path("c/std")) })
	})

	// The task has removed a file, and its logger dies. It must not wait forever for a reader.
	check(t, errors.Join(os.Remove(r.path("c/stderr")), syscall.Kill(pid, syscall.SIGKILL)))
	r.write("end", "")
	r.finish("c")
}

// TestSmallWritesGetLogger checks that a container can't keep the shim busy with writes of one byte.
func TestSmallWritesGetLogger(t *testing.T) {
	r := newRig(t)
	o := result(newOutput(r.host, r.request("c", "").GetStdout()))
	ends := result(o.fromPipes())
	go o.copy()
	// Each byte must be in the log before the next one, or the shim would read them together. testenv.Until polls too rarely for that.
	poll := time.NewTicker(50 * time.Microsecond)
	defer poll.Stop()
	for n := 1; n%100 != 0 || len(ownChildren(logger.Name)) == 0; n++ {
		if n > 50*freeBurstBytes/minWriteBytes {
			t.Fatalf("the shim still copies after %d writes", n)
		}
		result(ends[0].WriteString("x"))
		for ctx := r.ctx(); result(os.Stat(r.path("c/stdout"))).Size() < int64(n); <-poll.C {
			check(t, ctx.Err())
		}
	}
	check(t, errors.Join(ends[0].Close(), ends[1].Close()))
	r.await("the output is complete when the logger has exited", func() bool { return isClosed(o.complete) })
	same(t, "the loggers", len(ownChildren(logger.Name)), 0)
}
