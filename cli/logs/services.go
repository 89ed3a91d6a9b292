package logs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/teams"
	"mezzo/api/mezzo/views"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
	"mezzo/client"
)

// maxLogReplicas limits the tasks whose output `mezzo logs -f` merges. Following a task costs requests to its agent
// and to the master.
const maxLogReplicas = 30

// replicasSince returns the tasks of the selected services that have run since a time, the oldest first.
func (l *logPrinter) replicasSince(ctx context.Context, s resolve.Selection, begin time.Time) (list []resolve.Replica, err error) {
	failures, err := l.storedFailures(ctx, s, begin)
	if err != nil {
		return nil, err
	}
	for _, service := range s.All() {
		var past []resolve.Replica
		like := &views.Task{Principal: teams.Principal(s.Project.Team), Name: s.Project.Name + "/" + service.Name}
		ended, err := l.endedLike(ctx, like, begin, client.Everything)
		if err != nil {
			return nil, err
		}
		for _, x := range ended {
			t := services.Task{ID: x.ID, Slot: x.Slot, AgentID: x.Agent, Host: x.Host, Ended: x.Ended}
			t.State = "TASK_" + strings.ToUpper(string(x.State))
			r := s.ReplicaOf(service.Name, t)
			if x.Framework == s.Project.FrameworkID && (s.Slot < 0 || s.Slot == t.Slot) && x.State != views.TaskError {
				past = append(past, r)
			}
		}
		for _, f := range failures { // those that no agent has reported
			if f.Scope.Service == service.Name && !slices.ContainsFunc(past, func(r resolve.Replica) bool { return r.ID == f.ID }) {
				later := slices.IndexFunc(past, func(r resolve.Replica) bool { return r.Ended.After(f.Ended) })
				if later < 0 {
					later = len(past)
				}
				past = slices.Insert(past, later, f)
			}
		}
		list = append(list, past...)
		list = append(list, s.ReplicasOf(service.Name, s.Tasks(service, false /* ended */))...)
	}
	return list, nil
}

// selectServices returns the services that refs name. first is the result for refs[0], which is nil for a task.
func (l *logPrinter) selectServices(ctx context.Context, first *resolve.Selection, refs []string) (all []resolve.Selection, err error) {
	s := first
	for i, ref := range refs {
		if i > 0 {
			if _, s, err = resolve.LookUpTaskOrService(ctx, l.d, l.op, ref, true /* includeEnded */); err != nil {
				return nil, err
			}
		}
		if s == nil {
			return nil, failure.NotFound.Errorf("%q is not a service; name one task, or several services: `mezzo services` lists them", ref)
		}
		all = append(all, *s)
	}
	return all, nil
}

// printServices implements `mezzo logs` for services and projects. since is zero unless the user has given --since.
func (l *logPrinter) printServices(
	ctx context.Context, all []resolve.Selection, since time.Time, follow, previous, asJSON bool,
) (err error) {
	var list []resolve.Replica
	var names []string
	for i, s := range all {
		if s.MayLackTasks() && (!follow || len(s.Replicas(previous)) <= maxLogReplicas) { // otherwise the command fails below
			if s, err = s.WithAllTasks(ctx, l.op); err != nil {
				return err
			}
			all[i] = s
		}
		if err := resolve.AddJobTasks(ctx, l.op, s.Project); err != nil {
			return err
		}
		found := s.Replicas(previous)
		if previous && len(found) == 0 { // the replica that failed is gone
			if found, err = l.storedFailures(ctx, s, time.Time{}); err != nil {
				return err
			}
			found = found[:min(len(found), 1)]
		}
		if !since.IsZero() {
			if found, err = l.replicasSince(ctx, s, since); err != nil {
				return err
			}
		} else if len(found) == 0 && !previous && !follow {
			if found, err = l.formerReplicas(ctx, s); err != nil {
				return err
			}
		}
		list = append(list, slices.DeleteFunc(found, func(r resolve.Replica) bool {
			return slices.ContainsFunc(list, func(other resolve.Replica) bool { return other.ID == r.ID })
		})...)
		names = append(names, s.String())
	}
	name := strings.Join(names, " and ")
	if l.timestamps && (follow || len(list) > 1) {
		l.merged = &timeline{}
	}
	switch {
	case len(list) > maxLogReplicas && follow:
		return failure.Exhausted.Errorf("%s: --follow can follow at most %d tasks; name one, such as %s", name, maxLogReplicas, list[0].Label)
	case len(list) == 0 && previous:
		return failure.NotFound.Errorf("no task of %s has ended", name)
	case len(list) == 0 && !follow:
		return failure.Conflict.Errorf("%s has no running task; `mezzo services %s` says why", name, all[0].Project.Name)
	}
	l.behind = &atomic.Int32{}
	return l.merged.flushWhile(ctx, follow, func() bool { return l.behind.Load() > 0 }, func(ctx context.Context) error {
		if follow {
			return l.followServices(ctx, all, asJSON)
		}
		return l.printReplicas(ctx, list, asJSON)
	})
}

