package cli

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/views"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/pause"
)

// agentsCommand returns `mezzo agents`, which lists the agents, and its subcommands deactivate,
// reactivate and rm.
func agentsCommand(d Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "agents",
		Short: "List agents and their resources; keep new tasks away from some",
		Long: `List agents with their state and resources. CPUS, MEM and DISK show what is taken,
and the total.

An agent is UNREACHABLE if it has not answered the master for some time (75 s by default).
Its tasks may still run, and reappear when the agent returns. After another master became
the leader, agents are RECONNECTING until they have reregistered.

A sick agent shows what is wrong, such as DISK_FULL or CONTAINERD_DOWN. It gets no new tasks
until the fault is over.`,
		Example: `  mezzo agents
  mezzo agents deactivate host1
  mezzo agents rm host3`,
		Args: noArgs,
	}
	cmd.AddCommand(
		activationCommand(d, "deactivate", "Keep new tasks away from agents; running tasks continue", func(id *v1.AgentID) *master.Call {
			return &master.Call{Type: master.Call_DEACTIVATE_AGENT.Enum(), DeactivateAgent: &master.Call_DeactivateAgent{AgentId: id}}
		}),
		activationCommand(d, "reactivate", "Let agents take new tasks again", func(id *v1.AgentID) *master.Call {
			return &master.Call{Type: master.Call_REACTIVATE_AGENT.Enum(), ReactivateAgent: &master.Call_ReactivateAgent{AgentId: id}}
		}),
		removeMachineCommand(d),
	)
	var rows listFlags
	rows.add(cmd, views.MaxLimit)
	return operatorCommand(d, cmd, func(ctx context.Context, op *operator, o *options, _ []string) error {
		list, err := readRows[views.Agent](ctx, op, rows, "agents", nil)
		if err != nil {
			return err
		}
		return printList(op, o, "agents", list, func(agents []views.Agent) error { return agentsTable(d, op, agents) })
	})
}

// agentsTable prints agents. It then explains on stderr why agents are not offered, and what their drains wait for.
func agentsTable(d Deps, op *operator, agents []views.Agent) error {
	w := newTable(d.Stdout, "HOST", "ADDRESS", "STATE", "CPUS", "MEM", "DISK", "AGE", "AGENT")
	for _, a := range agents {
		switch {
		case a.State == views.AgentUnreachable:
			w.row(a.Host, "", "UNREACHABLE for "+age(d.Now(), a.Since), "", "", "", "", a.ID)
		case !a.IsRegistered():
			w.row(a.Host, "", agentState(&a), "", "", "", "", a.ID)
		default:
			w.row(a.Host, a.Address, agentState(&a), cpus(a.Allocated.CPUs+a.Offered.CPUs)+"/"+cpus(a.Total.CPUs),
				size(a.Allocated.MemBytes+a.Offered.MemBytes)+"/"+size(a.Total.MemBytes),
				size(a.Allocated.DiskBytes+a.Offered.DiskBytes)+"/"+size(a.Total.DiskBytes), age(d.Now(), a.Since), a.ID)
		}
	}
	if err := w.flush(); err != nil {
		return err
	}
	for _, a := range agents {
		if a.State == views.AgentSuspect {
			op.progress("%s gets no new tasks: it does not answer, so the states of its tasks are unknown", oneLine(a.Host))
		}
		for _, c := range a.Conditions {
			op.progress("%s gets no new tasks: %s", oneLine(a.Host), oneLine(c.Message))
		}
		if why := drainBlockers(&a); why != "" {
			op.progress("%s: %s", oneLine(a.Host), why)
		}
	}
	return nil
}

