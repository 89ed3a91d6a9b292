package resolve

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"mezzo/api/mesos/resources/shortage"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/teams"
	"mezzo/api/mezzo/views"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/client"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/pause"
)

// This file finds the task that a ref means. The leader applies the rules, which keep a tenant from posing as another one's
// task: see gateway/views/catalog/lookup.go.

// FullIDHelp is a line for the help of the commands that take a task.
const FullIDHelp = "If a name or ID matches several tasks, the error lists full IDs that tell them apart."

// KnownTask is a task with its agent.
type KnownTask struct {
	views.TaskDetail
	AgentView *views.Agent `json:"-"` // nil if the master has forgotten it
}

// IsOnRegisteredAgent reports whether the task's agent can be asked about it.
func (t *KnownTask) IsOnRegisteredAgent() bool {
	return t.AgentView != nil && t.AgentView.IsRegistered()
}

// AwayError returns the error for a task whose agent is not registered.
func (t *KnownTask) AwayError() error {
	if t.AgentView != nil && (t.AgentView.Lost || !t.AgentView.IsRegistered()) {
		return failure.Unavailable.Errorf("task %s: its machine %s does not answer; `mezzo agents` shows when it is back",
			t.ID, output.OneLine(t.AgentView.Host))
	}
	return failure.Unavailable.Errorf("task %s: its agent %s is not registered", t.ID, t.Agent)
}

// WaitsFor says what must happen before the task can end.
func (t *KnownTask) WaitsFor() string { return TaskWaitsFor(&t.Task, t.AgentView) }

// TaskWaitsFor says what must happen before t can end. a is its agent, or nil.
func TaskWaitsFor(t *views.Task, a *views.Agent) string {
	switch id, host := output.OneLine(t.ID), output.OneLine(cmp.Or(t.Host, t.Agent)); {
	case a == nil || !a.IsConnected():
		return fmt.Sprintf("waiting for agent %s, which has task %s, to connect to the master", host, id)
	case len(a.Conditions) > 0:
		var messages []string
		for _, c := range a.Conditions {
			messages = append(messages, output.OneLine(c.Message))
		}
		return fmt.Sprintf("waiting for agent %s to report the end of task %s: %s", host, id, strings.Join(messages, "; "))
	default:
		return fmt.Sprintf("waiting for task %s on %s to end; it is %s", id, host, output.StateWord(t.State))
	}
}

// LookUp asks the master which task ref means: the one with that ID, else with that name, else whose ID begins with it. Unless
// includeEnded is set, the command needs a task that has not ended. The name of a one-off job means the same as for Job.
//
// Errors: *ArrayError, among others.
func LookUp(ctx context.Context, op *cmdutil.Operator, ref string, includeEnded bool) (*views.Lookup, error) {
	l, err := lookUpTask(ctx, op, ref, includeEnded)
	if err != nil {
		return nil, err
	}
	return preferJob(ctx, op, l, ref, includeEnded)
}

// lookUpTask is LookUp without the rules for one-off jobs.
func lookUpTask(ctx context.Context, op *cmdutil.Operator, ref string, includeEnded bool) (*views.Lookup, error) {
	query := url.Values{"ref": {ref}}
	if !includeEnded {
		query.Set("state", "active")
	}
	return readLookup(ctx, op, query)
}

// readLookup returns the answer to a lookup without the tasks of other teams, which AcrossTeams finds instead. A task's whole ID is
// valid in any team.
func readLookup(ctx context.Context, op *cmdutil.Operator, query url.Values) (*views.Lookup, error) {
	l, err := cmdutil.View[views.Lookup](ctx, op, "lookup", query)
	ref := query.Get("ref")
	if err != nil || isFullID(ref) {
		return l, cmdutil.SuspectServer(err)
	}
	isMeant := func(t views.Task) bool {
		job, _ := services.JobOf(t.ID)
		return !isOfOtherTeam(l, &t) || t.ID == ref || job == ref
	}
	if l.Total == 0 || l.Task != nil && isMeant(l.Task.Task) || slices.ContainsFunc(l.Matches, isMeant) {
		return l, nil
	}
	return &views.Lookup{Team: l.Team, NoTeam: l.NoTeam, Reconnecting: l.Reconnecting, Lost: l.Lost, Incomplete: l.Incomplete}, nil
}

