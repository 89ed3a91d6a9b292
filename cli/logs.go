package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"mezzo/api/history"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/internal/pause"
)

const logsLong = `Print the output of a task: its stdout to stdout and its stderr to stderr. With -o json,
both go to stdout, as one object per line of output with the fields stream and line.

You can read the output of an ended task until its agent needs the disk space. After
that, the last 4 KiB of each stream remain for some days.

TASK is an ID, the beginning of an ID, or a name. If several tasks have the name, this
prints the running one, or else the newest. --previous and --since add only tasks of the
same principal.
` + fullIDHelp + `

For SERVICEs or a PROJECT, this prints the output of all replicas, each line with the name
of its replica, such as web.2. With --follow it goes on with the tasks that replace them.
Without an argument, the project is that of the Compose file in the current directory.`

const logsExample = `  mezzo logs web
  mezzo logs -f --tail 10 web
  mezzo logs --previous web      # the task before this one, to see why it ended
  mezzo logs --since 2h web      # all tasks with that name in the last two hours`

func logsCommand(d Deps) *cobra.Command {
	l := logPrinter{d: d, tail: -1}
	var follow, previous bool
	var from string
	cmd := &cobra.Command{
		Use:     "logs [flags] TASK|SERVICE...|PROJECT",
		Short:   "Print the output of a task or a service",
		Long:    logsLong,
		Example: logsExample,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) == 0 && localProject(c.Context(), d) != "" {
				return nil
			}
			return argCount(missingTask, 1, math.MaxInt)(c, args)
		},
		ValidArgsFunction: completeArguments(d, 1, taskIDs(true /* includeEnded */)),
	}
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "print new output until the task ends")
	cmd.Flags().IntVarP(&l.tail, "tail", "n", -1, "print only the last `lines` of each stream (default: all)")
	cmd.Flags().BoolVarP(&previous, "previous", "p", false, "print the output of the task with the same name that ended before this one")
	cmd.Flags().StringVar(&from, "since", "",
		"print the output of all tasks with that name that ran since a `time`, or in the last 90m, 24h or 7d")
	return operatorCommand(d, cmd, func(ctx context.Context, op *operator, o *options, args []string) (err error) {
		if cmd.Flags().Changed("tail") && l.tail < 0 {
			return fmt.Errorf("--tail %d: want a number of lines", l.tail)
		}
		if previous && (follow || from != "") {
			return errors.New("--previous can't be combined with --follow or --since")
		}
		var begin time.Time
		if from != "" {
			if begin, err = parseSince(from, d.Now()); err != nil {
				return err
			}
		}
		l.op = op
		if len(args) == 0 {
			args = []string{localProject(ctx, d) + "/"}
		}
		ref := args[0]
		var service *selection
		if l.snapshot, service, err = loadTaskOrService(ctx, d, op, ref, true /* includeEnded */); err != nil {
			return err
		}
		if service != nil || len(args) > 1 {
			all, err := l.selectServices(ctx, service, args)
			if err != nil {
				return err
			}
			return l.printServices(ctx, all, begin, follow, previous, o.json())
		}
		x, err := l.find(ctx, ref)
		if err != nil {
			return err
		}
		l.stdout, l.stderr = d.Stdout, d.Stderr
		if o.json() {
			stdout, stderr := jsonLines("stdout", d.Stdout), jsonLines("stderr", d.Stdout)
			defer func() { err = errors.Join(err, stdout.flush(), stderr.flush()) }()
			l.stdout, l.stderr = stdout, stderr
		}
		shown := []*v1.Task{x}
		switch {
		case previous:
			before, err := l.previousTask(ctx, x)
			if err != nil {
				return err
			}
			shown = []*v1.Task{before}
		case from != "":
			if shown, err = l.tasksSince(ctx, x, begin); err != nil {
				return err
			}
		}
		for _, x := range shown {
			if len(shown) > 1 {
				fmt.Fprintf(d.Stderr, "mezzo: task %s, %s:\n", x.GetTaskId().GetValue(), stateName(x.GetState()))
			}
			if err := l.print(ctx, x, follow); err != nil {
				return err
			}
		}
		return nil
	})
}

// logPrinter implements `mezzo logs`. It looks up tasks in the master's state and in the agents'
// records of ended tasks, and reads their output from their agents.
type logPrinter struct {
	d              Deps
	op             *operator
	snapshot       *snapshot
	tail           int // number of lines of each stream to print; negative: all
	stdout, stderr io.Writer
}

