package shim

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	taskapi "github.com/containerd/containerd/api/runtime/task/v2"
	"github.com/containerd/containerd/api/types/runc/options"
	"github.com/containerd/containerd/api/types/task"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"

	"mezzo/internal/testenv"
)

// fakeRuntime is an OCI runtime whose containers are plain shell commands. It needs neither root nor containerd. In its directory:
//
//	calls         gets a line for each call
//	VERB.hook     runs before the verb, if it exists
//	ID/command    is the command of a container; the spec of an extra process is its command
const fakeRuntime = `#!/bin/sh
cd "${0%/*}"; root=$2 log=$4; shift 6; verb=$1
echo "$*" >>calls; : >$log
for id; do
	case $previous in --pid-file) pidfile=$id;; esac
	previous=$id
done
[ -e $verb.hook ] && . ./$verb.hook
born() { cut -d' ' -f22 /proc/$1/stat 2>/dev/null; } # As for runc, the start time tells a process from a later one with its ID.
exec 4<&0
case $verb in
create) mkfifo $id/gate.$$; ln -sf gate.$$ $id/gate
	(read line <$id/gate; exec sh $id/command) <&4 4<&- &
	echo $! >$pidfile; echo $! >$id/pid; born $! >$id/born;;
start) echo >$id/gate;;
exec) spec=$(cat <&3) # The process waits until this shell has exited, which would otherwise reap it if it ends at once.
	(while kill -0 $$ 2>&-; do :; done; exec sh -c "$spec") <&4 3<&- 4<&- &
	echo $! >$pidfile;;
delete) [ -e $id/pid ] && read pid <$id/pid && [ "$(born $pid)" = "$(cat $id/born)" ] && kill -9 $pid; rm -f $id/pid;;
esac
exit 0
`

// testReaper is the reaper of all tests. It takes the exits of all children, so they can't use package os/exec.
var testReaper = sync.OnceValues(newReaper)

// rig is a shim's service with a fakeRuntime.
type rig struct {
	*service
	t   *testing.T
	dir string

	openBefore []string // see openFiles
}

func newRig(t *testing.T) *rig {
	dir, err := os.MkdirTemp("", "shim") // the path of t.TempDir is too long for a socket
	check(t, err)
	children, err := testReaper()
	check(t, err)
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	check(t, err)
	r := &rig{t: t, dir: dir, openBefore: openFiles(), service: &service{
		host:       &host{children: children, null: null, env: []string{"PATH=" + os.Getenv("PATH")}, group: dir + "/group"},
		containers: map[string]*container{}, changed: make(chan struct{}, 1),
	}}
	check(t, os.Mkdir(r.host.group, 0o700))
	syscall.ForkLock.RLock() // A child that inherited the open script would keep others from running it.
	err = os.WriteFile(dir+"/runtime", []byte(fakeRuntime), 0o700)
	syscall.ForkLock.RUnlock()
	check(t, err)
	t.Cleanup(func() {
		for _, c := range r.containers {
			c.abandon()
		}
		_ = os.RemoveAll(dir) // This also ends the commands that wait for a file. A late call of the runtime may add one.
	})
	return r
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func same(t *testing.T, what string, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %+v, want %+v", what, got, want)
	}
}

// codeOf returns the code of a call's error.
func codeOf[T any](_ T, err error) codes.Code { return status.Code(err) }

