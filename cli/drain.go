package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/services"
	"mezzo/api/views"
	"mezzo/internal/pause"
)

// drainCommand returns `mezzo drain`, which shows the scheduler's plan, sends DRAIN_AGENT for each agent, and then polls the
// master until the agents are drained and the replicas have moved.
func drainCommand(d Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "drain AGENT...",
		Short: "Empty agents: show what moves and what will be down, then move or end their tasks",
		Long: `Empty agents before maintenance: stop offering them, move their services, end their other
tasks, and wait until that is done. Each task has its own grace period, or 3s if it has none.

The command first shows the scheduler's plan for each task, and asks you to confirm if a
task will be down or end. Without a terminal, it needs --yes if a service would lose its last
replica or its quorum. It fails if a service does not move as planned. With --grace, a task
that has not moved after half of that time is stopped, even while its volume is being copied.

The drain continues if you interrupt this command, and while an agent is unreachable.
` + "`mezzo agents`" + ` shows the agent as DRAINING, then as DRAINED. To offer a drained agent
again, use ` + "`mezzo agents reactivate`" + `. To retire its machine, switch it off, and run
` + "`mezzo agents rm`" + `.

AGENT is an ID, the beginning of an ID, or a host name.`,
		Example: `  mezzo drain host1 --dry-run
  mezzo drain host1 --grace=30s
  mezzo drain host1 host2 --yes --detach`,
		Args:              argCount(missingAgent, 1, math.MaxInt),
		ValidArgsFunction: completeArguments(d, math.MaxInt, agentIDs),
	}
	grace := cmd.Flags().Duration("grace", 0, "longest time between SIGTERM and SIGKILL, even if a task has a longer grace period")
	detach := cmd.Flags().BoolP("detach", "d", false, "return at once instead of waiting until the agents are empty")
	dryRun := cmd.Flags().Bool("dry-run", false, "only show the plan")
	yes := cmd.Flags().Bool("yes", false, "don't ask, even if a service will be down")
	_ = cmd.RegisterFlagCompletionFunc("grace", cobra.NoFileCompletions)
	return operatorCommand(d, cmd, func(ctx context.Context, op *operator, o *options, args []string) error {
		if *grace < 0 {
			return fmt.Errorf("--grace %v: can't be negative", *grace)
		}
		r := drainer{d: d, op: op, detach: *detach}
		if cmd.Flags().Changed("grace") {
			r.grace = grace
		}
		targets, err := findAgents(ctx, op, args)
		if err != nil {
			return err
		}
		plan, err := op.services().DrainPlan(ctx, targets, r.grace)
		switch {
		case err != nil && (*dryRun || ctx.Err() != nil || errors.Is(err, errs.Forbidden)):
			return err
		case err != nil && !*yes:
			return fmt.Errorf("plan the drain: %w; to drain without a plan, add --yes", err)
		case err != nil:
			op.progress("draining without a plan: %v", err)
			plan, r.unplanned = &services.DrainPlan{}, true
		case *dryRun && o.json():
			return op.printAny(plan)
		case *dryRun && len(plan.Tasks)+len(plan.Volumes)+len(plan.UnknownTeams)+plan.Hidden+plan.HiddenVolumes == 0:
			op.progress("the drain would stop no task, and move no volume")
			return nil
		case *dryRun:
			return printDrainPlan(d.Stdout, plan)
		}
		if err = printDrainPlan(d.Stderr, plan); err == nil && !*yes {
			err = confirmDrain(ctx, d, plan)
		}
		if err != nil {
			return err
		}
		return r.drain(ctx, o, targets, plan)
	})
}

// drainer drains agents.
type drainer struct {
	d      Deps
	op     *operator
	grace  *time.Duration // nil: each task has its own
	detach bool
	// unplanned is set if the masters gave no plan.
	unplanned bool
}

// drain drains all agents at the same time, so that no replica moves twice, and prints their states.
func (r drainer) drain(ctx context.Context, o *options, targets []string, plan *services.DrainPlan) error {
	results := make([]*views.Agent, len(targets))
	problems := make([]error, len(targets))
	var agents, follower sync.WaitGroup
	for i, id := range targets {
		call := &master.Call_DrainAgent{AgentId: &v1.AgentID{Value: &id}}
		if r.grace != nil {
			call.MaxGracePeriod = durationpb.New(*r.grace)
		}
		agents.Go(func() {
			if _, err := r.op.call(ctx, &master.Call{Type: master.Call_DRAIN_AGENT.Enum(), DrainAgent: call}); err != nil {
				problems[i] = fmt.Errorf("drain agent %s: %w", id, err)
				return
			}
			results[i], problems[i] = awaitDrained(ctx, r.op, id, plan, r.detach)
		})
	}
	following, stop := context.WithCancel(ctx)
	defer stop()
	drained := make(chan struct{})
	var unmoved error
	if !r.detach {
		f := drainFollower{op: r.op, agents: targets, plan: plan, unplanned: r.unplanned, printed: map[string]string{}}
		follower.Go(func() { unmoved = f.follow(following, drained) })
	}
	agents.Wait()
	close(drained)
	if cmp.Or(problems...) != nil {
		stop()
	}
	follower.Wait()
	if cmp.Or(problems...) != nil {
		unmoved = nil
	}
	for i, a := range results {
		if problems[i] == nil {
			problems[i] = printAgentState(r.d, r.op, o, a)
		}
	}
	return errors.Join(append(problems, unmoved)...)
}

