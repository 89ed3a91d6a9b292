package agent

// This file contains the fakes between which the tests run a real agent: fakeContainers replaces
// containerd, and fakeMaster lets the test act as the master.

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"mezzo/agent/launch"
	"mezzo/agent/qos/disk"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/features"
	"mezzo/api/wire/grant"
	"mezzo/api/wire/link"
	"mezzo/containerizer"
	"mezzo/containerizer/shim"
	"mezzo/containerizer/tasknet"
	"mezzo/isolator"
)

// fakeContainers implements Containers in memory. The first word of a container's command selects
// its behavior:
//
//	sleep     runs until a signal
//	stubborn  ignores SIGTERM
//	exit      exits at once with its argument as status
//	pull      blocks in Launch until canceled, like an endless image pull
//	fail      does not start
//	lose      starts, but Launch returns an error
//
// Any other command behaves like sleep. Every process that starts has PID 42, and writes
// "hello from <command>\n" to the stdout file in its sandbox.
type fakeContainers struct {
	mu        sync.Mutex
	running   map[ids.ContainerID]*fakeProcess // from Launch until Destroy, even if the process has exited
	destroyed map[ids.ContainerID]bool
	orphans   []ids.ContainerID // extra IDs that Recover reports as orphans

	signalled       map[ids.ContainerID]int                 // number of signals that each container received
	logged          []string                                // the lines that WriteLog has got
	execExitCode    int                                     // exit code of processes started by Exec
	projects        disk.Projects                           // the agent's project quotas; may be nil
	try             func(context.Context) error             // see Deps.TryLaunch; may be nil
	failingExecs    int                                     // this many calls of Exec fail, as on a full disk
	destroyFailures int                                     // number of upcoming Destroy calls that fail
	sample          func(containerizer.Spec) isolator.Usage // computes the result of Usage; if nil, the usage is constant
	layerDir        string                                  // the layer of all containers
	signalFailures  int                                     // number of upcoming Signal calls that fail as if containerd were down
	recoverFailures int                                     // likewise for Recover
	silence         atomic.Int64                            // the duration that Silence returns
}

// fakeProcess is the main process of a fake container.
type fakeProcess struct {
	spec        containerizer.Spec
	exit        chan struct{} // closed when the process exits
	termination containerizer.Termination
	terminal    *fakeTerminal // nil if it was launched without a TTY
}

func newFakeContainers() *fakeContainers {
	return &fakeContainers{
		running: make(map[ids.ContainerID]*fakeProcess), destroyed: make(map[ids.ContainerID]bool), signalled: make(map[ids.ContainerID]int),
	}
}

func (f *fakeContainers) Launch(ctx context.Context, s containerizer.Spec) (containerizer.Launched, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var word string
	var status int
	fmt.Sscan(s.Value, &word, &status)
	p := &fakeProcess{spec: s, exit: make(chan struct{})}
	if s.TTY != nil {
		p.terminal = &fakeTerminal{p: p}
	}
	switch word {
	case "pull":
		f.mu.Unlock()
		_ = s.WhileWaiting(ctx, func() error { <-ctx.Done(); return ctx.Err() })
		f.mu.Lock()
		return containerizer.Launched{}, ctx.Err()
	case "fail":
		return containerizer.Launched{}, fmt.Errorf("image %q: %w", s.Image, errs.NotFound)
	case "exit":
		p.end(status)
	}
	if err := os.WriteFile(filepath.Join(s.Sandbox, "stdout"), []byte("hello from "+s.Value+"\n"), 0o644); err != nil {
		return containerizer.Launched{}, err
	}
	f.running[s.ID] = p
	if word == "lose" {
		return containerizer.Launched{}, fmt.Errorf("start: %w", errs.Corrupt)
	}
	return containerizer.Launched{PID: 42}, nil
}

// end makes the process exit with code, having used one second of CPU time.
func (p *fakeProcess) end(code int) {
	p.termination = containerizer.Termination{Code: code, Usage: isolator.Usage{At: time.Now(), CPU: time.Second}}
	close(p.exit)
}

func (f *fakeContainers) find(id ids.ContainerID) (*fakeProcess, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := f.running[id]
	if p == nil {
		return nil, fmt.Errorf("container %s: %w", id, errs.NotFound)
	}
	return p, nil
}

func (f *fakeContainers) Wait(ctx context.Context, id ids.ContainerID) (containerizer.Termination, error) {
	return f.WaitAndTell(ctx, id, func() {})
}

func (f *fakeContainers) WaitAndTell(ctx context.Context, id ids.ContainerID, exited func()) (containerizer.Termination, error) {
	p, err := f.find(id)
	if err != nil {
		return containerizer.Termination{}, err
	}
	select {
	case <-p.exit:
		if !p.termination.Unknown {
			exited()
		}
		return p.termination, nil
	case <-ctx.Done():
		return containerizer.Termination{}, ctx.Err()
	}
}

