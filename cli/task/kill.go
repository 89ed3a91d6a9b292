package task

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/views"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
	"mezzo/client"
	"mezzo/internal/liveness"
)

// KillCommand returns `mezzo kill`. It uses KILL_TASK, a mezzo extension of the operator API, so it
// works for the tasks of any framework.
func KillCommand(d cmdutil.Deps) *cobra.Command {
	var grace time.Duration
	var detach bool
	var signal string
	cmd := &cobra.Command{
		Use:   "kill TASK...",
		Short: "End tasks and wait until they have ended, or send them a signal",
		Long: "End tasks, and wait until they have ended. " +
			"Tasks get SIGTERM first, and SIGKILL after their grace period.\n\n" +
			"TASK is an ID, the beginning of an ID, or a name. web.2 is replica 2 of the service web, which\n" +
			"replaces the task. A colleague's job needs USER/NAME or its whole ID. The whole ID of an array or a gang,\n" +
			"which `mezzo ps` shows while elements wait, ends all of its elements.\n" +
			resolve.FullIDHelp + "\n\n" +
			"With --signal, the command only sends that signal to each program. TASK can then also be a whole\n" +
			"service, project, array or gang. If a program exits because of the signal, that counts like any other exit.",
		Example:           "  mezzo kill web.2\n  mezzo kill --grace=1s backup\n  mezzo kill -s HUP web",
		Args:              cmdutil.ArgCount(cmdutil.MissingTask, 1, math.MaxInt),
		ValidArgsFunction: cmdutil.CompleteArguments(d, math.MaxInt, resolve.TaskIDs(false /* includeEnded */)),
	}
	cmd.Flags().DurationVar(&grace, "grace", 0, "time between SIGTERM and SIGKILL (default: the task's own grace period, or 3s)")
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "return at once instead of waiting until the tasks have ended")
	cmd.Flags().StringVarP(&signal, "signal", "s", "", "only send this `signal`, such as HUP or USR1")
	_ = cmd.RegisterFlagCompletionFunc("signal", cobra.FixedCompletions(commonSignals, cobra.ShellCompDirectiveNoFileComp))
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		if cmd.Flags().Changed("signal") {
			if cmd.Flags().Changed("grace") {
				return failure.Invalid.Errorf("--grace can't be combined with --signal")
			}
			return signalAll(ctx, d, op, o, args, signal)
		}
		var policy *v1.KillPolicy
		if cmd.Flags().Changed("grace") {
			if grace < 0 {
				return failure.Invalid.Errorf("--grace %v: can't be negative", grace)
			}
			policy = killPolicy(grace)
		}
		return Kill(ctx, d, op, o, args, policy, detach)
	})
}

// Kill is the work of `mezzo kill`. policy may be nil.
func Kill(
	ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, o *cmdutil.Options, args []string, policy *v1.KillPolicy, detach bool,
) error {
	// Find all tasks first, so that none is killed if one of the names is that of a whole service.
	found := make([]*views.Lookup, len(args))
	problems := make([]error, len(args))
	cmdutil.InParallel(len(args), func(i int) { args[i], found[i], problems[i] = taskToKill(ctx, d, op, args[i]) })
	if err := cmp.Or(problems...); err != nil {
		return err
	}
	// Kill the tasks concurrently, because each may take as long as its grace period.
	results := make([]*views.Task, len(args))
	var wg sync.WaitGroup
	for i, ref := range args {
		wg.Go(func() { results[i], problems[i] = endTask(ctx, op, found[i], ref, policy, detach) })
	}
	wg.Wait()
	for i, t := range results {
		switch {
		case problems[i] != nil: // returned below
		case o.JSON():
			problems[i] = op.PrintAny(t)
		default:
			fmt.Fprintf(d.Stdout, "%s\t%s\n", output.OneLine(t.ID), output.StateWord(t.State))
		}
	}
	return errors.Join(problems...)
}

