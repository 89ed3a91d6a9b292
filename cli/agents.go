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

	"mezzo/api/condition"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/pause"
)

// agentsCommand returns `mezzo agents`, which lists the agents, and its subcommands deactivate and
// reactivate.
func agentsCommand(d Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "agents",
		Short: "List agents and their resources; stop or resume offers from them",
		Long: `List agents with their state and resources. CPUS, MEM and DISK show what is allocated
or offered, and the total.

An agent is UNREACHABLE if it has not answered the master for some time (75 s by default).
Its tasks may still run, and reappear when the agent returns. After another master became
the leader, agents are RECONNECTING until they have reregistered.

A sick agent shows what is wrong, such as DISK_FULL or CONTAINERD_DOWN. It is not offered
until the fault is over.`,
		Example: `  mezzo agents
  mezzo agents deactivate host1`,
		Args: noArgs,
	}
	cmd.AddCommand(
		activationCommand(d, "deactivate", "Stop offering the resources of agents; running tasks continue", func(id *v1.AgentID) *master.Call {
			return &master.Call{Type: master.Call_DEACTIVATE_AGENT.Enum(), DeactivateAgent: &master.Call_DeactivateAgent{AgentId: id}}
		}),
		activationCommand(d, "reactivate", "Offer the resources of agents again", func(id *v1.AgentID) *master.Call {
			return &master.Call{Type: master.Call_REACTIVATE_AGENT.Enum(), ReactivateAgent: &master.Call_ReactivateAgent{AgentId: id}}
		}),
	)
	return operatorCommand(d, cmd, func(ctx context.Context, op *operator, o *options, _ []string) error {
		resp, err := op.get(ctx, master.Call_GET_AGENTS)
		if err != nil {
			return err
		}
		if o.json() {
			return op.print(resp.GetGetAgents())
		}
		agents := resp.GetGetAgents().GetAgents()
		w := agentsTable(d, resp.GetGetAgents())
		if err := w.flush(); err != nil {
			return err
		}
		for _, a := range agents {
			for _, c := range a.GetConditions() {
				fmt.Fprintf(d.Stderr, "mezzo: %s is not offered: %s\n", oneLine(a.GetAgentInfo().GetHostname()), oneLine(c.GetMessage()))
			}
		}
		return explainDrains(ctx, d, op, agents)
	})
}

// agentsTable lists all agents by host: registered ones, those that have not reregistered
// since the last failover, and unreachable ones.
func agentsTable(d Deps, all *master.Response_GetAgents) *table {
	type row struct {
		host, id string
		cells    []string
	}
	var rows []row
	// add appends a row. cells are the columns between HOST and AGENT: ADDRESS, STATE, CPUS, MEM,
	// DISK and AGE.
	add := func(host, id string, cells ...string) {
		rows = append(rows, row{host: host, id: id, cells: append(append([]string{host}, cells...), id)})
	}
	registered := make(map[string]bool) // the host:port of each registered agent
	for _, a := range all.GetAgents() {
		allocated := slices.Concat(a.GetAllocatedResources(), a.GetOfferedResources())
		ofTotal := func(name string, format func(float64) string) string {
			return format(sumScalar(allocated, name)) + "/" + format(sumScalar(a.GetTotalResources(), name))
		}
		registered[fmt.Sprint(a.GetAgentInfo().GetHostname(), ":", a.GetAgentInfo().GetPort())] = true
		add(a.GetAgentInfo().GetHostname(), agentID(a), agentAddress(a), agentState(a), ofTotal("cpus", cpus), ofTotal("mem", mib),
			ofTotal("disk", mib), age(d.Now(), timeFromInfo(a.GetRegisteredTime())))
	}
	for _, a := range all.GetRecoveredAgents() {
		add(a.GetHostname(), a.GetId().GetValue(), "", "RECONNECTING", "", "", "", "")
	}
	for _, a := range all.GetUnreachableAgents() {
		// List an unreachable agent unless a new agent is known to have taken over its host and port.
		if a.Hostname == nil || !registered[fmt.Sprint(a.GetHostname(), ":", a.GetPort())] {
			state := "UNREACHABLE for " + age(d.Now(), timeFromInfo(a.GetUnreachableTime()))
			add(a.GetHostname(), a.GetAgentId().GetValue(), "", state, "", "", "", "")
		}
	}
	slices.SortFunc(rows, func(a, b row) int { return cmp.Or(cmp.Compare(a.host, b.host), cmp.Compare(a.id, b.id)) })
	w := newTable(d.Stdout, "HOST", "ADDRESS", "STATE", "CPUS", "MEM", "DISK", "AGE", "AGENT")
	for _, r := range rows {
		w.row(r.cells...)
	}
	return w
}