func (f *fakeContainers) Signal(_ context.Context, id ids.ContainerID, sig syscall.Signal) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.signalFailures > 0 {
		f.signalFailures--
		return fmt.Errorf("container %s: %w", id, errs.Unavailable)
	}
	p := f.running[id]
	if p == nil || p.ended() {
		return fmt.Errorf("container %s: %w", id, errs.NotFound)
	}
	f.signalled[id]++
	if p.spec.Value == "stubborn" && sig == syscall.SIGTERM {
		return nil
	}
	p.end(128 + int(sig)) // the exit code that a shell reports for a signal
	return nil
}

func (p *fakeProcess) ended() bool {
	select {
	case <-p.exit:
		return true
	default:
		return false
	}
}

func (f *fakeContainers) Destroy(_ context.Context, id ids.ContainerID) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.destroyFailures > 0 {
		f.destroyFailures--
		return fmt.Errorf("container %s: device or resource busy", id)
	}
	if p := f.running[id]; p != nil && !p.ended() {
		p.end(128 + int(syscall.SIGKILL))
	}
	delete(f.running, id)
	f.destroyed[id] = true
	return nil
}

func (f *fakeContainers) LayerDir(_ context.Context, id ids.ContainerID) (string, error) {
	_, err := f.find(id)
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.layerDir, err
}

func (f *fakeContainers) PID(_ context.Context, id ids.ContainerID) (uint32, error) {
	if p := f.process(id); p == nil || p.ended() {
		return 0, errs.NotFound
	}
	return 0, errors.ErrUnsupported // It runs, but is no process of this machine.
}

func (f *fakeContainers) WriteLog(_ context.Context, _ ids.ContainerID, line string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.logged = append(f.logged, line)
	return nil
}

func (*fakeContainers) FollowNameService(context.Context) {}

func (*fakeContainers) ExecSockets(context.Context, ids.ContainerID) ([]uint32, error) {
	return nil, nil
}

func (*fakeContainers) SocketCounts(ids.ContainerID) string { return "" }

func (*fakeContainers) CPUTime(ids.ContainerID) (time.Duration, error) { return 0, errs.Unsupported }

func (f *fakeContainers) Usage(_ context.Context, id ids.ContainerID) (isolator.Usage, error) {
	p, err := f.find(id)
	if err != nil || p.ended() {
		return isolator.Usage{}, fmt.Errorf("container %s: %w", id, errs.NotFound)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.sample != nil {
		return f.sample(p.spec), nil
	}
	return isolator.Usage{At: time.Now(), CPU: time.Second, MemCurrentBytes: 4096, MemAnonBytes: 1024}, nil
}

// Recover treats the containers in f as survivors of a previous agent process. Those that the new
// agent knows are taken over, and the others are orphans.
func (f *fakeContainers) Recover(_ context.Context, known []ids.ContainerID) (taken, orphans []ids.ContainerID, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.recoverFailures > 0 {
		f.recoverFailures--
		return nil, nil, fmt.Errorf("list containers: %w", errs.Unavailable)
	}
	orphans = f.orphans
	for id := range f.running {
		if slices.Contains(known, id) {
			taken = append(taken, id)
		} else {
			orphans = append(orphans, id)
		}
	}
	return taken, orphans, nil
}

func (f *fakeContainers) Update(_ context.Context, id ids.ContainerID, l isolator.Limits) error {
	p, err := f.find(id)
	if err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	p.spec.Limits = l
	return nil
}

// Exec ignores the command. A check prints "checked". The process exits with f.execExitCode.
func (f *fakeContainers) Exec(
	_ context.Context, id ids.ContainerID, s containerizer.ExecSpec, io containerizer.Streams,
) (containerizer.Process, error) {
	if _, err := f.find(id); err != nil {
		return nil, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.failingExecs > 0 {
		f.failingExecs--
		return nil, syscall.ENOSPC
	}
	if io.Stdin == nil { // a session's output would block until Exec has returned
		_, _ = io.Stdout.Write([]byte("checked\n")) // writes to a buffer, which can't fail
	}
	return fakeExec(f.execExitCode), nil
}

// fakeExec is a process that has already exited. Its value is the exit code.
type fakeExec int

func (x fakeExec) Wait(context.Context) (int, bool, error)          { return int(x), false, nil }
func (fakeExec) Resize(context.Context, containerizer.Window) error { return nil }
func (fakeExec) Signal(context.Context, syscall.Signal) error       { return nil }
func (fakeExec) Close(context.Context) error                        { return nil }

func (f *fakeContainers) WatchShims(context.Context, func(shim.Faults)) {}

func (f *fakeContainers) ShimAnswers(context.Context, ids.ContainerID) bool {
	return true
}

func (f *fakeContainers) Address() string        { return "" }
func (f *fakeContainers) Dirs() []string         { return nil }
func (f *fakeContainers) Silence() time.Duration { return time.Duration(f.silence.Load()) }

// isDestroyed reports whether Destroy has succeeded for a container.
func (f *fakeContainers) isDestroyed(id ids.ContainerID) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.destroyed[id]
}

// count returns the number of containers that were launched and not yet destroyed.
func (f *fakeContainers) count() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.running)
}

