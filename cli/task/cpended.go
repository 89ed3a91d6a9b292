package task

// This file lets `mezzo cp` copy from a task that has ended. Its container is gone, so its agent reads the sandbox instead.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/views"
	"mezzo/api/mezzo/web"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
	"mezzo/cli/internal/results"
	"mezzo/client"
)

// sandboxInImage is where a task with an image sees its sandbox.
const sandboxInImage = "/mnt/mesos/sandbox"

// findEnded returns the one-off job that ref means, if that has succeeded. Otherwise it returns the ended task that ref means; for a
// service or a project's job, the one that ended last. notRunning is the error of the search for a running task. findEnded returns
// that error if it has another cause, or if there is no ended task.
func findEnded(
	ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, ref string, notRunning error,
) (*resolve.KnownTask, *services.OneOff, error) {
	isNotRunning := func(kind error) bool { return errors.Is(notRunning, kind) }
	if !slices.ContainsFunc([]error{resolve.ErrEnded, resolve.ErrUnknown, resolve.ErrNoReplica}, isNotRunning) {
		return nil, nil, notRunning
	}
	l, service, err := resolve.LookUpTaskOrService(ctx, d, op, ref, true /* includeEnded */)
	if err == nil && service != nil && service.Service != nil {
		if ref, err = lastEnded(ctx, op, *service); err != nil || ref == "" {
			return nil, nil, cmp.Or(err, notRunning)
		}
		l, err = resolve.LookUp(ctx, op, ref, true /* includeEnded */)
	}
	if err != nil {
		return nil, nil, err
	}
	if job, err := succeededJob(ctx, op, l, ref); job != nil || err != nil {
		return nil, job, err
	}
	t, err := resolve.TaskOf(l, ref, true /* includeEnded */)
	if errors.Is(err, resolve.ErrUnknown) {
		t, err = resolve.FindArchived(ctx, op, ref, notRunning)
	}
	if err == nil && !t.HasEnded() {
		return nil, nil, notRunning
	}
	return t, nil, err
}

// succeededJob returns the job of the user's team that ref means, if it has succeeded, and l has found either its task or none. It
// returns nil for a full ID, with which a user gets whatever a task has left.
func succeededJob(ctx context.Context, op *cmdutil.Operator, l *views.Lookup, ref string) (*services.OneOff, error) {
	if _, _, isFull := views.SplitFullID(ref); isFull || len(l.Matches) > 0 || l.Task != nil && !l.Task.BuiltIn {
		return nil, nil
	}
	job, err := resolve.Job(ctx, op, ref)
	if client.IsTransient(err) {
		return nil, err
	}
	if err != nil || !job.Succeeded() { // There is no such job, or the user has no team.
		return nil, nil
	}
	if t := l.Task; t != nil && (t.Framework != job.FrameworkID || t.ID != services.TaskOf(job.ID, job.Retried)) {
		return nil, nil
	}
	return job, nil
}

// lastEnded returns the full ID of the selected service's task that ended last, or "" if there is none. It tells the user which it is.
func lastEnded(ctx context.Context, op *cmdutil.Operator, s resolve.Selection) (string, error) {
	if err := resolve.AddJobTasks(ctx, op, s.Project); err != nil {
		return "", err
	}
	var id string
	switch replicas := s.Replicas(true /* previous */); {
	case s.Service.IsJob() && slices.ContainsFunc(replicas, func(r resolve.Replica) bool { return r.Slot != replicas[0].Slot }):
		return "", failure.Invalid.Errorf("each replica of the job %s has its own files; name one, as in %s/%s:PATH",
			s, s.Project.Name, replicas[0].Label)
	case len(replicas) > 0:
		id = slices.MaxFunc(replicas, func(a, b resolve.Replica) int { return a.Ended.Compare(b.Ended) }).ID
	case s.Slot < 0: // The status of a service omits the replicas that were scaled away.
		query := url.Values{"framework": {s.Project.FrameworkID}, "project": {s.Project.Name}, "service": {s.Service.Name}}
		ended, err := resolve.EndedTasks(ctx, op, query, time.Time{}, 1)
		if err != nil || len(ended) == 0 {
			return "", err
		}
		id = ended[0].ID
	default:
		return "", failure.NotFound.Errorf("%s has no replica %d now; `mezzo ps -a %[1]s` lists the IDs of its ended tasks", s, s.Slot)
	}
	op.Progress("%s does not run; copying from its task %s, which has ended", s, output.OneLine(id))
	return views.FullID(s.Project.FrameworkID, id), nil
}

// copyFromSandbox passes the archive of source, a path as the ended task t has seen it, to unpack.
func copyFromSandbox(
	ctx context.Context, op *cmdutil.Operator, t *resolve.KnownTask, source string, links results.Links, unpack func(io.Reader) error,
) error {
	t = resolve.WithPresentAgent(ctx, op, t)
	if !t.IsOnRegisteredAgent() || t.AgentView.Address == "" {
		return t.AwayError()
	}
	name, found := inSandbox(source, sandboxInImage)
	if !found { // A task without an image sees its sandbox where the agent has it.
		recorded, err := resolve.WithRecord(ctx, op, t)
		if err != nil {
			return err
		}
		name, found = inSandbox(source, recorded.Sandbox)
	}
	if !found {
		return notInSandbox(t.ID, source)
	}
	if t.OneOff && t.State != views.TaskFinished {
		op.Progress("task %s is %s, so its files are no results, and may be incomplete", output.OneLine(t.ID), output.StateWord(t.State))
	}
	query := links.Query(t.Framework, t.ID, name)
	err := op.AgentClient(t.AgentView).Download(ctx, client.Request{Path: web.ArchivePath, Query: query}, unpack)
	if err == nil {
		return nil
	}
	return fmt.Errorf("copy from the sandbox of task %s, which has ended: %w", t.ID, err)
}

// notInSandbox returns the error for a source outside the sandbox of the ended task ref.
func notInSandbox(ref, source string) error {
	return failure.NotFound.Errorf("task %s has ended, so only its sandbox is left, and %s is not in it. "+
		"Let the task write to $MESOS_SANDBOX or "+
		"to a volume; `mezzo cp %s:. DIR` copies the sandbox, and `mezzo volumes export` a volume", ref, source, output.ShellWord(ref))
}

// inSandbox returns a file's path relative to the sandbox, and whether the file is in it. A relative path begins at the sandbox.
// An empty sandbox has no absolute paths.
func inSandbox(file, sandbox string) (string, bool) {
	file = path.Clean(file)
	if !path.IsAbs(file) {
		return file, !strings.HasPrefix(file+"/", "../")
	}
	rest, found := strings.CutPrefix(file+"/", sandbox+"/")
	return path.Clean("./" + rest), found && sandbox != ""
}