// awaitDrained polls the master until the agent is drained, and returns the agent. With detach, it polls only once.
// It prints what it waits for: a task, the agent, or a framework that does not acknowledge status updates.
func awaitDrained(ctx context.Context, op *operator, id string, plan *services.DrainPlan, detach bool) (*views.Agent, error) {
	previous, printed := "", "" // the blockers at the previous poll, and those last printed
	notice := remindAfter(slowEnd, op.progress)
	for wait := followInterval; ; wait = min(2*wait, maxPollInterval) {
		var a *views.Agent
		var tasks *views.List[views.Task]
		if err := op.outlast(ctx, func() (err error) {
			if tasks, err = activeTasks(ctx, op, "agent", id, 1); err == nil {
				a, err = agentByID(ctx, op, id)
			}
			return err
		}); err != nil {
			return nil, err
		}
		switch {
		case a == nil || a.State == views.AgentUnreachable:
			return nil, fmt.Errorf("agent %s: became unreachable; the drain continues when it returns", id)
		case a.State == views.AgentReconnecting:
			notice.remind("waiting for agent %s to reregister with the new leader", oneLine(a.Host))
		case a.Drain == "":
			return nil, fmt.Errorf("agent %s: was reactivated, which ended the drain", id)
		case detach || a.Drain == views.AgentDrained:
			return a, nil
		case len(tasks.Items) > 0 && isMoving(&tasks.Items[0], a, plan):
			notice.remind("waiting for task %s to move; it runs on %s until its replacement or the copy of its volumes is ready",
				oneLine(tasks.Items[0].ID), oneLine(a.Host))
		case len(tasks.Items) > 0:
			notice.remind("%s", taskWaitsFor(&tasks.Items[0], a))
		case drainBlockers(a) == "":
			notice.remind("no tasks left; waiting until the operations on agent %s have ended and are acknowledged", oneLine(a.Host))
		}
		// A connected framework acknowledges at once, so print the blockers only if they are the same
		// twice in a row.
		blockers := drainBlockers(a)
		if blockers != "" && blockers == previous && blockers != printed {
			op.progress("%s: %s", oneLine(a.Host), blockers)
			printed = blockers
		}
		previous = blockers
		if err := pause.For(ctx, wait); err != nil {
			return nil, err
		}
	}
}

// isMoving reports whether task t only waits to be moved off the draining agent a, as the plan intends.
func isMoving(t *views.Task, a *views.Agent, plan *services.DrainPlan) bool {
	moves := func(p services.DrainedTask) bool { return p.Task == t.ID && p.Outcome.Returns() }
	return t.State == views.TaskRunning && a.IsConnected() && len(a.Conditions) == 0 && slices.ContainsFunc(plan.Tasks, moves)
}

// drainBlockers returns a message that names the frameworks that still have to acknowledge terminal
// status updates before the agent counts as drained. It returns "" if there are none, or if the
// agent still has active tasks.
func drainBlockers(a *views.Agent) string {
	if a.Tasks > 0 || len(a.Unacknowledged) == 0 {
		return ""
	}
	// The built-in scheduler always runs, and delays an acknowledgement until the task's volumes have moved.
	others := slices.DeleteFunc(slices.Clone(a.Unacknowledged), func(f views.Ref) bool { return services.IsFramework(f.ID, f.Name) })
	if len(others) == 0 {
		return "no tasks left; waiting for the scheduler of services, which may still move volumes"
	}
	if f := others[0]; len(others) == 1 {
		return fmt.Sprintf("no tasks left; waiting for framework %s (%s) to acknowledge; start it, or end it with `mezzo frameworks teardown %s`",
			f.ID, oneLine(f.Name), f.ID)
	}
	var ids []string
	for _, f := range others {
		ids = append(ids, f.ID)
	}
	slices.Sort(ids)
	return fmt.Sprintf("no tasks left; waiting for frameworks %s to acknowledge; start them, or end them with `mezzo frameworks teardown`",
		strings.Join(ids, ", "))
}
