package results

import (
	"context"
	"slices"
	"strings"

	"mezzo/api/mezzo/services"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
)

// Advice has the leader's next steps for one job, and words them for the user's shell.
type Advice struct {
	services.NextSteps
	id, ref string // the job's ID, and how the commands name the job
	team    string // the flag that the commands need, if any
}

// Advise asks the leader what the user can do about a job that ref has named. Without an answer, the Advice has no steps.
func Advise(ctx context.Context, op *cmdutil.Operator, job *services.OneOff, ref string) *Advice {
	a := &Advice{id: job.ID, ref: ref, team: output.OrEmpty(op.Flags.Team != "", " --team "+output.ShellWord(op.Flags.Team))}
	if _, retried := services.JobOf(ref); retried > 0 || resolve.CheckNamed(job, ref) != nil {
		a.ref = job.ID
	}
	if next, err := op.Services().NextSteps(ctx, job.Team, job.ID); err == nil {
		a.NextSteps = *next
	}
	return a
}

// AfterFailure returns the next steps for all elements that have not succeeded.
func (a *Advice) AfterFailure() []services.NextStep { return slices.Concat(a.Failed, a.Lost) }

// Why is Describe for the steps after a failure. If none of them shows output, it begins with the command that shows the job's messages.
func (a *Advice) Why(steps []services.NextStep) string {
	if !slices.ContainsFunc(steps, func(s services.NextStep) bool { return strings.HasPrefix(s.Command, "logs") }) {
		steps = append([]services.NextStep{{Command: "queue", Job: a.id, Text: "shows why"}}, steps...)
	}
	return a.Describe(steps)
}

// For returns one of the lists of steps as a sentence. If the list is empty, it names the command that shows the job.
func (a *Advice) For(steps []services.NextStep) string {
	if len(steps) == 0 {
		return a.Command("queue", "", "shows the job")
	}
	return a.Describe(steps)
}

// Command returns a step that needs no check by the leader. suffix follows the name of the job.
func (a *Advice) Command(command, suffix, does string) string {
	return "`mezzo " + command + " " + output.ShellWord(a.ref) + suffix + a.team + "` " + does
}

// Describe returns some steps as a sentence, or "" if there are none.
func (a *Advice) Describe(steps []services.NextStep) string {
	return output.OneLine(services.DescribeSteps(steps, func(id string) string {
		if id == a.id {
			id = a.ref
		}
		return output.ShellWord(id) + a.team
	}))
}