// activationCommand returns the command `mezzo agents VERB`. For each agent that the user names, the
// command sends the call built by newCall. It then prints the agents' new states.
func activationCommand(d Deps, verb, short string, newCall func(*v1.AgentID) *master.Call) *cobra.Command {
	return operatorCommand(d, &cobra.Command{
		Use:               verb + " AGENT...",
		Short:             short,
		Long:              short + ".\n\nAGENT is an ID, the beginning of an ID, or a host name.",
		Example:           "  mezzo agents " + verb + " host1",
		Args:              argCount(missingAgent, 1, math.MaxInt),
		ValidArgsFunction: completeArguments(d, math.MaxInt, agentIDs),
	}, func(ctx context.Context, op *operator, o *options, args []string) error {
		targets, err := findAgents(ctx, op, args)
		if err != nil {
			return err
		}
		for _, id := range targets {
			if _, err := op.call(ctx, newCall(&v1.AgentID{Value: &id})); err != nil {
				return fmt.Errorf("%s agent %s: %w", verb, id, err)
			}
		}
		for _, id := range targets {
			a, err := findAgent(ctx, op, id)
			if err == nil {
				err = printAgentState(d, op, o, a)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// printAgentState prints the outcome of a command that has changed an agent.
func printAgentState(d Deps, op *operator, o *options, a *views.Agent) error {
	if o.json() {
		return op.printAny(a)
	}
	_, err := fmt.Fprintf(d.Stdout, "%s\t%s\t%s\n", a.ID, oneLine(a.Host), agentState(a))
	return err
}

// registeredStates selects the agents that are registered.
const registeredStates = "active,deactivated,draining,drained,sick,suspect,disconnected"

// findAgent returns the registered agent that ref identifies by ID, host name or ID prefix. If a new leader still expects
// that agent, it waits for it as a command does for an election.
//
// Errors: errUnknown, among others.
func findAgent(ctx context.Context, op *operator, ref string) (*views.Agent, error) {
	start := time.Now()
	retry := liveness.NewRetry(backoff.Policy{Min: backoff.Cluster.Min, Max: 500 * time.Millisecond})
	notice := remindAfter(electionTime, op.progress)
	for {
		found, err := matchRef[views.Agent](ctx, op, "agents", ref, registeredStates)
		switch {
		case err != nil:
			return nil, err
		case found.Total > 0 || len(found.States) == 0:
			return onlyAgent(ref, found)
		case found.States[string(views.AgentReconnecting)] == 0:
			return nil, &unknownError{fmt.Sprintf(
				"agent %q: is unreachable; `mezzo agents` shows since when, and `mezzo agents rm` removes a machine that is lost for good", ref)}
		case time.Since(start) > op.leaderTimeout:
			return nil, fmt.Errorf("agent %q has not reregistered with the new leader; check that it runs", ref)
		}
		notice.remind("waiting for agent %s to reregister with the new leader", ref)
		if err := pause.For(ctx, retry.Next()); err != nil {
			return nil, err
		}
	}
}

func onlyAgent(ref string, found *views.List[views.Agent]) (*views.Agent, error) {
	return onlyMatch("agent", ref, "`mezzo agents`", found, func(a views.Agent) string { return a.ID })
}

// findAgents returns the IDs of the agents that refs identify, each once. A command calls it before it acts, so that nothing
// changes if one of them is wrong.
func findAgents(ctx context.Context, op *operator, refs []string) ([]string, error) {
	found, problems := make([]*views.Agent, len(refs)), make([]error, len(refs))
	inParallel(len(refs), func(i int) { found[i], problems[i] = findAgent(ctx, op, refs[i]) })
	if err := cmp.Or(problems...); err != nil {
		return nil, err
	}
	var ids []string
	for _, a := range found {
		if !slices.Contains(ids, a.ID) {
			ids = append(ids, a.ID)
		}
	}
	return ids, nil
}

// agentByID returns an agent in any state, or nil if the master does not know it.
func agentByID(ctx context.Context, op *operator, id string) (*views.Agent, error) {
	found, err := matchRef[views.Agent](ctx, op, "agents", id, "" /* states */)
	if err != nil || len(found.Items) == 0 || found.Items[0].ID != id {
		return nil, err
	}
	return &found.Items[0], nil
}

// agent returns a registered agent. If the agent is expected back, the error is transient (see isTransient).
func (o *operator) agent(ctx context.Context, id string) (*views.Agent, error) {
	switch a, err := agentByID(ctx, o, id); {
	case err != nil:
		return nil, err
	case a == nil:
		return nil, fmt.Errorf("agent %s is not registered", id)
	case !a.IsRegistered():
		return nil, fmt.Errorf("agent %s: %w", a.Host, liveness.ErrSilent)
	default:
		return a, nil
	}
}

// agentState returns the STATE column: what an operator decided, and what is wrong with the agent.
func agentState(a *views.Agent) string {
	var states []string
	if a.Drain != "" {
		states = append(states, stateWord(a.Drain))
	} else if a.Deactivated {
		states = append(states, stateWord(views.AgentDeactivated))
	}
	for _, c := range a.Conditions {
		states = append(states, c.Type)
	}
	if len(states) == 0 || !a.IsConnected() {
		states = append(states, stateWord(a.State))
	}
	return strings.Join(states, ",")
}