// printReplicas prints the output of one task after the other. If there are several, each line has a label.
func (l *logPrinter) printReplicas(ctx context.Context, list []resolve.Replica, asJSON bool) error {
	var mu sync.Mutex
	var results []error
	width := 0
	for _, r := range list {
		width = max(width, len(r.Label))
	}
	for _, r := range list {
		if len(list) > 1 || asJSON || l.timestamps {
			l.noLabels = l.noLabels || len(list) == 1
			if err := l.printLabelled(ctx, r, width, &mu, asJSON, false /* follow */); !isReplacedLaunch(err, r, list) {
				results = append(results, err)
			}
			continue
		}
		l.stdout = l.d.Stdout
		l.stderr = l.d.Stderr
		err := l.printReplica(ctx, r, false /* follow */)
		if errors.As(err, new(leftOutError)) {
			err = fmt.Errorf("%s: %w", r.Label, err)
		}
		return err
	}
	return summarize(results)
}

// isReplacedLaunch reports whether err says that the task r never started, and list has a later task of the same replica.
func isReplacedLaunch(err error, r resolve.Replica, list []resolve.Replica) bool {
	return errors.As(err, new(neverStartedError)) && slices.ContainsFunc(list, func(o resolve.Replica) bool {
		return o.Label == r.Label && (o.Ended.IsZero() || o.Ended.After(r.Ended))
	})
}

// mergedOutput is what the followers of one command share.
type mergedOutput struct {
	asJSON bool
	width  int        // of the labels
	mu     sync.Mutex // guards the program's output
	missed int        // counts the tasks whose output could not be printed completely; mu guards it
	seen   sync.Map   // the IDs of the tasks that are followed or skipped
}

// followServices calls followService for all selections at once.
func (l *logPrinter) followServices(ctx context.Context, all []resolve.Selection, asJSON bool) error {
	out := &mergedOutput{asJSON: asJSON}
	for _, s := range all {
		for _, service := range s.All() {
			out.width = max(out.width, len(service.Name)+2)
		}
	}
	group, ctx := errgroup.WithContext(ctx)
	for _, s := range all {
		group.Go(func() error { return l.followService(ctx, s, out) })
	}
	if err := group.Wait(); err != nil || out.missed == 0 {
		return err
	}
	return failure.Unavailable.Errorf("some output of %s is missing", output.Counted(out.missed, "task"))
}