// result returns the result of a call that must not fail.
func result[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// ctx returns the context for a call that must not hang.
func (r *rig) ctx() context.Context { return r.within(time.Minute) }

// brief returns the context for a call that must hang. On a slow machine, a call that wrongly returns may look the same.
func (r *rig) brief() context.Context { return r.within(50 * time.Millisecond) }

func (r *rig) within(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	r.t.Cleanup(cancel)
	return ctx
}

func (r *rig) path(name string) string { return filepath.Join(r.dir, name) }

func (r *rig) write(name, text string) {
	r.t.Helper()
	check(r.t, os.WriteFile(r.path(name), []byte(text), 0o600))
}

func (r *rig) read(name string) string {
	text, _ := os.ReadFile(r.path(name)) // empty if it is missing
	return string(text)
}

func (r *rig) readPID(name string) int { return result(strconv.Atoi(strings.TrimSpace(r.read(name)))) }

func (r *rig) has(name string) bool {
	_, err := os.Lstat(r.path(name))
	return err == nil
}

// until returns a shell command that waits for a file. It exits when the test has ended.
func until(name string) string {
	return fmt.Sprintf("until [ -e %s ]; do [ -e runtime ] || exit; sleep 0.02; done; ", name)
}

func (r *rig) await(what string, condition func() bool) {
	r.t.Helper()
	testenv.Until(r.t, what, condition)
}

// awaitCall waits until the runtime has got a call that contains text.
func (r *rig) awaitCall(text string) {
	r.t.Helper()
	r.await("the runtime gets "+text, func() bool { return strings.Contains(r.read("calls"), text) })
}

// rootID is the user and group of a container's root on the host. Only root can give files away.
func rootID(own int) uint32 {
	if os.Geteuid() == 0 {
		return 1234
	}
	return uint32(own)
}

// request prepares the bundle and the sandbox of a container, which are one directory.
func (r *rig) request(id, command string) *taskapi.CreateTaskRequest {
	check(r.t, os.MkdirAll(r.path(id), 0o700))
	for name, text := range map[string]string{id + "/command": command, id + "/stdout": "", id + "/stderr": "", "group/" + id: ""} {
		r.write(name, text)
	}
	o := &options.Options{BinaryName: r.path("runtime"), Root: r.path("state"), IoUid: rootID(os.Getuid()), IoGid: rootID(os.Getgid())}
	return &taskapi.CreateTaskRequest{
		ID: id, Bundle: r.path(id), Stdout: Log{Sandbox: r.path(id)}.URI(), Options: &anypb.Any{Value: result(proto.Marshal(o))},
	}
}

// run creates and starts a container, and returns its PID.
func (r *rig) run(id, command string) int {
	pid := result(r.Create(r.ctx(), r.request(id, command))).GetPid()
	same(r.t, "the PID from Start", result(r.Start(r.ctx(), &taskapi.StartRequest{ID: id})).GetPid(), pid)
	return int(pid)
}

func (r *rig) status(id, exec string) task.Status {
	return result(r.State(r.ctx(), &taskapi.StateRequest{ID: id, ExecID: exec})).GetStatus()
}

func (r *rig) wait(id, exec string) uint32 {
	return result(r.Wait(r.ctx(), &taskapi.WaitRequest{ID: id, ExecID: exec})).GetExitStatus()
}

func (r *rig) kill(id, exec string, sig syscall.Signal) codes.Code {
	return codeOf(r.Kill(r.ctx(), &taskapi.KillRequest{ID: id, ExecID: exec, Signal: uint32(sig)}))
}

func (r *rig) remove(id, exec string) codes.Code {
	return codeOf(r.Delete(r.ctx(), &taskapi.DeleteRequest{ID: id, ExecID: exec}))
}

// finish waits for the exit of a container and for its output, and returns its stdout.
func (r *rig) finish(id string) string {
	r.wait(id, "")
	result(r.CloseIO(r.ctx(), &taskapi.CloseIORequest{ID: id}))
	return r.read(id + "/stdout")
}

// fifo creates a named pipe, and opens the agent's end.
func (r *rig) fifo(name string, flag int) *os.File {
	check(r.t, syscall.Mkfifo(r.path(name), 0o600))
	f := result(os.OpenFile(r.path(name), flag|syscall.O_NONBLOCK, 0))
	r.t.Cleanup(func() { f.Close() })
	check(r.t, f.SetDeadline(time.Now().Add(time.Minute)))
	return f
}

// extra returns the request for an extra process of the container "c".
func extra(id, command string) *taskapi.ExecProcessRequest {
	return &taskapi.ExecProcessRequest{ID: "c", ExecID: id, Spec: &anypb.Any{Value: []byte(command)}}
}

func (r *rig) exec(request *taskapi.ExecProcessRequest) error {
	result(r.Exec(r.ctx(), request))
	_, err := r.Start(r.ctx(), &taskapi.StartRequest{ID: request.GetID(), ExecID: request.GetExecID()})
	return err
}

// background runs a call, and returns a function that waits for its error.
func background[T any](t *testing.T, call func() (T, error)) func() error {
	done := make(chan error, 1)
	go func() {
		_, err := call()
		done <- err
	}()
	return func() error {
		t.Helper()
		select {
		case err := <-done:
			return err
		case <-time.After(time.Minute):
			t.Fatal("a call hangs")
			return nil
		}
	}
}

func isGone(pid int) bool { return errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) }

// ownChildren returns the PIDs of this process's children with a name.
func ownChildren(name string) (own []int) {
	for _, pid := range testenv.Processes(name) {
		stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // empty if it has exited
		if strings.Contains(string(stat), fmt.Sprintf("PPid:\t%d\n", os.Getpid())) {
			own = append(own, pid)
		}
	}
	return own
}

// openFiles returns the descriptors of this process, each as "target number".
func openFiles() (all []string) {
	for _, fd := range result(filepath.Glob("/proc/self/fd/*")) {
		target, _ := os.Readlink(fd) // it may be closed by now
		all = append(all, target+" "+filepath.Base(fd))
	}
	return all
}

// wantNoFiles waits until this process has no file of the rig open, and no pipe, socket, epoll or terminal that is newer than the rig.
func (r *rig) wantNoFiles() {
	r.t.Helper()
	ofShim := regexp.MustCompile("^(pipe:|socket:|anon_inode:.eventpoll|/dev/ptmx|" + regexp.QuoteMeta(r.dir) + "/)")
	r.await("the shim has closed its files", func() bool {
		return !slices.ContainsFunc(openFiles(), func(f string) bool { return ofShim.MatchString(f) && !slices.Contains(r.openBefore, f) })
	})
}