// find returns the task with the ID, ID prefix or name ref. If the master has forgotten the task,
// find looks in the agents' history and adds the result to l.snapshot.
func (l *logPrinter) find(ctx context.Context, ref string) (*v1.Task, error) {
	x, err := l.snapshot.resolve(ctx, l.op, ref, true /* includeEnded */)
	if !errors.Is(err, errUnknown) {
		return x, err
	}
	r, h, historyErr := findEnded(ctx, l.op, l.snapshot, ref, nil)
	if historyErr != nil {
		return nil, historyErr
	}
	if r == nil {
		warnMissingHistory(l.d, h)
		return nil, err
	}
	l.snapshot.mergeHistory(&master.Response_GetHistory{Records: []*history.Record{r}})
	return r.GetTask(), nil
}

// endedWithName returns a principal's tasks of the given name that have ended since the given time, the oldest
// first. It adds those that only the agents remember to l.snapshot.
func (l *logPrinter) endedWithName(ctx context.Context, principal, name string, begin time.Time) ([]*v1.Task, error) {
	h, err := l.op.history(ctx, &history.Query{Task: &name, Since: timeInfo(begin)})
	if err != nil {
		return nil, err
	}
	warnMissingHistory(l.d, h)
	l.snapshot.mergeHistory(h)
	return slices.DeleteFunc(slices.Clone(l.snapshot.ended), func(x *v1.Task) bool {
		return x.GetName() != name || l.snapshot.principalOf(x) != principal ||
			timeFromSeconds(lastStatus(x).GetTimestamp()).Before(begin)
	}), nil
}

// previousTask returns the last task with x's name and principal that ended before x.
func (l *logPrinter) previousTask(ctx context.Context, x *v1.Task) (*v1.Task, error) {
	all, err := l.endedWithName(ctx, l.snapshot.principalOf(x), x.GetName(), time.Time{})
	if err != nil {
		return nil, err
	}
	// Drop x itself and, if x has ended, the tasks that started after it.
	all = slices.DeleteFunc(all, func(y *v1.Task) bool {
		return y.GetTaskId().GetValue() == x.GetTaskId().GetValue() || isTerminal(x.GetState()) && startTime(y) > startTime(x)
	})
	if len(all) == 0 {
		return nil, fmt.Errorf("task %s: no task with the name %s ended before it", x.GetTaskId().GetValue(), x.GetName())
	}
	return all[len(all)-1], nil
}

// tasksSince returns the tasks with x's name and principal that have run since the given time, the oldest first.
func (l *logPrinter) tasksSince(ctx context.Context, x *v1.Task, begin time.Time) ([]*v1.Task, error) {
	principal, name := l.snapshot.principalOf(x), x.GetName()
	all, err := l.endedWithName(ctx, principal, name, begin)
	if err != nil {
		return nil, err
	}
	for _, y := range l.snapshot.active {
		if y.GetName() == name && l.snapshot.principalOf(y) == principal {
			all = append(all, y)
		}
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("no task with the name %s has run since %s", name, begin.Format(time.RFC3339))
	}
	return all, nil
}

