package shim

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	taskapi "github.com/containerd/containerd/api/runtime/task/v2"
	"github.com/containerd/containerd/api/types/task"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"
)

// service implements containerd's task service. Only root can reach its socket.
type service struct {
	host    *host
	changed chan struct{} // gets a value when a container is created or exits

	lastWasBrief atomic.Bool // isBrief of the container that has exited last

	mu         sync.Mutex
	containers map[string]*container
}

var _ taskapi.TTRPCTaskService = (*service)(nil)

func (s *service) notify() {
	select {
	case s.changed <- struct{}{}:
	default:
	}
}

// anyRuns reports whether a container is being created, or has a first process that has not exited.
func (s *service) anyRuns() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.containers {
		if _, now := c.first.state(); now != task.Status_STOPPED {
			return true
		}
	}
	return false
}

// forget removes c from the table, unless another container has taken its ID.
func (s *service) forget(c *container) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.containers[c.id] == c {
		delete(s.containers, c.id)
	}
	s.notify()
}

// await waits until done is closed, or the caller has gone.
func await(ctx context.Context, done <-chan struct{}) error {
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return status.FromContextError(ctx.Err()).Err()
	}
}

// find returns a container, and its extra process execID or, if that is empty, its first process. It waits for a running Create, whose
// containerd may have died meanwhile.
func (s *service) find(ctx context.Context, id, execID string) (*container, *process, error) {
	s.mu.Lock()
	c := s.containers[id]
	s.mu.Unlock()
	if c == nil {
		return nil, nil, status.Errorf(codes.NotFound, "the shim has no container %s", id)
	}
	if err := await(ctx, c.first.spawned); err != nil {
		return nil, nil, err
	}
	if first, _ := c.first.state(); first == nil {
		return nil, nil, status.Errorf(codes.NotFound, "container %s could not be created", id)
	}
	if execID == "" {
		return c, c.first, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.extras[execID] == nil {
		return nil, nil, status.Errorf(codes.NotFound, "container %s has no process %s", id, execID)
	}
	return c, c.extras[execID], nil
}

// Create creates a container whose first process waits for Start.
func (s *service) Create(ctx context.Context, r *taskapi.CreateTaskRequest) (*taskapi.CreateTaskResponse, error) {
	c := newContainer(r)
	defer context.AfterFunc(ctx, c.first.abort)() // no command has begun, so nothing is lost
	s.mu.Lock()
	earlier := s.containers[c.id]
	s.containers[c.id] = c
	s.mu.Unlock()
	if earlier != nil { // containerd has forgotten it, and has made a new bundle at the same path
		earlier.abandon()
	}
	if err := c.create(s.host, r); err != nil {
		s.forget(c)
		return nil, status.Error(codes.Unknown, err.Error()) // ttrpc would take a missing file for a missing container
	}
	c.detachRoot()
	first, _ := c.first.state()
	s.notify()
	created := time.Now()
	go func() {
		<-first.exited
		s.lastWasBrief.Store(isBrief(created, first))
		s.notify()
	}()
	return &taskapi.CreateTaskResponse{Pid: uint32(first.pid)}, nil
}

// detachRoot removes the host's mount of the root of a container that has been created, and so has its own copy. The runtime copies
// and parses all mounts of the host for each container, so each mount that stays makes every later start slower.
func (c *container) detachRoot() {
	c.first.busy.Lock()
	defer c.first.busy.Unlock()
	if !c.deleted { // otherwise the bundle may be another container's
		_ = syscall.Unmount(c.rootfs(), syscall.MNT_DETACH) // a container without an image has no mount; undo tries again
	}
}

// Exec registers an extra process for Start.
func (s *service) Exec(ctx context.Context, r *taskapi.ExecProcessRequest) (*emptypb.Empty, error) {
	c, _, err := s.find(ctx, r.GetID(), "")
	if err != nil {
		return nil, err
	}
	if _, now := c.first.state(); now == task.Status_STOPPED {
		return nil, status.Error(codes.FailedPrecondition, "the container has exited")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.extras[r.GetExecID()] != nil {
		return nil, status.Errorf(codes.AlreadyExists, "container %s has a process %s", c.id, r.GetExecID())
	}
	c.extras[r.GetExecID()] = newProcess(r.GetSpec().GetValue(), r.GetStdin(), r.GetStdout(), r.GetStderr(), r.GetTerminal())
	return &emptypb.Empty{}, nil
}

// Start begins a process's command.
func (s *service) Start(ctx context.Context, r *taskapi.StartRequest) (*taskapi.StartResponse, error) {
	c, p, err := s.find(ctx, r.GetID(), r.GetExecID())
	if err != nil {
		return nil, err
	}
	if err := c.start(ctx, p); err != nil {
		return nil, status.Convert(err).Err()
	}
	return &taskapi.StartResponse{Pid: p.describe().GetPid()}, nil
}

// State describes a process.
func (s *service) State(ctx context.Context, r *taskapi.StateRequest) (*taskapi.StateResponse, error) {
	c, p, err := s.find(ctx, r.GetID(), r.GetExecID())
	if err != nil {
		return nil, err
	}
	state := p.describe()
	state.ID, state.ExecID, state.Bundle = c.id, r.GetExecID(), c.bundle
	return state, nil
}

// Wait waits until a process has exited. It does not wait for the output.
func (s *service) Wait(ctx context.Context, r *taskapi.WaitRequest) (*taskapi.WaitResponse, error) {
	_, p, err := s.find(ctx, r.GetID(), r.GetExecID())
	if err != nil {
		return nil, err
	}
	if err := await(ctx, p.spawned); err != nil {
		return nil, err
	}
	target, _ := p.state()
	if target == nil {
		return nil, status.Error(codes.NotFound, "the process has never started")
	}
	if err := await(ctx, target.exited); err != nil {
		return nil, err
	}
	state := p.describe()
	return &taskapi.WaitResponse{ExitStatus: state.GetExitStatus(), ExitedAt: state.GetExitedAt()}, nil
}

// Kill sends a signal to a process, or to all processes of a container.
func (s *service) Kill(ctx context.Context, r *taskapi.KillRequest) (*emptypb.Empty, error) {
	c, p, err := s.find(ctx, r.GetID(), r.GetExecID())
	if err != nil {
		return nil, err
	}
	if r.GetAll() && p == c.first {
		return &emptypb.Empty{}, c.signalAll(syscall.Signal(r.GetSignal()))
	}
	return &emptypb.Empty{}, c.signal(p, syscall.Signal(r.GetSignal()))
}

// CloseIO ends a process's input. For a container that has exited, it also waits until all output is in the sandbox.
func (s *service) CloseIO(ctx context.Context, r *taskapi.CloseIORequest) (*emptypb.Empty, error) {
	c, p, err := s.find(ctx, r.GetID(), r.GetExecID())
	if err != nil {
		return nil, err
	}
	p.closeInput()
	if _, now := p.state(); p == c.first && now == task.Status_STOPPED {
		err = await(ctx, c.output.complete)
	}
	return &emptypb.Empty{}, err
}

// ResizePty sets the size of a process's terminal.
func (s *service) ResizePty(ctx context.Context, r *taskapi.ResizePtyRequest) (*emptypb.Empty, error) {
	_, p, err := s.find(ctx, r.GetID(), r.GetExecID())
	if err != nil {
		return nil, err
	}
	return &emptypb.Empty{}, p.resize(r.GetHeight(), r.GetWidth())
}

// Delete removes an extra process, or a container.
func (s *service) Delete(ctx context.Context, r *taskapi.DeleteRequest) (*taskapi.DeleteResponse, error) {
	// ttrpc does not tell a call that its caller has given up. The caller then deletes what it has asked for.
	s.mu.Lock()
	if c := s.containers[r.GetID()]; c != nil && r.GetExecID() == "" {
		c.first.abort()
	}
	s.mu.Unlock()
	c, p, err := s.find(ctx, r.GetID(), r.GetExecID())
	if err != nil {
		return nil, err
	}
	if err := c.delete(p); err != nil {
		return nil, status.Convert(err).Err()
	}
	if p == c.first {
		_ = os.Remove(filepath.Join(s.host.group, c.id)) // Groups.Leave does that too, but only after the agent has removed the record
		s.forget(c)
	} else {
		c.mu.Lock()
		delete(c.extras, r.GetExecID())
		c.mu.Unlock()
	}
	state := p.describe()
	return &taskapi.DeleteResponse{Pid: state.GetPid(), ExitStatus: state.GetExitStatus(), ExitedAt: state.GetExitedAt()}, nil
}

// Pids lists only a container's first process, also after its exit. See the package comment.
func (s *service) Pids(ctx context.Context, r *taskapi.PidsRequest) (*taskapi.PidsResponse, error) {
	_, p, err := s.find(ctx, r.GetID(), "")
	if err != nil {
		return nil, err
	}
	return &taskapi.PidsResponse{Processes: []*task.ProcessInfo{{Pid: p.describe().GetPid()}}}, nil
}

// Connect answers at once, also for a container that is unknown or being created. containerd takes any failure for a dead shim.
func (s *service) Connect(_ context.Context, r *taskapi.ConnectRequest) (*taskapi.ConnectResponse, error) {
	answer := &taskapi.ConnectResponse{ShimPid: uint32(os.Getpid())}
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.containers[r.GetID()]; c != nil {
		answer.TaskPid = c.first.describe().GetPid()
	}
	return answer, nil
}

// Shutdown does nothing. containerd calls it after each container, and the shim exits when its group is empty.
func (*service) Shutdown(context.Context, *taskapi.ShutdownRequest) (*emptypb.Empty, error) {
	return &emptypb.Empty{}, nil
}

// errCgroups answers the calls for work that the agent does itself.
var errCgroups = status.Error(codes.Unimplemented, "mezzo's shim leaves a container's cgroup to the agent: use mezzo's commands")

// Pause is not implemented.
func (*service) Pause(context.Context, *taskapi.PauseRequest) (*emptypb.Empty, error) {
	return nil, errCgroups
}

// Resume is not implemented.
func (*service) Resume(context.Context, *taskapi.ResumeRequest) (*emptypb.Empty, error) {
	return nil, errCgroups
}

// Update is not implemented.
func (*service) Update(context.Context, *taskapi.UpdateTaskRequest) (*emptypb.Empty, error) {
	return nil, errCgroups
}

// Stats is not implemented.
func (*service) Stats(context.Context, *taskapi.StatsRequest) (*taskapi.StatsResponse, error) {
	return nil, errCgroups
}

// Checkpoint is not implemented.
func (*service) Checkpoint(context.Context, *taskapi.CheckpointTaskRequest) (*emptypb.Empty, error) {
	return nil, status.Error(codes.Unimplemented, "mezzo's shim makes no checkpoints")
}