// containerOf returns the ID of a task's container, or "" if it has none.
func (f *fakeContainers) containerOf(task string) ids.ContainerID {
	f.mu.Lock()
	defer f.mu.Unlock()
	for id, p := range f.running {
		if p.spec.Labels[launch.LabelTask] == task {
			return id
		}
	}
	return ""
}

// signals returns how many signals a task's container has received.
func (f *fakeContainers) signals(task string) int {
	id := f.containerOf(task)
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.signalled[id]
}

// process returns a container's process, or nil if the container does not exist.
func (f *fakeContainers) process(id ids.ContainerID) *fakeProcess {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.running[id]
}

// fakeMaster serves AgentLink and hands each stream to the test.
type fakeMaster struct {
	link.UnimplementedAgentLinkServer
	t       *testing.T
	addr    string
	streams chan *masterStream
}

// masterStream is the master's end of a stream, through which a test talks to the agent. The agent's
// messages arrive on in.
type masterStream struct {
	t     *testing.T
	call  grpc.BidiStreamingServer[link.FromAgent, link.FromMaster]
	in    chan *link.FromAgent
	close chan struct{}
	once  sync.Once
	seen  map[string]bool // the UUIDs of the updates that nextUpdate has returned
}

// startMaster runs a fakeMaster on a loopback port until the test ends.
func startMaster(t *testing.T) *fakeMaster {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	m := &fakeMaster{t: t, addr: listener.Addr().String(), streams: make(chan *masterStream, 16)}
	srv := grpc.NewServer()
	link.RegisterAgentLinkServer(srv, m)
	served := make(chan struct{})
	go func() {
		defer close(served)
		_ = srv.Serve(masterPort{listener})
	}()
	t.Cleanup(func() {
		srv.Stop()
		<-served
	})
	return m
}

// Attach is the gRPC method by which an agent opens its stream. It queues the stream for m.accept,
// and keeps it open until the test or the agent closes it.
func (m *fakeMaster) Attach(call grpc.BidiStreamingServer[link.FromAgent, link.FromMaster]) error {
	s := &masterStream{t: m.t, call: call, in: make(chan *link.FromAgent, 1024), close: make(chan struct{}), seen: map[string]bool{}}
	m.streams <- s
	received := make(chan struct{})
	go func() {
		defer close(received)
		for {
			msg, err := call.Recv()
			if err != nil {
				return
			}
			s.in <- msg
		}
	}()
	select {
	case <-s.close:
	case <-received:
	}
	return nil
}

// accept waits for an agent to open a stream, and returns it.
func (m *fakeMaster) accept() *masterStream { return receive(m.t, "a stream", m.streams) }

// receive returns the next value from c. It fails the test if c is closed or nothing arrives within
// a minute. The string names the expected value in that failure message.
func receive[T any](t *testing.T, what string, c <-chan T) T {
	t.Helper()
	select {
	case v, ok := <-c:
		if !ok {
			t.Fatalf("channel closed while waiting for %s", what)
		}
		return v
	case <-time.After(time.Minute):
		t.Fatalf("timed out waiting for %s", what)
		panic("unreachable")
	}
}

// end closes the stream from the master's side, which makes the agent reconnect.
func (s *masterStream) end() { s.once.Do(func() { close(s.close) }) }

func (s *masterStream) send(m *link.FromMaster) {
	s.t.Helper()
	if err := s.call.Send(m); err != nil {
		s.t.Errorf("send %v: %v", m, err)
	}
}

// hello returns the agent's first message, which must be a Hello.
func (s *masterStream) hello() *link.Hello {
	s.t.Helper()
	h := receive(s.t, "Hello", s.in).GetHello()
	if h == nil {
		s.t.Fatal("the first message is not a Hello")
	}
	return h
}

// welcome waits for the agent's Hello, registers the agent under id, and returns the Hello.
func (s *masterStream) welcome(id ids.AgentID) *link.Hello {
	s.t.Helper()
	h := s.hello()
	s.send(&link.FromMaster{Message: &link.FromMaster_Welcome{Welcome: &link.Welcome{
		AgentId: id.Proto(), PingIntervalMillis: 15_000, MaxMissedPings: 5, Features: features.Link.Handshake("test"),
		Master: &v1.MasterInfo{Id: proto.String("m"), Ip: proto.Uint32(1), Port: proto.Uint32(5050), Hostname: proto.String("master")},
	}}})
	return h
}

