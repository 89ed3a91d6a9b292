package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/services"
	"mezzo/api/teams"
	"mezzo/api/views"
	"mezzo/internal/pause"
)

// maxLogReplicas limits the tasks whose output `mezzo logs -f` merges. Following a task costs requests to its agent
// and to the master.
const maxLogReplicas = 30

// replica is a task of a service.
type replica struct {
	label  string // such as "web.2"
	fullID string
	services.Task
}

// replicasOf returns the tasks that can have output.
func (s selection) replicasOf(service string, tasks []services.Task) (list []replica) {
	for _, t := range tasks {
		if t.State == v1.TaskState_TASK_RUNNING.String() || t.State == v1.TaskState_TASK_KILLING.String() || t.WasReady || hasEnded(t) {
			list = append(list, replica{replicaName(service, t), s.fullID(t), t})
		}
	}
	return list
}

// replicas returns the running tasks of each selected service, or its ended ones if it has none or previous is set.
func (s selection) replicas(previous bool) (list []replica) {
	for _, service := range s.all() {
		found := s.replicasOf(service.Name, s.tasks(service, previous))
		if len(found) == 0 && !previous {
			found = s.replicasOf(service.Name, s.tasks(service, true /* ended */))
		}
		list = append(list, found...)
	}
	return list
}

// addJobTasks adds to each job of p the ended tasks of its latest run that has any. A status has only the live ones.
func addJobTasks(ctx context.Context, op *operator, p *services.Project) error {
	if !slices.ContainsFunc(p.Services, func(s services.Service) bool { return isJob(&s) }) {
		return nil
	}
	scope := selection{project: p}.scope()
	if len(p.Services) == 1 { // the command may have fetched only this one
		scope.Service = p.Services[0].Name
	}
	runs, err := op.services().Runs(ctx, scope)
	if err != nil {
		return err
	}
	for i := range p.Services {
		s := &p.Services[i]
		at := slices.IndexFunc(runs.Runs, func(r services.Run) bool { return r.Service == s.Name && slices.ContainsFunc(r.Tasks, hasEnded) })
		if at >= 0 {
			ended := slices.DeleteFunc(runs.Runs[at].Tasks, func(t services.Task) bool { return !hasEnded(t) })
			s.Tasks = append(slices.DeleteFunc(s.Tasks, hasEnded), ended...)
		}
	}
	return nil
}

// replicasSince returns the tasks of the selected services that have run since a time, the oldest first.
func (l *logPrinter) replicasSince(ctx context.Context, s selection, begin time.Time) (list []replica, err error) {
	for _, service := range s.all() {
		ended, err := l.endedWithName(ctx, teams.Principal(s.project.Team), s.project.Name+"/"+service.Name, begin, everything)
		if err != nil {
			return nil, err
		}
		for _, x := range ended {
			t := services.Task{ID: x.ID, Slot: x.Slot}
			if x.Framework == s.project.FrameworkID && (s.slot < 0 || s.slot == t.Slot) && x.State != views.TaskError {
				list = append(list, replica{replicaName(service.Name, t), s.fullID(t), t})
			}
		}
		list = append(list, s.replicasOf(service.Name, s.tasks(service, false /* ended */))...)
	}
	return list, nil
}

// selectServices returns the services that refs name. first is the result for refs[0], which is nil for a task.
func (l *logPrinter) selectServices(ctx context.Context, first *selection, refs []string) (all []selection, err error) {
	s := first
	for i, ref := range refs {
		if i > 0 {
			if _, s, err = lookUpTaskOrService(ctx, l.d, l.op, ref, true /* includeEnded */); err != nil {
				return nil, err
			}
		}
		if s == nil {
			return nil, fmt.Errorf("%q is not a service; name one task, or several services: `mezzo services` lists them", ref)
		}
		all = append(all, *s)
	}
	return all, nil
}

// printServices implements `mezzo logs` for services and projects. since is zero unless the user has given --since.
func (l *logPrinter) printServices(ctx context.Context, all []selection, since time.Time, follow, previous, asJSON bool) (err error) {
	var list []replica
	var names []string
	for i, s := range all {
		if s.mayLackTasks() && (!follow || len(s.replicas(previous)) <= maxLogReplicas) { // otherwise the command fails below
			if s, err = s.withAllTasks(ctx, l.op); err != nil {
				return err
			}
			all[i] = s
		}
		if err := addJobTasks(ctx, l.op, s.project); err != nil {
			return err
		}
		found := s.replicas(previous)
		if !since.IsZero() {
			if found, err = l.replicasSince(ctx, s, since); err != nil {
				return err
			}
		}
		list = append(list, slices.DeleteFunc(found, func(r replica) bool {
			return slices.ContainsFunc(list, func(other replica) bool { return other.ID == r.ID })
		})...)
		names = append(names, s.String())
	}
	name := strings.Join(names, " and ")
	switch {
	case len(list) > maxLogReplicas && follow:
		return fmt.Errorf("%s: --follow can follow at most %d tasks; name one, such as %s", name, maxLogReplicas, list[0].label)
	case follow:
		return l.followServices(ctx, all, asJSON)
	case len(list) == 0 && previous:
		return fmt.Errorf("no task of %s has ended", name)
	case len(list) == 0:
		return fmt.Errorf("%s has no running task; `mezzo services %s` says why", name, all[0].project.Name)
	}
	return l.printReplicas(ctx, list, asJSON)
}

