package cli

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/client/scheduler"
	"mezzo/internal/liveness"
	"mezzo/internal/pause"
)

// member is a task that `mezzo run` has launched, alone or as a member of a task group. Only the
// event handlers of runFramework write its fields. Other goroutines may read member.final while they
// hold runFramework.mu, which guards it.
type member struct {
	task         *v1.TaskInfo                   // as it was launched
	host         string                         // host name of its agent
	reconciled   bool                           // it was launched in an earlier subscription, so the run has asked for its state
	launchedAt   time.Time                      // when it was sent to the master
	unwatched    bool                           // it may have run and ended between two subscriptions
	arrived      bool                           // a status update has shown that its agent knows it
	reported     atomic.Bool                    // it has had a status update in the current subscription
	last         *v1.TaskStatus                 // its newest status; nil at first
	running      bool                           // it has been in the state RUNNING
	followed     bool                           // its output is being copied
	container    atomic.Pointer[v1.ContainerID] // nil until a status update names it
	final        *v1.TaskStatus                 // its terminal status; nil until then
	ended        chan struct{}                  // closed when final is set
	outputCopied chan struct{}                  // closed when all its output has been copied; never, if copying did not start
	steps        atomic.Uint64                  // counts the progress in copying its output: answers of its agent, and writes
	writes       atomic.Int32                   // the writes of its output that have not returned yet
}

func newMember(t *v1.TaskInfo, host string, now time.Time) *member {
	return &member{task: t, host: host, launchedAt: now, ended: make(chan struct{}), outputCopied: make(chan struct{})}
}

// drainContext returns a context that leaves time to copy the remaining output after m has ended. It is cancelled once the
// copy has made no progress for drainTimeout. Waiting for the reader of m.output, such as a pager, counts as progress.
func (m *member) drainContext(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		select {
		case <-m.ended:
		case <-ctx.Done():
		}
		// Checks are counted instead of time, which also passes while this process is suspended.
		const interval = time.Second
		seen := m.steps.Load()
		for idle := time.Duration(0); idle < drainTimeout && pause.For(ctx, interval) == nil; {
			idle += interval
			if writing, steps := m.writes.Load() > 0, m.steps.Load(); writing || steps != seen {
				idle, seen = 0, steps
			}
		}
		cancel(fmt.Errorf("%w for %v after the task had ended", liveness.ErrSilent, drainTimeout))
	}()
	return ctx, func() { cancel(nil) }
}

// output returns a writer to w whose use keeps a drainContext alive.
func (m *member) output(w io.Writer) io.Writer { return memberOutput{m, w} }

type memberOutput struct {
	m *member
	w io.Writer
}

func (o memberOutput) Write(b []byte) (int, error) {
	o.m.writes.Add(1)
	defer o.m.writes.Add(-1)
	defer o.m.steps.Add(1)
	return o.w.Write(b)
}

func (m *member) id() string { return m.task.GetTaskId().GetValue() }

// commandRan reports whether the terminal status s shows that the task's command was started. If so,
// there may be output even though TASK_RUNNING was never received.
func commandRan(s *v1.TaskStatus) bool {
	_, exited := labels.ExitCodeOf(s.GetLabels())
	return exited && s.GetReason() != v1.TaskStatus_REASON_CONTAINER_LAUNCH_FAILED
}

// isProblem reports whether s should be printed even with --quiet: the task is unreachable, or it ended
// unsuccessfully and either has no exit code or has a reason, such as a memory limit. An ordinary exit is
// already conveyed by the exit code of `mezzo run`.
func isProblem(s *v1.TaskStatus) bool {
	_, exited := labels.ExitCodeOf(s.GetLabels())
	return s.GetState() == v1.TaskState_TASK_UNREACHABLE ||
		scheduler.Ended(s.GetState()) && s.GetState() != v1.TaskState_TASK_FINISHED && (!exited || s.Reason != nil)
}

// exitCode returns the exit code of `mezzo run` for a terminal status.
func exitCode(s *v1.TaskStatus) int {
	code, known := labels.ExitCodeOf(s.GetLabels())
	switch {
	case s.GetState() == v1.TaskState_TASK_FINISHED:
		return 0
	case known && code != 0:
		return code
	case s.GetState() == v1.TaskState_TASK_KILLED,
		s.GetReason() == v1.TaskStatus_REASON_CONTAINER_LIMITATION_MEMORY && s.Reason != nil:
		return codeKilled
	case known:
		return 1 // the command succeeded, but the task failed
	}
	return codeNotRun
}

// groupExitCode returns the exit code of the first task that failed, in the order of the
// group. A killed task counts only if none failed, because the agent kills the rest of a group
// when one task fails.
func groupExitCode(members []*member) int {
	code := 0
	for _, m := range members {
		switch m.final.GetState() {
		case v1.TaskState_TASK_FINISHED:
		case v1.TaskState_TASK_KILLED:
			if code == 0 {
				code = exitCode(m.final)
			}
		default:
			return exitCode(m.final)
		}
	}
	return code
}