// nextUpdate returns the next status update without acknowledging it. It skips other messages, and
// repeats of an update that was already sent on this stream. An agent repeats an update after 10 s without an
// acknowledgement, and a slow disk can delay the first copy for that long.
func (s *masterStream) nextUpdate() *link.StatusUpdate {
	s.t.Helper()
	for {
		u := receive(s.t, "a status update", s.in).GetStatusUpdate()
		if id := string(u.GetStatus().GetUuid()); u != nil && !u.GetKnown() && !s.seen[id] {
			s.seen[id] = true
			return u
		}
	}
}

// nextUsage returns the next periodic usage report that includes a container.
func (s *masterStream) nextUsage() *link.Usage {
	s.t.Helper()
	for {
		if u := receive(s.t, "a usage report", s.in).GetUsage(); len(u.GetContainers()) > 0 && u.Node != nil {
			return u
		}
	}
}

// expect checks that the next update has the given state, acknowledges it, and returns its status.
func (s *masterStream) expect(state v1.TaskState) *v1.TaskStatus {
	s.t.Helper()
	u := s.nextUpdate()
	if u.GetStatus().GetState() != state {
		s.t.Fatalf("got %v, want %s", u.GetStatus(), state)
	}
	s.ack(u)
	return u.GetStatus()
}

func (s *masterStream) ack(u *link.StatusUpdate) {
	s.t.Helper()
	s.send(&link.FromMaster{Message: &link.FromMaster_Acknowledge{Acknowledge: &link.Acknowledge{
		FrameworkId: u.GetFrameworkId(), TaskId: u.GetStatus().GetTaskId(), Uuid: u.GetStatus().GetUuid(),
	}}})
}

// run asks the agent to launch a command task of framework f1.
func (s *masterStream) run(task ids.TaskID, command string) {
	s.t.Helper()
	s.send(runMessage(task, command))
}

// kill asks the agent to kill a task of framework f1 with the given grace period.
func (s *masterStream) kill(task ids.TaskID, grace time.Duration) {
	s.t.Helper()
	s.send(&link.FromMaster{Message: &link.FromMaster_KillTask{KillTask: &link.KillTask{
		FrameworkId: ids.FrameworkID("f1").Proto(), TaskId: task.Proto(),
		KillPolicy: &v1.KillPolicy{GracePeriod: &v1.DurationInfo{Nanoseconds: proto.Int64(int64(grace))}},
	}}})
}

// runMessage returns the RunTask message for a command task of framework f1 on agent a1, with 0.5
// CPUs and 64 MB of memory.
func runMessage(task ids.TaskID, command string) *link.FromMaster {
	return &link.FromMaster{Message: &link.FromMaster_RunTask{RunTask: &link.RunTask{
		Grant:     grant.Everything(),
		Framework: &v1.FrameworkInfo{Id: ids.FrameworkID("f1").Proto(), Name: proto.String("fw"), User: proto.String("root")},
		Task: &v1.TaskInfo{
			Name: proto.String("name of " + string(task)), TaskId: task.Proto(), AgentId: ids.AgentID("a1").Proto(),
			Command: &v1.CommandInfo{Value: &command},
			Resources: []*v1.Resource{
				{Name: proto.String("cpus"), Type: v1.Value_SCALAR.Enum(), Scalar: &v1.Value_Scalar{Value: proto.Float64(0.5)}},
				{Name: proto.String("mem"), Type: v1.Value_SCALAR.Enum(), Scalar: &v1.Value_Scalar{Value: proto.Float64(64)}},
			},
		},
	}}}
}

// User reports that every container runs as root.
func (*fakeContainers) User(context.Context, ids.ContainerID) (string, error) { return "root", nil }

func (*fakeContainers) Network(ids.ContainerID) *tasknet.Namespace { return nil }

func (*fakeContainers) SweepNetworks(context.Context) {}

// TestExpectSkipsRepeats checks that tests don't depend on how soon the agent gets an acknowledgement.
func TestExpectSkipsRepeats(t *testing.T) {
	m := startMaster(t)
	startAgent(t, m.addr, nil)
	s := m.accept()
	s.welcome("a1")
	s.run("t1", "pull")
	starting := s.nextUpdate()
	// The agent repeats the update, as it does after updates.MinRetryInterval.
	s.send(&link.FromMaster{Message: &link.FromMaster_ResendUpdates{ResendUpdates: &link.ResendUpdates{FrameworkId: starting.FrameworkId}}})
	s.ack(starting)
	s.kill("t1", 0)
	s.expect(v1.TaskState_TASK_KILLED)
}