// taskToKill looks up ref, or the full ID of the task if ref names a replica. It also returns what it has looked up. It
// fails for a whole service, which would only replace its tasks.
func taskToKill(ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, ref string) (string, *views.Lookup, error) {
	l, s, err := resolve.LookUpTaskOrService(ctx, d, op, ref, false /* includeEnded */)
	if array, isArray := errors.AsType[*resolve.ArrayError](err); isArray && array.Job.ID == ref {
		return ref, &views.Lookup{Task: &views.TaskDetail{Task: rowOf(array.Job)}}, nil
	}
	if err != nil || s == nil {
		return ref, l, err
	}
	t := l.Task
	launched := t != nil && !t.HasEnded() && t.State != views.TaskWaiting
	switch {
	// The only task of shop/db has that name too. A task whose ID merely begins with ref does not count.
	case launched && t.Name == ref && t.Framework == s.Project.FrameworkID:
		return ref, l, nil
	case s.Service == nil:
		return "", nil, failure.Invalid.Errorf("%s is a project; `mezzo stop %s` stops it, and keeps its data", s, s)
	case s.Slot < 0 && !s.Service.IsJob():
		return "", nil, failure.Invalid.Errorf("%s is a service; `mezzo stop %[1]s` stops it, and `mezzo restart %[1]s` replaces its tasks", s)
	}
	switch live := s.Tasks(*s.Service, false /* ended */); len(live) {
	case 0:
		return "", nil, failure.Conflict.Errorf("%s has no task to kill; `mezzo describe %s` shows its tasks", ref, s)
	case 1:
		l, err = resolve.LookUp(ctx, op, s.FullID(live[0]), false /* includeEnded */)
		return s.FullID(live[0]), l, err
	}
	return "", nil, failure.Invalid.Errorf("%s has several tasks; name one of those that `mezzo describe %s` shows", ref, s)
}

// endTask kills the task that l has found for ref, waits for it to terminate, and returns it in its final state. If detach
// is set, endTask does not wait, and returns the task as it was before the kill. A task that waits is cancelled instead.
func endTask(
	ctx context.Context, op *cmdutil.Operator, l *views.Lookup, ref string, policy *v1.KillPolicy, detach bool,
) (*views.Task, error) {
	t, err := resolve.AwaitTaskOrService(ctx, op, l, ref, false /* includeEnded */)
	var waiting *resolve.WaitingError
	if err == nil {
		err = resolve.CheckNamedTask(ctx, op, l, &t.Task, ref)
	}
	switch {
	case errors.As(err, &waiting) && waiting.Task.OneOff:
		if err := resolve.CheckNamedTask(ctx, op, l, waiting.Task, ref); err != nil {
			return nil, err
		}
		if id := waiting.Task.ID; id == waiting.Task.Array { // The row stands for all waiting elements.
			if ref == id || ref == waiting.Task.FullID() {
				return endArray(ctx, op, waiting.Task, policy, detach)
			}
			return nil, failure.Invalid.Errorf("%s matches several tasks; name one as %s.INDEX, or end them all with `mezzo queue kill %[2]s`",
				output.ShellWord(ref), output.ShellWord(id))
		}
		return waiting.Task, resolve.KillOneOff(ctx, op, waiting.Task, policy)
	case errors.As(err, &waiting):
		return nil,
			failure.Conflict.Errorf("%s has no task to kill yet; `mezzo scale` or `mezzo down %s` ends its wait",
				ref, output.OneLine(waiting.Task.Name))
	case err != nil:
		return nil, err
	}
	// The master forgets a kill in a failover, and the job would repeat a launch that was lost. A user who may kill the tasks of
	// another team need not be able to change its jobs, so the master has the last word.
	if t.OneOff && resolve.KillOneOff(ctx, op, &t.Task, policy) == nil && (detach || t.State == views.TaskKilled) {
		return &t.Task, nil
	}
	if detach {
		return &t.Task, killTask(ctx, op, &t.Task, policy)
	}
	if t, err = killAndWait(ctx, op, t, policy); err != nil {
		return nil, err
	}
	return &t.Task, nil
}