// followService prints the output of the selected tasks and of those that replace them, until the service is removed.
func (l *logPrinter) followService(ctx context.Context, s resolve.Selection, out *mergedOutput) error {
	var followers sync.WaitGroup
	defer followers.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	tail := l.tail
	old := s.Replicas(true /* previous */)
	list := s.Replicas(false /* previous */)
	if !l.since.IsZero() {
		var err error
		if list, err = l.replicasSince(ctx, s, l.since); err != nil {
			return err
		}
	}
	waiter := l.op.NewWaiter(s.Project.Team)
	defer waiter.Close()
	for {
		for _, r := range list {
			if _, seen := out.seen.LoadOrStore(r.ID, true); seen {
				continue
			}
			follower := *l
			follower.tail = tail
			follower.caughtUp = sync.OnceFunc(func() { l.behind.Add(-1) })
			l.behind.Add(1)
			followers.Go(func() {
				defer follower.caughtUp()
				err := follower.printLabelled(ctx, r, out.width, &out.mu, out.asJSON, true /* follow */)
				if errors.As(err, new(outputError)) {
					cancel(err)
				} else if err != nil && ctx.Err() == nil {
					out.mu.Lock()
					defer out.mu.Unlock()
					l.op.Progress("%v", err)
					if errors.As(err, new(incompleteError)) || errors.As(err, new(leftOutError)) {
						out.missed++
					}
				}
			})
		}
		for _, r := range old {
			out.seen.Store(r.ID, true)
		}
		tail = -1 // later tasks are printed from their beginning
		if err := waiter.Wait(ctx); err != nil {
			return err
		}
		status, err := l.op.Services().StatusWith(ctx, s.Scope(), s.Slot, 0 /* all */)
		if err == nil && len(status.Projects) > 0 {
			err = resolve.AddJobTasks(ctx, l.op, &status.Projects[0])
		}
		switch {
		case client.IsTransient(err):
			continue
		case err != nil:
			return err
		case len(status.Projects) == 0 || len(status.Projects[0].Services) == 0:
			followers.Wait() // their tasks have ended
			return nil
		}
		now := resolve.Selection{Project: &status.Projects[0], Slot: s.Slot}
		list = slices.Concat(now.Replicas(true /* previous */), now.Replicas(false /* previous */)) // a task may end between two reads
	}
}

// outputError is a failure to write to this program's own output, such as a closed pipe.
type outputError struct{ error }

func (e outputError) Unwrap() error { return e.error }

// printLabelled prints the output of one task, with its label on each line. mu guards the program's output.
func (l *logPrinter) printLabelled(ctx context.Context, r resolve.Replica, width int, mu *sync.Mutex, asJSON, follow bool) error {
	var latest string
	writer := func(stream string, w io.Writer) *output.LineWriter {
		format := output.WithPrefix(r.Label + strings.Repeat(" ", max(width-len(r.Label), 0)) + " | ")
		switch {
		case asJSON:
			w = l.d.Stdout
			format = func(out, line []byte) []byte {
				fields := map[string]string{"replica": r.Label, "task": r.ID, "stream": stream, "line": string(line)}
				if at, rest := output.CutTime(line); l.timestamps && at != "" {
					fields["time"], fields["line"] = strings.TrimPrefix(at, output.UnknownTime), string(rest)
				}
				return output.AppendJSON(out, fields)
			}
		case l.noLabels:
			format = output.WithPrefix("")
		}
		write := output.PrintTo(w, mu)
		return l.merged.hold(&latest, format, func(text []byte) error {
			if err := write(text); err != nil {
				return outputError{err}
			}
			return nil
		})
	}
	stdout, stderr := writer("stdout", l.d.Stdout), writer("stderr", l.d.Stderr)
	l.stdout = stdout
	l.stderr = stderr
	if err := errors.Join(l.printReplica(ctx, r, follow), stdout.Flush(), stderr.Flush()); err != nil {
		return fmt.Errorf("%s: %w", r.Label, err)
	}
	return nil
}

// printByID prints the output of the task with a full ID.
func (l *logPrinter) printByID(ctx context.Context, id string, follow bool) error {
	t, err := resolve.FindTask(ctx, l.op, id, true /* includeEnded */)
	if errors.Is(err, resolve.ErrUnknown) {
		t, err = resolve.FindArchived(ctx, l.op, id, err)
	}
	if err != nil {
		return err
	}
	return l.print(ctx, t, follow)
}
