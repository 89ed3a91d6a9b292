package resolve

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/views"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/client"
)

// JobNaming is a paragraph for the help of the commands that take a one-off job.
const JobNaming = `JOB is an ID or a name, and JOB.INDEX is one element or rank. A name means your own job first:
the one that waits or runs, and otherwise the one that you submitted last. USER/NAME means a
colleague's job. To change or end a colleague's job, use USER/NAME or the ID.`

// Job returns the one-off job, the array or the gang of the user's team that ref means. The leader applies the rules of JobNaming.
// Use the result's ID in all further requests.
func Job(ctx context.Context, op *cmdutil.Operator, ref string) (*services.OneOff, error) {
	return op.Services().FindOneOff(ctx, "", ref)
}

// JobToChange is Job for a command that changes or ends the job. It applies CheckNamed.
func JobToChange(ctx context.Context, op *cmdutil.Operator, ref string) (*services.OneOff, error) {
	job, err := Job(ctx, op, ref)
	if err != nil {
		return nil, err
	}
	return job, CheckNamed(job, ref)
}

// CheckNamed refuses a colleague's job, unless ref is its ID or begins with its owner. job is the result of a lookup of ref.
func CheckNamed(job *services.OneOff, ref string) error {
	if id, _ := services.JobOf(ref); !job.OfColleague || id == job.ID || strings.HasPrefix(ref, job.User+"/") {
		return nil
	}
	name := job.Name
	if _, index, isElement := services.SplitElementID(job.ID); isElement {
		name = services.ElementID(name, index)
	}
	return failure.Invalid.Errorf("%s means a job of %s, not one of yours; if you mean that job, name it as %s or by its ID, %s",
		output.ShellWord(ref), output.OneLine(job.User), output.ShellWord(job.User+"/"+name), output.ShellWord(job.ID))
}

// CheckNamedTask is CheckNamed for a task that the lookup l of ref has led to, maybe by the beginning of its ID.
func CheckNamedTask(ctx context.Context, op *cmdutil.Operator, l *views.Lookup, t *views.Task, ref string) error {
	id, _ := services.JobOf(t.ID)
	if !t.OneOff || isFullID(ref) || ref == t.ID || ref == id {
		return nil
	}
	switch job, err := op.Services().OneOff(ctx, t.Team, id); {
	case err == nil && !l.Own && CheckNamed(job, ref) != nil: // USER/NAME means only the jobs of the user's own team.
		return failure.Invalid.Errorf("%s means a job of %s in team %s; if you mean that job, name it by its ID, %s",
			output.ShellWord(ref), output.OneLine(job.User), output.OneLine(t.Team), output.ShellWord(job.ID))
	case err == nil:
		return CheckNamed(job, ref)
	case client.IsTransient(err):
		return fmt.Errorf("can't check whose job %s is: %w; name it by its ID, %s", output.ShellWord(ref), err, output.ShellWord(t.ID))
	}
	return nil // The user may not see the team's jobs, or the team is suspended.
}

// ArrayError is the error of a lookup whose ref means a whole array or gang, and so no single task.
type ArrayError struct {
	Job *services.OneOff
	ref string
}

func (e *ArrayError) Error() string {
	kind, part := "an array", "INDEX"
	if e.Job.Gang {
		kind, part = "a gang", "RANK"
	}
	ref := e.ref
	if CheckNamed(e.Job, ref) != nil {
		ref = e.Job.User + "/" + ref
	}
	return fmt.Sprintf("%s is %s; name one of its tasks as %[1]s.%[3]s. `mezzo queue %[1]s` lists them, and `mezzo queue kill %[1]s` ends all",
		output.ShellWord(ref), kind, part)
}

// FailureReason implements failure.Explained.
func (*ArrayError) FailureReason() failure.Reason { return failure.Invalid }

// preferJob corrects l, the lookup of ref among tasks, if ref means a one-off job of the user's team. Tasks alone can't show that:
// all elements of an array have its name, and a job that has ended may never have had a task.
//
// Errors: *ArrayError, among others.
func preferJob(ctx context.Context, op *cmdutil.Operator, l *views.Lookup, ref string, includeEnded bool) (*views.Lookup, error) {
	if waiting, err := lookUpWaiting(ctx, op, l, ref); waiting != nil || err != nil {
		return waiting, err
	}
	found, settled := "", false // the job of the task that l has, and whether no job can be a better match
	if t := l.Task; t != nil {
		found, _ = services.JobOf(t.ID)
		// A job's ID settles nothing: the master may have forgotten its last attempt, or a colleague's ID may be the user's name.
		isAttempt, ownJob := t.ID == ref && found != ref, t.OneOff && l.Own
		settled = isAttempt || !ownJob
	}
	if settled || ref == "" || isFullID(ref) {
		return l, nil
	}
	hasRivals := l.Contested || slices.ContainsFunc(l.Matches, func(t views.Task) bool { return !t.OneOff })
	job, err := Job(ctx, op, ref)
	if err != nil {
		// Without the leader's answer, l stands if it does not depend on that answer, or if there is no such job or no team.
		isLiveJobsID := found == ref && !l.Task.HasEnded()
		isUndecided := client.StatusOf(err) == http.StatusConflict || client.IsTransient(err) && l.Total > 0
		if hasRivals || isLiveJobsID || !isUndecided {
			return l, nil
		}
		return nil, err
	}
	switch {
	case hasRivals && job.ID != ref:
		return l, nil
	case job.Array.Count > 0:
		return nil, &ArrayError{job, ref}
	case job.ID == found && (!job.Succeeded() || l.Task.ID == services.TaskOf(job.ID, job.Retried)):
		return l, nil
	case !job.Ended.IsZero() && job.AgentID == "" && job.Retried == 0 && !job.Summarized:
		return nil, failure.Conflict.Errorf("job %s has no task: %s: %s", job.ID, output.StateWord(job.State), output.OneLine(job.Message))
	}
	id := TaskIDOf(job)
	if l, err = lookUpTask(ctx, op, id, includeEnded); err == nil && l.Total == 0 && includeEnded && !job.Ended.IsZero() {
		return cmdutil.View[views.Lookup](ctx, op, "lookup", url.Values{"ref": {id}, "archive": {"true"}})
	}
	return l, err
}

// TaskIDOf returns a ref for the latest task of a job that is no array. It is a full ID, unless its framework is not known.
func TaskIDOf(job *services.OneOff) string {
	id := services.TaskOf(job.ID, job.Retried)
	if job.FrameworkID == "" || job.Summarized && job.AgentID == "" {
		return id
	}
	return views.FullID(job.FrameworkID, id)
}