// rowOf returns the row that `mezzo ps` shows for the waiting elements of an array or a gang.
func rowOf(array *services.OneOff) views.Task {
	return views.Task{
		ID: array.ID, Array: array.ID, Name: array.Name, Team: array.Team, Framework: array.FrameworkID, Submitter: array.User,
		OneOff: true, BuiltIn: true, State: views.TaskWaiting,
	}
}

// endArray is endTask for the row of an array or a gang. It also ends the elements that run, because they may have begun since the user
// has seen the row.
func endArray(ctx context.Context, op *cmdutil.Operator, row *views.Task, policy *v1.KillPolicy, detach bool) (*views.Task, error) {
	if err := resolve.KillOneOff(ctx, op, row, policy); err != nil || detach {
		return row, err
	}
	notice := cmdutil.RemindAfter(cmdutil.SlowEnd, op.Progress)
	waiter := op.NewWaiter(row.Team)
	defer waiter.Close()
	for {
		var array *services.OneOff
		if err := op.Outlast(ctx, func() (err error) {
			array, err = op.Services().OneOff(ctx, row.Team, row.ID)
			return err
		}); err != nil {
			return nil, err
		}
		if !array.Ended.IsZero() {
			row.State, row.Message = views.TaskState(array.State), array.Message
			return row, nil
		}
		notice.Remind("waiting for %s of %s to end", output.Counted(array.Array.Launched, "task"), output.OneLine(row.ID))
		if err := waiter.Wait(ctx); err != nil {
			return nil, err
		}
	}
}

// killAndWait kills a task, and returns it once it has ended. It repeats the kill, because a master
// forgets it in a failover, and refuses it while the task's agent is away.
func killAndWait(ctx context.Context, op *cmdutil.Operator, t *resolve.KnownTask, policy *v1.KillPolicy) (*resolve.KnownTask, error) {
	// If the master does not know the task, the next read shows what has become of it.
	last := killTask(ctx, op, &t.Task, policy)
	if last != nil && !cmdutil.IsNotFound(last) && !client.IsTransient(last) {
		return nil, last
	}
	sent := time.Now()
	notice := cmdutil.RemindAfter(cmdutil.SlowEnd, op.Progress)
	return resolve.AwaitEnd(ctx, op, t, func(t *resolve.KnownTask) error {
		notice.Remind("%s", t.WaitsFor())
		if !t.IsOnRegisteredAgent() {
			last = liveness.ErrSilent // so that the kill is sent as soon as the agent is back
			return nil
		}
		if last == nil && time.Since(sent) < cmdutil.SlowEnd {
			return nil
		}
		sent = time.Now()
		refusedBefore := cmdutil.IsNotFound(last)
		last = killTask(ctx, op, &t.Task, policy)
		if client.IsTransient(last) || cmdutil.IsNotFound(last) && !refusedBefore {
			return nil
		}
		return last
	})
}

// killTask asks the master to kill a task.
func killTask(ctx context.Context, op *cmdutil.Operator, t *views.Task, policy *v1.KillPolicy) error {
	_, err := op.Call(ctx, &master.Call{
		Type: master.Call_KILL_TASK.Enum(),
		KillTask: &master.Call_KillTask{
			FrameworkId: &v1.FrameworkID{Value: &t.Framework},
			TaskId:      &v1.TaskID{Value: &t.ID},
			KillPolicy:  policy,
		},
	})
	if err != nil {
		return fmt.Errorf("kill task %s: %w", t.ID, err)
	}
	return nil
}

func killPolicy(grace time.Duration) *v1.KillPolicy {
	return &v1.KillPolicy{GracePeriod: &v1.DurationInfo{Nanoseconds: proto.Int64(grace.Nanoseconds())}}
}