// print prints a task's output from the first source that is available: the sandbox listed in the
// agent's /state, the sandbox named in the task's history record, or the last output saved in that
// record.
func (l *logPrinter) print(ctx context.Context, x *v1.Task, follow bool) error {
	if isRefused(x) {
		why := oneLine(lastStatus(x).GetMessage())
		return fmt.Errorf("task %s has no output, because the master refused it: %s", x.GetTaskId().GetValue(), why)
	}
	a, registered := l.snapshot.agents[x.GetAgentId().GetValue()]
	// err records why the sandbox could not be read. It is returned if there is no record either.
	err := fmt.Errorf("task %s: its agent %s is not registered", x.GetTaskId().GetValue(), x.GetAgentId().GetValue())
	if registered {
		var s *sandbox
		if s, err = findSandbox(ctx, l.op.agentHTTP(a), a, x.GetFrameworkId(), x.GetTaskId()); err == nil {
			if err = l.read(ctx, s, x, follow); !isNotFound(err) {
				return err
			}
		}
	}
	// Only ended tasks have a history record, and its output needs the same permission as the sandbox.
	if !isTerminal(x.GetState()) || errors.Is(err, errSandboxDenied) || ctx.Err() != nil {
		return err
	}
	r, h, historyErr := findEnded(ctx, l.op, l.snapshot, "" /* ref */, x)
	if historyErr != nil || r == nil {
		warnMissingHistory(l.d, h)
		return errors.Join(err, historyErr)
	}
	if registered && r.GetSandbox() != "" {
		s := &sandbox{http: l.op.agentHTTP(a), agent: agentAddress(a), dir: r.GetSandbox()}
		if err := l.read(ctx, s, x, false /* follow */); !isNotFound(err) {
			return err
		}
	}
	status := lastStatus(x)
	if status.GetReason() == v1.TaskStatus_REASON_CONTAINER_LAUNCH_FAILED && len(r.GetStdout().GetTail())+len(r.GetStderr().GetTail()) == 0 {
		return fmt.Errorf("task %s has no output, because it never started: %s", x.GetTaskId().GetValue(), oneLine(status.GetMessage()))
	}
	fmt.Fprintf(l.d.Stderr, "mezzo: the sandbox of task %s was removed; this is its last output\n", x.GetTaskId().GetValue())
	for _, stream := range []struct {
		w      io.Writer
		output *history.Output
	}{{l.stdout, r.GetStdout()}, {l.stderr, r.GetStderr()}} {
		if err := l.tailWriter(stream.w).writeAll(stream.output.GetTail()); err != nil {
			return err
		}
	}
	return nil
}

// read prints the files of a sandbox. With --follow it continues until the task ends.
func (l *logPrinter) read(ctx context.Context, s *sandbox, x *v1.Task, follow bool) error {
	stdout, stderr := l.tailWriter(l.stdout), l.tailWriter(l.stderr)
	// Read the existing output. With --tail, the writers buffer it until release prints the last
	// lines.
	out := s.output(stdout, stderr)
	if err := out.drain(ctx); err != nil {
		return err
	}
	if err := errors.Join(stdout.release(), stderr.release()); err != nil || !follow || isTerminal(x.GetState()) {
		return err
	}
	s.followAgent(l.op, x.GetAgentId(), l.op.progress)
	ended := make(chan struct{})
	var awaitErr error // set before ended is closed
	go func() {
		defer close(ended)
		_, awaitErr = awaitEnd(ctx, l.op, x, func(*snapshot, *v1.Task) error { return nil }) // an error also stops following
	}()
	if err := out.follow(ctx, ended); err != nil {
		return err
	}
	<-ended
	return awaitErr
}

// tailWriter wraps w in a writer that applies --tail.
func (l *logPrinter) tailWriter(w io.Writer) *lastLines {
	return &lastLines{w: w, maxLines: l.tail, passThrough: l.tail < 0}
}

// maxPollInterval caps the backoff of commands that poll for the end of a task or a drain. They back
// off because each poll fetches the state of the whole cluster.
const maxPollInterval = 2 * time.Second

// awaitEnd waits until the task has ended and returns it in its last state. It calls notYet after each
// poll before that, with the task as it was last seen.
func awaitEnd(ctx context.Context, op *operator, x *v1.Task, notYet func(*snapshot, *v1.Task) error) (*v1.Task, error) {
	same := func(y *v1.Task) bool {
		return y.GetTaskId().GetValue() == x.GetTaskId().GetValue() && y.GetFrameworkId().GetValue() == x.GetFrameworkId().GetValue()
	}
	for wait := followInterval; ; wait = min(2*wait, maxPollInterval) {
		t, err := reloadTasks(ctx, op)
		if err != nil {
			return nil, err
		}
		_, agentAbsent := t.formerHosts[x.GetAgentId().GetValue()] // a new leader does not know its tasks
		switch active, ended := slices.IndexFunc(t.active, same), slices.IndexFunc(t.ended, same); {
		case active >= 0:
			x = t.active[active]
		case ended >= 0:
			// A lost launch with the same ID may have ended before.
			matches := slices.DeleteFunc(t.ended, func(y *v1.Task) bool { return !same(y) })
			return matches[len(matches)-1], nil
		case !agentAbsent: // it may have ended just before a failover
			if r, _, err := findEnded(ctx, op, t, "" /* ref */, x); err == nil && r != nil {
				return r.GetTask(), nil
			}
			return nil, fmt.Errorf("task %s: the master no longer knows it", x.GetTaskId().GetValue())
		}
		if err := notYet(t, x); err != nil {
			return nil, err
		}
		if err := pause.For(ctx, wait); err != nil {
			return nil, err
		}
	}
}
