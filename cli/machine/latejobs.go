package machine

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/services"
	"mezzo/cli/internal/output"
)

// begin starts the drains, and returns the error of each. It kills no job that can't run again without the user's consent, not even
// one that has started since the plan was made.
//
// Only a draining agent is certain to get no further job. So begin first starts the drains with time for the jobs, and then asks for the
// plan again. If that has a new such job, the drains wait for all jobs, and begin adds the job to plan.
func (r drainer) begin(ctx context.Context, targets []string, plan *services.DrainPlan) []error {
	problems := make([]error, len(targets))
	if r.killsAnyJob {
		r.send(ctx, targets, r.jobs, problems)
		return problems
	}
	first := max(r.jobs, services.DefaultJobDeadline)
	if r.send(ctx, targets, first, problems); !slices.Contains(problems, nil) {
		return problems
	}
	deadline := r.jobs
	if why := r.findLateJobs(ctx, targets, plan); why != "" {
		r.op.Progress("%s, so the drain waits for all jobs; to kill them, drain again with --job-deadline", output.OneLine(why))
		deadline = services.MaxJobDeadline
	}
	if deadline != first {
		r.send(ctx, targets, deadline, problems)
	}
	return problems
}

// send sends DRAIN_AGENT for each agent that has no error in problems yet, and stores the new errors there. It sends all at the
// same time, so that no replica moves twice.
func (r drainer) send(ctx context.Context, targets []string, jobs time.Duration, problems []error) {
	var calls sync.WaitGroup
	for i, id := range targets {
		if problems[i] != nil {
			continue
		}
		call := &master.Call_DrainAgent{AgentId: &v1.AgentID{Value: &id}}
		if r.grace != nil {
			call.MaxGracePeriod = durationpb.New(*r.grace)
		}
		if jobs > 0 {
			call.JobDeadline = durationpb.New(jobs)
		}
		calls.Go(func() {
			if _, err := r.op.Call(ctx, &master.Call{Type: master.Call_DRAIN_AGENT.Enum(), DrainAgent: call}); err != nil {
				problems[i] = fmt.Errorf("drain agent %s: %w", id, err)
			}
		})
	}
	calls.Wait()
}

// findLateJobs returns why the drain may kill a job that can't run again and that the approved plan lacks, or "". It adds the jobs
// that it finds to that plan.
func (r drainer) findLateJobs(ctx context.Context, targets []string, approved *services.DrainPlan) (why string) {
	var now *services.DrainPlan
	if err := r.op.Outlast(ctx, func() (err error) {
		now, err = r.op.Services().DrainPlan(ctx, targets, r.grace, r.jobs)
		return err
	}); err != nil {
		return fmt.Sprintf("it is unknown whether a job has started since the plan (%v)", err)
	}
	for _, t := range now.Tasks {
		if t.Lost && !slices.ContainsFunc(approved.Tasks, func(known services.DrainedTask) bool { return known.Task == t.Task }) {
			why = "job " + t.Name + " has started since the plan, and can't run again"
			t.Outcome = services.DrainMayKill
			approved.Tasks = append(approved.Tasks, t)
		}
	}
	switch {
	case why != "":
		return why
	case now.JobsLost() > approved.JobsLost():
		return "a job that can't run again has started since the plan"
	case len(now.UnknownTeams) > len(approved.UnknownTeams):
		return now.Describe()
	}
	return ""
}