// explainDrains prints to stderr, for each draining agent, which frameworks its drain waits for.
func explainDrains(ctx context.Context, d Deps, op *operator, agents []*master.Response_GetAgents_Agent) error {
	var tasks *snapshot // loaded only if an agent is draining
	for _, a := range agents {
		if a.GetDrainInfo().GetState() != v1.DrainState_DRAINING {
			continue
		}
		if tasks == nil {
			var err error
			if tasks, _, err = loadTasks(ctx, op); err != nil {
				return err
			}
		}
		if why := tasks.drainBlockers(a.GetAgentInfo().GetId()); why != "" {
			fmt.Fprintf(d.Stderr, "mezzo: %s: %s\n", a.GetAgentInfo().GetHostname(), why)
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
		agents, err := loadAgents(ctx, op, args...)
		if err != nil {
			return err
		}
		// Resolve all arguments first, so that nothing changes if one of them is wrong.
		var targets []*v1.AgentID
		for _, ref := range args {
			a, err := resolveRef("agent", ref, "`mezzo agents`", agents, agentNames)
			if err != nil {
				return err
			}
			targets = append(targets, a.GetAgentInfo().GetId())
		}
		for _, id := range targets {
			if _, err := op.call(ctx, newCall(id)); err != nil {
				return fmt.Errorf("%s agent %s: %w", verb, id.GetValue(), err)
			}
		}
		// Reload the agents to print their new states.
		if agents, err = loadAgents(ctx, op, args...); err != nil {
			return err
		}
		for _, id := range targets {
			a, err := resolveRef("agent", id.GetValue(), "`mezzo agents`", agents, agentNames)
			switch {
			case err != nil: // returned below
			case o.json():
				err = op.print(a)
			default:
				_, err = fmt.Fprintf(d.Stdout, "%s\t%s\n", id.GetValue(), agentState(a))
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// loadAgents returns the registered agents. If one of refs identifies an agent that a new leader still
// expects, it waits for that agent as it does for an election.
func loadAgents(ctx context.Context, op *operator, refs ...string) ([]*master.Response_GetAgents_Agent, error) {
	start := time.Now()
	retry := liveness.NewRetry(backoff.Policy{Min: backoff.Cluster.Min, Max: 500 * time.Millisecond})
	notice := remindAfter(electionTime, op.progress)
	infoNames := func(a *v1.AgentInfo) (id, name string) { return a.GetId().GetValue(), a.GetHostname() }
	for {
		resp, err := op.get(ctx, master.Call_GET_AGENTS)
		all := resp.GetGetAgents()
		i := slices.IndexFunc(refs, func(ref string) bool {
			return len(matchRef(ref, all.GetAgents(), agentNames)) == 0 && len(matchRef(ref, all.GetRecoveredAgents(), infoNames)) > 0
		})
		if i < 0 {
			return all.GetAgents(), err
		}
		if time.Since(start) > op.leaderTimeout {
			return nil, fmt.Errorf("agent %q has not reregistered with the new leader; check that it runs", refs[i])
		}
		notice.remind("waiting for agent %s to reregister with the new leader", refs[i])
		if err := pause.For(ctx, retry.Next()); err != nil {
			return nil, err
		}
	}
}

// agentNames returns the ID and the name by which users can refer to an agent (see matchRef).
func agentNames(a *master.Response_GetAgents_Agent) (id, name string) {
	return agentID(a), a.GetAgentInfo().GetHostname()
}

func agentID(a *master.Response_GetAgents_Agent) string { return a.GetAgentInfo().GetId().GetValue() }

// agentAddress returns the host:port of the agent's API, taken from its Mesos PID, such as
// "slave(1)@10.0.0.1:5051".
func agentAddress(a *master.Response_GetAgents_Agent) string {
	_, addr, _ := strings.Cut(a.GetPid(), "@")
	return addr
}

// agentState returns the STATE column: what an operator decided, and what is wrong with the agent.
func agentState(a *master.Response_GetAgents_Agent) string {
	var states []string
	switch {
	case a.GetDrainInfo().GetState() != v1.DrainState_UNKNOWN:
		states = append(states, a.GetDrainInfo().GetState().String())
	case a.GetDeactivated():
		states = append(states, "DEACTIVATED")
	case a.GetActive():
		return "ACTIVE"
	}
	if len(a.GetConditions()) > 0 {
		states = append(states, condition.Types(a.GetConditions()))
	}
	return cmp.Or(strings.Join(states, ","), "DISCONNECTED")
}
