package selftest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"sync/atomic"
	"time"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/client"
	"mezzo/client/sandbox"
	"mezzo/internal/pause"
	"mezzo/internal/tasktool"
	"mezzo/internal/tasktool/workload"
)

const (
	// patience is how long the command waits for one thing, such as the start of a task, before it gives up on a machine.
	patience = 3 * time.Minute
	// maxOutputBytes limits the unread output of a task. The service prints less than 1 MiB in an hour.
	maxOutputBytes = 4 << 20
)

// publicError is an error whose text may appear in the report. The text of any other error can contain names and addresses.
type publicError string

func (e publicError) Error() string { return string(e) }

// FailureReason implements failure.Explained.
func (publicError) FailureReason() failure.Reason { return failure.Failed }

// job is a one-off job that runs the workload. It is attached, so the cluster kills it a minute after this process has died.
type job struct {
	op        *cmdutil.Operator
	id, name  string
	startedIn time.Duration // from the submission until this process saw the task run; set before started is closed

	state          atomic.Pointer[services.OneOff] // the latest; never nil
	started, ended chan struct{}                   // closed by watch; ended also if the watch fails for good
	log            *sandbox.Log
	unread         []byte // output that read has yet to return
}

// start submits a job to the probe's agent, and waits until its task runs or has run. args are those of package workload.
func (p *probe) start(ctx context.Context, name string, size spec.Size, args ...string) (*job, error) {
	j := &job{
		op: p.op, id: fmt.Sprintf("%s-%d-%d", p.project, p.number, len(p.jobs)), name: name,
		started: make(chan struct{}), ended: make(chan struct{}),
	}
	j.state.Store(&services.OneOff{})
	p.jobs = append(p.jobs, j)
	size.MemMB, size.MemLimitMB = taskMiB, taskMiB
	began := time.Now()
	_, err := p.op.Services().SubmitOneOff(ctx, &services.OneOffSubmission{
		ID: j.id, Attached: true, Terms: services.Terms{Preemptible: new(size.Revocable)},
		Job: spec.OneOff{
			Name: p.project + "-" + name, Project: p.project, Service: name,
			Placement: spec.Placement{Constraints: []spec.Constraint{{Field: spec.FieldID, Operator: spec.Equal, Value: p.agent.ID}}},
			Task: spec.Task{
				Image: p.image, Entrypoint: []string{tasktool.Path, workload.Verb}, Command: args, Size: size, NetworkMode: spec.NoNetwork,
				StopGrace: spec.Duration(time.Second), TimeLimit: spec.Duration(p.duration + 10*patience),
			},
		},
	})
	if err != nil {
		close(j.ended)
		return nil, fmt.Errorf("%w: %w", publicError("the cluster did not accept the task "+name), err)
	}
	go j.watch(p.watching, began)
	select {
	case <-j.started:
	case <-j.ended:
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-time.After(patience):
		err := j.failure("did not start in time")
		if q, _ := p.op.Services().Queue(ctx, "", j.id); q != nil && len(q.Jobs) > 0 { // this only explains the error
			err = fmt.Errorf("%w; it waits for %s", err, q.Jobs[0].WaitsFor)
		}
		return nil, err
	}
	if !isClosed(j.started) {
		return nil, j.failure("did not start")
	}
	j.log = &sandbox.Log{
		HTTP: p.op.AgentHTTP(p.agent), Agent: p.agent.Address, Framework: j.state.Load().FrameworkID, Task: j.id, Stdout: j, Stderr: io.Discard,
	}
	return j, nil
}

// watch records the job's states and keeps the job alive, until the job or ctx ends.
func (j *job) watch(ctx context.Context, submitted time.Time) {
	defer close(j.ended)
	_ = pause.Until(ctx, time.Second, func() bool { // the last state tells the caller whether the job has ended
		return !client.IsTransient(j.op.Services().WatchOneOff(ctx, "", j.id, true /* attach */, func(s *services.OneOff) error {
			j.state.Store(s)
			if !s.Started.IsZero() && !isClosed(j.started) {
				j.startedIn = time.Since(submitted)
				close(j.started)
			}
			return nil
		}))
	})
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// failure returns an error that says what the task did, with its last state.
func (j *job) failure(what string) error {
	s := j.state.Load()
	public := fmt.Sprintf("the task %s %s (%s%s)", j.name, what, s.State, output.OrEmpty(s.Reason != "", ", "+s.Reason))
	return fmt.Errorf("%w: %s; see `mezzo logs %s`", publicError(public), s.Message, j.id)
}

// wait returns the last state of the job, once the job has ended.
func (j *job) wait(ctx context.Context) (*services.OneOff, error) {
	select {
	case <-j.ended:
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-time.After(patience):
	}
	if s := j.state.Load(); !s.Ended.IsZero() {
		return s, nil
	}
	return nil, j.failure("did not end in time")
}

// kill ends the job, unless it has ended or the cluster never got it.
func (j *job) kill(ctx context.Context) error {
	if !j.state.Load().Ended.IsZero() {
		return nil
	}
	_, err := j.op.Services().KillOneOff(ctx, services.OneOffKill{ID: j.id, Grace: new(spec.Duration(0))})
	if cmdutil.IsNotFound(err) {
		return nil
	}
	if err == nil && !isClosed(j.ended) {
		_, err = j.wait(ctx)
	}
	return err
}

// Write takes the task's output from j.log.
func (j *job) Write(b []byte) (int, error) {
	if len(j.unread)+len(b) > maxOutputBytes {
		return 0, publicError("the task " + j.name + " printed too much")
	}
	j.unread = append(j.unread, b...)
	return len(b), nil
}

// read returns the lines that the task has printed since the last call. It waits for at least one.
func (j *job) read(ctx context.Context) (lines []workload.Line, err error) {
	for deadline := time.Now().Add(patience); ; {
		ended := isClosed(j.ended)
		err = j.log.Drain(ctx)
		if err == nil && bytes.Contains(j.unread, []byte("\n")) {
			break
		}
		if ended || time.Now().After(deadline) {
			return nil, errors.Join(j.failure("gave no result"), err)
		}
		if err := pause.For(ctx, time.Second); err != nil {
			return nil, err
		}
	}
	whole := bytes.LastIndexByte(j.unread, '\n') + 1
	for text := range bytes.Lines(j.unread[:whole]) {
		var line workload.Line
		if err := json.Unmarshal(text, &line); err != nil {
			return nil, fmt.Errorf("read the output of %s: %w", j.id, err)
		}
		lines = append(lines, line)
	}
	j.unread = j.unread[whole:]
	return lines, nil
}

// catchUp returns the task's new lines, including the one that the task is working on now. It fails if the task has ended.
func (j *job) catchUp(ctx context.Context) ([]workload.Line, error) {
	lines, err := j.read(ctx)
	if err != nil {
		return nil, err
	}
	next, err := j.read(ctx)
	if err == nil && isClosed(j.ended) {
		err = j.failure("ended early")
	}
	return append(lines, next...), err
}

// cpus returns a size with that reservation and limit.
func cpus(reserved, limit float64) spec.Size {
	return spec.Size{CPUMilli: int64(math.Round(1000 * reserved)), CPULimitMilli: int64(math.Round(1000 * limit))}
}
