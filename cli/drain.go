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
	"mezzo/internal/pause"
)

// drainCommand returns `mezzo drain`, which sends DRAIN_AGENT for each agent and then polls the
// master until the agents are drained.
func drainCommand(d Deps) *cobra.Command {
	var grace time.Duration
	var markGone, detach bool
	cmd := &cobra.Command{
		Use:   "drain AGENT...",
		Short: "Empty agents: stop offering them, end their tasks, and wait until all have ended",
		Long: `Empty agents before maintenance: stop offering them, end their tasks, and wait until
all tasks have ended. Each task has its own grace period, or 3s if it has none.

The drain continues if you interrupt this command, and while an agent is unreachable.
` + "`mezzo agents`" + ` shows the agent as DRAINING, then as DRAINED. To offer a drained agent
again, use ` + "`mezzo agents reactivate`" + `.

AGENT is an ID, the beginning of an ID, or a host name.`,
		Example: `  mezzo drain host1 --grace=30s
  mezzo drain host1 --mark-gone`,
		Args:              argCount(missingAgent, 1, math.MaxInt),
		ValidArgsFunction: completeArguments(d, math.MaxInt, agentIDs),
	}
	cmd.Flags().DurationVar(&grace, "grace", 0, "longest time between SIGTERM and SIGKILL, even if a task has a longer grace period")
	cmd.Flags().BoolVar(&markGone, "mark-gone", false, "when the agents are empty, shut them down and never let them register again")
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "return at once instead of waiting until the agents are empty")
	_ = cmd.RegisterFlagCompletionFunc("grace", cobra.NoFileCompletions)
	return operatorCommand(d, cmd, func(ctx context.Context, op *operator, o *options, args []string) error {
		if grace < 0 {
			return fmt.Errorf("--grace %v: can't be negative", grace)
		}
		agents, err := loadAgents(ctx, op, args...)
		if err != nil {
			return err
		}
		var targets []*v1.AgentID
		for _, ref := range args {
			a, err := resolveRef("agent", ref, "`mezzo agents`", agents, agentNames)
			if err != nil {
				return err
			}
			id := a.GetAgentInfo().GetId()
			if !slices.ContainsFunc(targets, func(other *v1.AgentID) bool { return other.GetValue() == id.GetValue() }) {
				targets = append(targets, id)
			}
		}
		// Drain all at the same time, because each may take as long as its tasks' grace period.
		results := make([]*master.Response_GetAgents_Agent, len(targets))
		problems := make([]error, len(targets))
		var wg sync.WaitGroup
		for i, id := range targets {
			call := &master.Call_DrainAgent{AgentId: id, MarkGone: &markGone}
			if cmd.Flags().Changed("grace") {
				call.MaxGracePeriod = durationpb.New(grace)
			}
			wg.Go(func() {
				if _, err := op.call(ctx, &master.Call{Type: master.Call_DRAIN_AGENT.Enum(), DrainAgent: call}); err != nil {
					problems[i] = fmt.Errorf("drain agent %s: %w", id.GetValue(), err)
					return
				}
				results[i], problems[i] = awaitDrained(ctx, d, op, id, markGone, detach)
			})
		}
		wg.Wait()
		for i, a := range results {
			// A nil agent without an error means that --mark-gone has removed the agent.
			state := "GONE"
			if a != nil {
				state = agentState(a)
			}
			switch {
			case problems[i] != nil: // nothing to print; the error is returned below
			case o.json() && a != nil:
				problems[i] = op.print(a)
			case o.json():
				problems[i] = op.print(targets[i])
			default:
				_, problems[i] = fmt.Fprintf(d.Stdout, "%s\t%s\n", targets[i].GetValue(), state)
			}
		}
		return errors.Join(problems...)
	})
}

// awaitDrained polls the master until the agent is drained, and returns the agent. With markGone, it
// waits until the agent has been removed and returns nil. With detach, it polls only once. It prints
// what it waits for: a task, the agent, or a framework that does not acknowledge status updates.
func awaitDrained(
	ctx context.Context, d Deps, op *operator, id *v1.AgentID, markGone, detach bool,
) (*master.Response_GetAgents_Agent, error) {
	previous, printed := "", "" // the blockers at the previous poll, and those last printed
	notice := remindAfter(slowEnd, op.progress)
	for wait := followInterval; ; wait = min(2*wait, maxPollInterval) {
		state, err := reloadTasks(ctx, op)
		if err != nil {
			return nil, err
		}
		a := state.agents[id.GetValue()]
		task := slices.IndexFunc(state.active, func(x *v1.Task) bool { return x.GetAgentId().GetValue() == id.GetValue() })
		_, absent := state.formerHosts[id.GetValue()]
		switch {
		case state.recovered[id.GetValue()]:
			notice.remind("waiting for agent %s to reregister with the new leader", state.hostname(id))
		// Any other nil agent is either gone or unreachable.
		case a == nil && markGone && task < 0 && !absent:
			return nil, nil
		case a == nil:
			return nil, fmt.Errorf("agent %s: became unreachable; the drain continues when it returns", id.GetValue())
		case a.GetDrainInfo() == nil:
			return nil, fmt.Errorf("agent %s: was reactivated, which ended the drain", id.GetValue())
		case detach || a.GetDrainInfo().GetState() == v1.DrainState_DRAINED && !markGone:
			return a, nil
		case task >= 0:
			notice.remind("%s", state.waitsFor(state.active[task]))
		case state.drainBlockers(id) == "":
			notice.remind("no tasks left; waiting until the operations on agent %s have ended and are acknowledged", state.hostname(id))
		}
		// A connected framework acknowledges at once, so print the blockers only if they are the same
		// twice in a row.
		blockers := state.drainBlockers(id)
		if blockers != "" && blockers == previous && blockers != printed {
			fmt.Fprintf(d.Stderr, "mezzo: %s: %s\n", a.GetAgentInfo().GetHostname(), blockers)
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
func (t *snapshot) drainBlockers(id *v1.AgentID) string {
	onAgent := func(x *v1.Task) bool { return x.GetAgentId().GetValue() == id.GetValue() }
	if slices.ContainsFunc(t.active, onAgent) {
		return ""
	}
	var frameworkIDs []string
	for _, x := range t.unacked {
		if f := x.GetFrameworkId().GetValue(); onAgent(x) && !slices.Contains(frameworkIDs, f) {
			frameworkIDs = append(frameworkIDs, f)
		}
	}
	switch len(frameworkIDs) {
	case 0:
		return ""
	case 1:
		return fmt.Sprintf("no tasks left; waiting for framework %s (%s) to acknowledge; start it, or end it with `mezzo frameworks teardown %s`",
			frameworkIDs[0], oneLine(t.frameworks[frameworkIDs[0]].GetFrameworkInfo().GetName()), frameworkIDs[0])
	}
	slices.Sort(frameworkIDs)
	return fmt.Sprintf("no tasks left; waiting for frameworks %s to acknowledge; start them, or end them with `mezzo frameworks teardown`",
		strings.Join(frameworkIDs, ", "))
}