// isOfOtherTeam reports whether a task that l has found belongs to another team than the current one. A master of an earlier release
// does not say which team that is.
func isOfOtherTeam(l *views.Lookup, t *views.Task) bool {
	return (l.Team != "" || l.NoTeam) && t.Team != "" && t.Team != l.Team
}

// NoteTeam tells the user if ref is the ID of a task of another team. l is the lookup of ref.
func NoteTeam(op *cmdutil.Operator, l *views.Lookup, ref string) {
	if l.Task != nil && !isFullID(ref) && isOfOtherTeam(l, &l.Task.Task) {
		op.Progress("task %s belongs to team %s", output.OneLine(l.Task.ID), output.OneLine(l.Task.Team))
	}
}

// ErrEnded means that a command needs a running task, and the task has ended.
var ErrEnded = failure.Conflict.Errorf("has ended")

// TaskOf returns the task that LookUp has found. For one that has not been launched yet, it returns a *WaitingError. While
// agents have yet to report their tasks to a new leader, the errors say that instead of claiming that the task does not run.
//
// Errors: ErrUnknown and ErrEnded, among others.
func TaskOf(l *views.Lookup, ref string, includeEnded bool) (*KnownTask, error) {
	switch t := l.Task; {
	case len(l.Matches) > 0:
		return nil, ambiguousTaskError(l, ref)
	case t != nil && t.State == views.TaskWaiting:
		return nil, &WaitingError{Task: &t.Task, recovered: l.Reconnecting}
	case t != nil && (includeEnded || !t.HasEnded()):
		return &KnownTask{*t, l.Agent}, nil
	case len(l.Lost) > 0 && len(l.Lost) == l.Reconnecting && t == nil:
		return nil, &unknownError{fmt.Sprintf("task %q: not found, but it may be on a machine that does not answer: %s; see `mezzo agents`",
			ref, output.OneLine(output.Abridged(l.Lost, 3)))}
	case l.Reconnecting > 0 && (t == nil || t.Name == ref): // a running task may have the same name
		return nil, &unknownError{fmt.Sprintf("task %q: not found so far, but %s", ref, mayStillReport(l.Reconnecting))}
	case t != nil:
		return nil, fmt.Errorf("task %q: %w; `mezzo logs` prints its output, and `mezzo cp` copies the files that it has left", ref, ErrEnded)
	case includeEnded:
		return nil, noSuchError("task", ref, "`mezzo ps -a`", l.Guess)
	}
	return nil, noSuchError("task", ref, "`mezzo ps`", l.Guess)
}

// AwaitTaskOrService is awaitTask for a ref that LookUpTaskOrService has not found as a service. Its error for an unknown
// name says that both were looked for.
func AwaitTaskOrService(ctx context.Context, op *cmdutil.Operator, l *views.Lookup, ref string, includeEnded bool) (*KnownTask, error) {
	NoteTeam(op, l, ref)
	t, err := awaitTask(ctx, op, l, ref, includeEnded)
	if errors.Is(err, ErrUnknown) && l.Reconnecting == 0 && !isFullID(ref) {
		err = &unknownError{fmt.Sprintf("%q: no such service or task; %s`mezzo services` and `mezzo ps%s` list them",
			ref, cmdutil.DidYouMean(l.Guess), output.OrEmpty(includeEnded, " -a"))}
		err = &cmdutil.GuessError{Err: err, Guess: l.Guess}
	}
	return t, err
}

// ambiguousTaskError lists the tasks that ref could mean. It uses full IDs if they have the same ID, or several owners.
func ambiguousTaskError(l *views.Lookup, ref string) error {
	ids := map[string]bool{}
	for _, t := range l.Matches {
		ids[t.ID] = true
	}
	var names []string
	for _, t := range l.Matches {
		switch {
		case l.Contested && t.HasEnded():
			names = append(names, fmt.Sprintf("%s (of %s, ended)", output.ShellWord(t.FullID()), output.OneLine(teams.Describe(t.Principal))))
		case l.Contested:
			names = append(names, fmt.Sprintf("%s (of %s)", output.ShellWord(t.FullID()), output.OneLine(teams.Describe(t.Principal))))
		case len(ids) < len(l.Matches):
			names = append(names, output.ShellWord(t.FullID()))
		default:
			names = append(names, output.ShellWord(t.ID))
		}
	}
	err := severalError("task", ref, names, l.Total)
	whole, owner := arrayOf(&l.Matches[0]), output.OneLine(l.Matches[0].Submitter)
	if whole != "" && !slices.ContainsFunc(l.Matches, func(t views.Task) bool { return arrayOf(&t) != whole }) {
		return fmt.Errorf("%w; `mezzo queue %[2]s` shows the whole array or gang, and `mezzo queue kill %[2]s` ends it%s",
			err, output.ShellWord(whole), output.OrEmpty(owner != "", "; "+owner+" has submitted it"))
	}
	return err
}

