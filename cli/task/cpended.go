package task

// This file lets `mezzo cp` copy from a task that has ended. Its container is gone, so its agent reads the sandbox instead.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"path"
	"slices"
	"strings"

	"mezzo/api/reasons"
	"mezzo/api/web"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
	"mezzo/client"
)

// sandboxInImage is where a task with an image sees its sandbox.
const sandboxInImage = "/mnt/mesos/sandbox"

// findEnded returns the ended task that ref means; for a service or a project's job, the one that ended last. notRunning is the
// error of the search for a running task. findEnded returns that error if it has another cause, or if there is no ended task.
func findEnded(ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, ref string, notRunning error) (*resolve.KnownTask, error) {
	isNotRunning := func(kind error) bool { return errors.Is(notRunning, kind) }
	if !slices.ContainsFunc([]error{resolve.ErrEnded, resolve.ErrUnknown, resolve.ErrNoReplica}, isNotRunning) {
		return nil, notRunning
	}
	l, service, err := resolve.LookUpTaskOrService(ctx, d, op, ref, true /* includeEnded */)
	if err == nil && service != nil {
		if err := resolve.AddJobTasks(ctx, op, service.Project); err != nil {
			return nil, err
		}
		replicas := service.Replicas(true /* previous */)
		if len(replicas) == 0 {
			return nil, notRunning
		}
		last := slices.MaxFunc(replicas, func(a, b resolve.Replica) int { return a.Ended.Compare(b.Ended) })
		op.Progress("%s does not run; copying from its task %s, which has ended", service, output.OneLine(last.ID))
		ref = last.FullID
		l, err = resolve.LookUp(ctx, op, ref, true /* includeEnded */)
	}
	if err != nil {
		return nil, err
	}
	t, err := resolve.TaskOf(l, ref, true /* includeEnded */)
	if errors.Is(err, resolve.ErrUnknown) {
		t, err = resolve.FindArchived(ctx, op, ref, notRunning)
	}
	if err == nil && !t.HasEnded() {
		return nil, notRunning
	}
	return t, err
}

// copyFromSandbox passes the archive of source, a path as the ended task t has seen it, to unpack.
func copyFromSandbox(ctx context.Context, op *cmdutil.Operator, t *resolve.KnownTask, source string, unpack func(io.Reader) error) error {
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
		return fmt.Errorf("task %s has ended, so only its sandbox is left, and %s is not in it. Let the task write to $MESOS_SANDBOX or "+
			"to a volume; `mezzo cp %s:. DIR` copies the sandbox, and `mezzo volumes export` a volume", t.ID, source, output.ShellWord(t.ID))
	}
	query := url.Values{"framework": {t.Framework}, "task": {t.ID}, "path": {name}}
	err := op.AgentClient(t.AgentView).Download(ctx, client.Request{Path: web.ArchivePath, Query: query}, unpack)
	switch {
	case err == nil:
		return nil
	case client.ReasonOf(err) == reasons.UnknownPath:
		return fmt.Errorf("task %s has ended, and this cluster is too old to copy from its sandbox; upgrade it, or use `mezzo ui`", t.ID)
	}
	return fmt.Errorf("copy from the sandbox of task %s, which has ended: %w", t.ID, err)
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