// printReplicas prints the output of one task after the other. If there are several, each line has a label.
func (l *logPrinter) printReplicas(ctx context.Context, list []replica, asJSON bool) (err error) {
	var mu sync.Mutex
	width := 0
	for _, r := range list {
		width = max(width, len(r.label))
	}
	for _, r := range list {
		if len(list) > 1 || asJSON || l.timestamps {
			l.noLabels = l.noLabels || len(list) == 1
			err = errors.Join(err, l.printLabelled(ctx, r, width, &mu, asJSON, false /* follow */))
			continue
		}
		l.stdout = l.d.Stdout
		l.stderr = l.d.Stderr
		err = l.printByID(ctx, r.fullID, false /* follow */)
	}
	return err
}

// mergedOutput is what the followers of one command share.
type mergedOutput struct {
	asJSON bool
	width  int        // of the labels
	mu     sync.Mutex // guards the program's output
	seen   sync.Map   // the IDs of the tasks that are followed or skipped
}

// followServices calls followService for all selections at once.
func (l *logPrinter) followServices(ctx context.Context, all []selection, asJSON bool) error {
	out := &mergedOutput{asJSON: asJSON}
	for _, s := range all {
		for _, service := range s.all() {
			out.width = max(out.width, len(service.Name)+2)
		}
	}
	group, ctx := errgroup.WithContext(ctx)
	for _, s := range all {
		group.Go(func() error { return l.followService(ctx, s, out) })
	}
	return group.Wait()
}

// followService prints the output of the selected tasks and of those that replace them, until the service is removed.
func (l *logPrinter) followService(ctx context.Context, s selection, out *mergedOutput) error {
	var followers sync.WaitGroup
	defer followers.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	tail := l.tail
	old := s.replicas(true /* previous */)
	list := s.replicas(false /* previous */)
	if !l.since.IsZero() {
		var err error
		if list, err = l.replicasSince(ctx, s, l.since); err != nil {
			return err
		}
	}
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
					l.op.progress("%v", err)
				}
			})
		}
		for _, r := range old {
			out.seen.Store(r.ID, true)
		}
		tail = -1 // later tasks are printed from their beginning
		if err := pause.For(ctx, time.Second); err != nil {
			return context.Cause(ctx)
		}
		status, err := l.op.services().StatusWith(ctx, s.scope(), s.slot, 0 /* all */)
		if err == nil && len(status.Projects) > 0 {
			err = addJobTasks(ctx, l.op, &status.Projects[0])
		}
		switch {
		case isTransient(err):
			continue
		case err != nil:
			return err
		case len(status.Projects) == 0 || len(status.Projects[0].Services) == 0:
			followers.Wait() // their tasks have ended
			return nil
		}
		now := selection{project: &status.Projects[0], slot: s.slot}
		list = slices.Concat(now.replicas(true /* previous */), now.replicas(false /* previous */)) // a task may end between two polls
	}
}

// outputError is a failure to write to this program's own output, such as a closed pipe.
type outputError struct{ error }

func (e outputError) Unwrap() error { return e.error }

// printLabelled prints the output of one task, with its label on each line. mu guards the program's output.
func (l *logPrinter) printLabelled(ctx context.Context, r replica, width int, mu *sync.Mutex, asJSON, follow bool) error {
	writer := func(stream string, w io.Writer) *lineWriter {
		return &lineWriter{print: l.merged.hold(func(line []byte) (err error) {
			mu.Lock()
			defer mu.Unlock()
			if asJSON {
				e := json.NewEncoder(l.d.Stdout)
				e.SetEscapeHTML(false)
				fields := map[string]string{"replica": r.label, "task": r.ID, "stream": stream, "line": string(line)}
				if at, rest := cutTime(line); l.timestamps && at != "" {
					fields["time"], fields["line"] = strings.TrimPrefix(at, unknownTime), string(rest)
				}
				err = e.Encode(fields)
			} else if l.noLabels {
				_, err = fmt.Fprintf(w, "%s\n", line)
			} else {
				_, err = fmt.Fprintf(w, "%s%s | %s\n", r.label, strings.Repeat(" ", max(width-len(r.label), 0)), line)
			}
			if err != nil {
				return outputError{err}
			}
			return nil
		})}
	}
	stdout, stderr := writer("stdout", l.d.Stdout), writer("stderr", l.d.Stderr)
	l.stdout = stdout
	l.stderr = stderr
	if err := errors.Join(l.printByID(ctx, r.fullID, follow), stdout.flush(), stderr.flush()); err != nil {
		return fmt.Errorf("%s: %w", r.label, err)
	}
	return nil
}

// printByID prints the output of the task with a full ID.
func (l *logPrinter) printByID(ctx context.Context, id string, follow bool) error {
	t, err := findTask(ctx, l.op, id, true /* includeEnded */)
	if errors.Is(err, errUnknown) {
		t, err = findArchived(ctx, l.op, id, err)
	}
	if err != nil {
		return err
	}
	return l.print(ctx, t, follow)
}

// runningTask returns the full ID of one running task of the selected service, a ready one if possible.
func (s selection) runningTask() (string, error) {
	if s.service == nil {
		return "", fmt.Errorf("%s is a project; name one of its services: `mezzo services %s` lists them", s, s)
	}
	live := s.tasks(*s.service, false /* ended */)
	list := s.replicasOf(s.service.Name, live)
	isStarting := func(t services.Task) bool {
		return t.State == v1.TaskState_TASK_STAGING.String() || t.State == v1.TaskState_TASK_STARTING.String()
	}
	if len(list) == 0 && slices.ContainsFunc(live, isStarting) {
		return "", fmt.Errorf("%s is still starting; try again when `mezzo describe %s` shows the replica as RUNNING", s, s)
	}
	if len(list) == 0 {
		return "", fmt.Errorf("%s has no such running replica; `mezzo describe %s` shows its replicas", s, s)
	}
	return list[max(0, slices.IndexFunc(list, func(r replica) bool { return r.Ready }))].fullID, nil
}
