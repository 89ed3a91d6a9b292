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

func drainCommand(d Deps) *cobra.Command {
	var grace time.Duration
	var gone, detach bool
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
		Args:              arguments(anAgent, 1, math.MaxInt),
		ValidArgsFunction: completeArguments(d, math.MaxInt, agentIDs),
	}
	cmd.Flags().DurationVar(&grace, "grace", 0, "longest time between SIGTERM and SIGKILL, even if a task has a longer grace period")
	cmd.Flags().BoolVar(&gone, "mark-gone", false, "when the agents are empty, shut them down and never let them register again")
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "return at once instead of waiting until the agents are empty")
	_ = cmd.RegisterFlagCompletionFunc("grace", cobra.NoFileCompletions)
	return command(d, cmd, func(ctx context.Context, op *operator, o *options, args []string) error {
		if grace < 0 {
			return fmt.Errorf("--grace %v: can't be negative", grace)
		}
		agents, err := loadAgents(ctx, op)
		if err != nil {
			return err
		}
		var meant []*v1.AgentID
		for _, ref := range args {
			a, err := pick("agent", ref, "`mezzo agents`", agents, agentNames)
			if err != nil {
				return err
			}
			id := a.GetAgentInfo().GetId()
			if !slices.ContainsFunc(meant, func(other *v1.AgentID) bool { return other.GetValue() == id.GetValue() }) {
				meant = append(meant, id)
			}
		}
		// Drain all at the same time, because each may take as long as its tasks' grace period.
		ends := make([]*master.Response_GetAgents_Agent, len(meant))
		problems := make([]error, len(meant))
		var all sync.WaitGroup
		for i, id := range meant {
			call := &master.Call_DrainAgent{AgentId: id, MarkGone: &gone}
			if cmd.Flags().Changed("grace") {
				call.MaxGracePeriod = durationpb.New(grace)
			}
			all.Go(func() {
				if _, err := op.call(ctx, &master.Call{Type: master.Call_DRAIN_AGENT.Enum(), DrainAgent: call}); err != nil {
					problems[i] = fmt.Errorf("drain agent %s: %w", id.GetValue(), err)
					return
				}
				ends[i], problems[i] = awaitDrained(ctx, d, op, id, gone, detach)
			})
		}
		all.Wait()
		for i, a := range ends {
			state := "GONE"
			if a != nil {
				state = agentState(a)
			}
			switch {
			case problems[i] != nil:
			case o.json() && a != nil:
				problems[i] = op.print(a)
			case o.json():
				problems[i] = op.print(meant[i])
			default:
				_, problems[i] = fmt.Fprintf(d.Stdout, "%s\t%s\n", meant[i].GetValue(), state)
			}
		}
		return errors.Join(problems...)
	})
}

// awaitDrained waits until a drain has ended and returns the agent, nil if it is gone. With
// detach it returns at once. It prints a line when the drain waits for a framework that does
// not acknowledge.
func awaitDrained(ctx context.Context, d Deps, op *operator, id *v1.AgentID, gone, detach bool) (*master.Response_GetAgents_Agent, error) {
	seen, said := "", ""
	for wait := followInterval; ; wait = min(2*wait, awaitInterval) {
		t, _, err := loadTasks(ctx, op)
		if err != nil {
			return nil, err
		}
		a := t.agents[id.GetValue()]
		left := slices.ContainsFunc(t.active, func(x *v1.Task) bool { return x.GetAgentId().GetValue() == id.GetValue() })
		switch {
		case a == nil && gone && !left:
			return nil, nil
		case a == nil:
			return nil, fmt.Errorf("agent %s: became unreachable; the drain continues when it returns", id.GetValue())
		case a.GetDrainInfo() == nil:
			return nil, fmt.Errorf("agent %s: was reactivated, which ended the drain", id.GetValue())
		case detach || a.GetDrainInfo().GetState() == v1.DrainState_DRAINED && !gone:
			return a, nil
		}
		// A connected framework acknowledges at once, so print a reason only if it is found
		// twice in a row.
		why := t.drainWaits(id)
		if why != "" && why == seen && why != said {
			fmt.Fprintf(d.Stderr, "mezzo: %s: %s\n", a.GetAgentInfo().GetHostname(), why)
			said = why
		}
		seen = why
		if err := pause.For(ctx, wait); err != nil {
			return nil, err
		}
	}
}

// drainWaits returns which frameworks must acknowledge before the agent is drained, and what
// to do; "" while tasks run on the agent.
func (t *tasks) drainWaits(id *v1.AgentID) string {
	here := func(x *v1.Task) bool { return x.GetAgentId().GetValue() == id.GetValue() }
	if slices.ContainsFunc(t.active, here) {
		return ""
	}
	var owing []string
	for _, x := range t.owed {
		if f := x.GetFrameworkId().GetValue(); here(x) && !slices.Contains(owing, f) {
			owing = append(owing, f)
		}
	}
	switch len(owing) {
	case 0:
		return ""
	case 1:
		return fmt.Sprintf("no tasks left; waiting for framework %s (%s) to acknowledge; start it, or end it with `mezzo frameworks teardown %s`",
			owing[0], oneLine(t.frameworks[owing[0]].GetFrameworkInfo().GetName()), owing[0])
	}
	slices.Sort(owing)
	return fmt.Sprintf("no tasks left; waiting for frameworks %s to acknowledge; start them, or end them with `mezzo frameworks teardown`",
		strings.Join(owing, ", "))
}