// arrayOf returns the ID of the array or the gang to which a task belongs, or "".
func arrayOf(t *views.Task) string {
	job, _ := services.JobOf(t.ID)
	if i := strings.LastIndex(job, "."); i > 0 && t.OneOff && strings.Trim(job[i+1:], "0123456789") == "" {
		return job[:i]
	}
	return ""
}

// FindTask returns the task that ref means; see LookUp and TaskOf.
func FindTask(ctx context.Context, op *cmdutil.Operator, ref string, includeEnded bool) (*KnownTask, error) {
	l, err := LookUp(ctx, op, ref, includeEnded)
	if err != nil {
		return nil, err
	}
	return awaitTask(ctx, op, l, ref, includeEnded)
}

// awaitTask is like TaskOf. A new leader knows a task's state only once its agent has reregistered, so awaitTask waits for
// the agent, just as a command waits for an election. It does not wait for a lost machine.
func awaitTask(ctx context.Context, op *cmdutil.Operator, l *views.Lookup, ref string, includeEnded bool) (*KnownTask, error) {
	start := time.Now()
	retry := liveness.NewRetry(backoff.Cluster)
	notice := cmdutil.RemindAfter(cmdutil.ElectionTime, op.Progress)
	for {
		t, err := TaskOf(l, ref, includeEnded)
		missing := errors.Is(err, ErrUnknown) || errors.As(err, new(*WaitingError)) ||
			err == nil && t.State == views.TaskUnknown && t.AgentView != nil && t.AgentView.State == views.AgentReconnecting
		if !missing || l.Reconnecting == len(l.Lost) || time.Since(start) > op.LeaderTimeout {
			return t, err
		}
		notice.Remind("waiting: %s", shortage.NotReregistered(l.Reconnecting-len(l.Lost)))
		if err := pause.For(ctx, retry.Next()); err != nil {
			return nil, err
		}
		if l, err = LookUp(ctx, op, ref, includeEnded); err != nil {
			return nil, err
		}
	}
}

// mayStillReport explains that a task may run on one of n agents that have not reported their tasks yet.
func mayStillReport(n int) string {
	return shortage.NotReregistered(n) + " and may have it; try again when `mezzo agents` shows no agent as RECONNECTING"
}

// ActiveTasks returns the oldest launched tasks, which have not ended, of the "agent" or "framework" with that ID.
func ActiveTasks(ctx context.Context, op *cmdutil.Operator, kind, id string, limit int) (*views.List[views.Task], error) {
	return cmdutil.ReadList[views.Task](ctx, op, "tasks", url.Values{kind: {id}, "state": {views.LaunchedStates}, "sort": {"started"}}, limit)
}

// NeverStarted reports whether a task has ended because its agent could not start it.
func NeverStarted(t *views.Task) bool { return t.Reason == "container_launch_failed" }

// MayStartLater reports whether t belongs to a one-off job whose program has not begun yet. If a launch is blocked, the job starts
// again under the same task ID, maybe on another agent.
func MayStartLater(ctx context.Context, op *cmdutil.Operator, t *views.Task) bool {
	switch {
	case !t.OneOff:
		return false
	case t.State == views.TaskStaging, t.State == views.TaskStarting:
		return true
	case t.State == views.TaskUnknown, t.State == views.TaskUnreachable: // as during a failover
		return jobPasses(ctx, op, t, func(job *services.OneOff) bool { return job.Started.IsZero() })
	}
	return (NeverStarted(t) || t.State == views.TaskDropped) && jobPasses(ctx, op, t, anyJob)
}

// jobPasses reports whether the one-off job of t has not ended, still has the ID of t, and passes a test. It reports true if the leader
// can't answer for now.
func jobPasses(ctx context.Context, op *cmdutil.Operator, t *views.Task, test func(*services.OneOff) bool) bool {
	id, _ := services.JobOf(t.ID)
	job, err := op.Services().OneOff(ctx, t.Team, id)
	if err != nil {
		return client.IsTransient(err)
	}
	return job.Ended.IsZero() && services.TaskOf(job.ID, job.Retried) == t.ID && test(job)
}

