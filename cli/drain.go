package cli

import (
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

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/views"
	"mezzo/internal/pause"
)

// drainCommand returns `mezzo drain`, which sends DRAIN_AGENT for each agent and then polls the
// master until the agents are drained.
func drainCommand(d Deps) *cobra.Command {
	var grace time.Duration
	var detach bool
	cmd := &cobra.Command{
		Use:   "drain AGENT...",
		Short: "Empty agents: stop offering them, end their tasks, and wait until all have ended",
		Long: `Empty agents before maintenance: stop offering them, end their tasks, and wait until
all tasks have ended. Each task has its own grace period, or 3s if it has none.

The drain continues if you interrupt this command, and while an agent is unreachable.
` + "`mezzo agents`" + ` shows the agent as DRAINING, then as DRAINED. To offer a drained agent
again, use ` + "`mezzo agents reactivate`" + `. To retire its machine, switch it off, and run
` + "`mezzo agents rm`" + `.

AGENT is an ID, the beginning of an ID, or a host name.`,
		Example: `  mezzo drain host1 --grace=30s
  mezzo drain host1 host2 --detach`,
		Args:              argCount(missingAgent, 1, math.MaxInt),
		ValidArgsFunction: completeArguments(d, math.MaxInt, agentIDs),
	}
	cmd.Flags().DurationVar(&grace, "grace", 0, "longest time between SIGTERM and SIGKILL, even if a task has a longer grace period")
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "return at once instead of waiting until the agents are empty")
	_ = cmd.RegisterFlagCompletionFunc("grace", cobra.NoFileCompletions)
	return operatorCommand(d, cmd, func(ctx context.Context, op *operator, o *options, args []string) error {
		if grace < 0 {
			return fmt.Errorf("--grace %v: can't be negative", grace)
		}
		targets, err := findAgents(ctx, op, args)
		if err != nil {
			return err
		}
		// Drain all at the same time, because each may take as long as its tasks' grace period.
		results := make([]*views.Agent, len(targets))
		problems := make([]error, len(targets))
		var wg sync.WaitGroup
		for i, id := range targets {
			call := &master.Call_DrainAgent{AgentId: &v1.AgentID{Value: &id}}
			if cmd.Flags().Changed("grace") {
				call.MaxGracePeriod = durationpb.New(grace)
			}
			wg.Go(func() {
				if _, err := op.call(ctx, &master.Call{Type: master.Call_DRAIN_AGENT.Enum(), DrainAgent: call}); err != nil {
					problems[i] = fmt.Errorf("drain agent %s: %w", id, err)
					return
				}
				results[i], problems[i] = awaitDrained(ctx, op, id, detach)
			})
		}
		wg.Wait()
		for i, a := range results {
			if problems[i] == nil {
				problems[i] = printAgentState(d, op, o, a)
			}
		}
		return errors.Join(problems...)
	})
}

// awaitDrained polls the master until the agent is drained, and returns the agent. With detach, it polls only once.
// It prints what it waits for: a task, the agent, or a framework that does not acknowledge status updates.
func awaitDrained(ctx context.Context, op *operator, id string, detach bool) (*views.Agent, error) {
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

// drainBlockers returns a message that names the frameworks that still have to acknowledge terminal
// status updates before the agent counts as drained. It returns "" if there are none, or if the
// agent still has active tasks.
func drainBlockers(a *views.Agent) string {
	if a.Tasks > 0 || len(a.Unacknowledged) == 0 {
		return ""
	}
	if f := a.Unacknowledged[0]; len(a.Unacknowledged) == 1 {
		return fmt.Sprintf("no tasks left; waiting for framework %s (%s) to acknowledge; start it, or end it with `mezzo frameworks teardown %s`",
			f.ID, oneLine(f.Name), f.ID)
	}
	var ids []string
	for _, f := range a.Unacknowledged {
		ids = append(ids, f.ID)
	}
	slices.Sort(ids)
	return fmt.Sprintf("no tasks left; waiting for frameworks %s to acknowledge; start them, or end them with `mezzo frameworks teardown`",
		strings.Join(ids, ", "))
}