func anyJob(*services.OneOff) bool { return true }

// AwaitStart waits until a waiting task has reached its agent or has ended. For a one-off job, it also waits while MayStartLater holds.
// It outlasts an outage of the masters.
func AwaitStart(ctx context.Context, op *cmdutil.Operator, t *views.Task) (*KnownTask, error) {
	op.Progress("waiting for task %s to start; `mezzo ps` says why it waits", output.OneLine(t.ID))
	id := t.FullID()
	if t.State == views.TaskWaiting { // The master has no row for an element that waits, so only its job's ID finds it.
		id = t.ID
	}
	waiter := waiterFor(op, t)
	defer waiter.Close()
	for {
		var l *views.Lookup
		if err := op.Outlast(ctx, func() (err error) {
			l, err = LookUp(ctx, op, id, true /* includeEnded */)
			return err
		}); err != nil {
			return nil, err
		}
		switch now := l.Task; {
		case now == nil && l.Total == 0 && t.OneOff && jobPasses(ctx, op, t, anyJob): // A new leader has forgotten the blocked launch.
		case now == nil, now.State != views.TaskWaiting && now.State != views.TaskStaging && !MayStartLater(ctx, op, &now.Task):
			return AwaitTaskOrService(ctx, op, l, id, true /* includeEnded */)
		}
		if err := waiter.Wait(ctx); err != nil {
			return nil, err
		}
	}
}

// waiterFor returns a Waiter for the changes of a task.
func waiterFor(op *cmdutil.Operator, t *views.Task) *cmdutil.Waiter {
	if t.BuiltIn {
		return op.NewWaiter(t.Team)
	}
	return cmdutil.NewPoller()
}

// AwaitEnd waits until the task has ended and returns it in its last state. It calls notYet after each read before that,
// with the task as it was last seen. It outlasts an outage of the masters.
func AwaitEnd(ctx context.Context, op *cmdutil.Operator, t *KnownTask, notYet func(*KnownTask) error) (*KnownTask, error) {
	waiter := waiterFor(op, &t.Task)
	defer waiter.Close()
	for {
		err := op.Outlast(ctx, func() error {
			now, err := reloadTask(ctx, op, t)
			t = cmp.Or(now, t)
			return err
		})
		if err != nil || t.HasEnded() {
			return t, err
		}
		if err := notYet(t); err != nil {
			return nil, err
		}
		if err := waiter.Wait(ctx); err != nil {
			return nil, err
		}
	}
}

// reloadTask returns t as it is now, or as it was if its agent has yet to report to a new leader.
func reloadTask(ctx context.Context, op *cmdutil.Operator, t *KnownTask) (*KnownTask, error) {
	var a *views.Agent
	// If the master lacks the task but has its agent, look again: the agent may have returned between the two requests.
	for checked := false; ; checked = true {
		l, err := LookUp(ctx, op, t.FullID(), true /* includeEnded */)
		switch {
		case err != nil:
			return nil, err
		case l.Task != nil && l.Task.State != views.TaskWaiting:
			return &KnownTask{*l.Task, l.Agent}, nil
		case checked: // it may have ended just before a failover
			if ended, err := WithRecord(ctx, op.Silenced(), &KnownTask{t.TaskDetail, a}); err == nil && ended.Recorded {
				return ended, nil
			}
			return nil, failure.NotFound.Errorf("task %s: the master no longer knows it", t.ID)
		}
		if a, err = AgentByID(ctx, op, t.Agent); err != nil {
			return nil, err
		}
		if a != nil && !a.IsRegistered() {
			return &KnownTask{t.TaskDetail, a}, nil
		}
	}
}

func isFullID(ref string) bool {
	_, _, ok := views.SplitFullID(ref)
	return ok
}

// IsOfFramework reports whether t belongs to a framework other than the cluster's own orchestrator.
func IsOfFramework(t views.Task) bool { return !t.BuiltIn }

// NewTaskID returns a unique task ID that begins with name. The cluster takes a job with a known ID for a repeated request,
// so its random part is long.
func NewTaskID(name string) string {
	var b [6]byte
	_, _ = rand.Read(b[:]) // never fails: crypto/rand
	return name + "-" + hex.EncodeToString(b[:])
}
