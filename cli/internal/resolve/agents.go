package resolve

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/views"
	"mezzo/cli/internal/cmdutil"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/pause"
)

// RegisteredStates selects the agents that are registered.
const RegisteredStates = "active,deactivated,draining,drained,sick,suspect,disconnected"

// FindAgent returns the registered agent that ref identifies by ID, host name or ID prefix. If a new leader still expects
// that agent, it waits for it as a command does for an election, unless its machine is lost.
//
// Errors: ErrUnknown, among others.
func FindAgent(ctx context.Context, op *cmdutil.Operator, ref string) (*views.Agent, error) {
	start := time.Now()
	retry := liveness.NewRetry(backoff.Policy{Min: backoff.Cluster.Min, Max: 500 * time.Millisecond})
	notice := cmdutil.RemindAfter(cmdutil.ElectionTime, op.Progress)
	for {
		found, err := MatchRef[views.Agent](ctx, op, "agents", ref, RegisteredStates)
		switch {
		case err != nil:
			return nil, err
		case found.Total > 0 || len(found.States) == 0:
			return OnlyAgent(ref, found)
		case found.States[string(views.AgentReconnecting)] == 0:
			return nil, &unknownError{fmt.Sprintf(
				"agent %q: is unreachable; `mezzo agents` shows since when, and "+removeAdvice, ref)}
		case time.Since(start) > op.LeaderTimeout:
			return nil, failure.Unavailable.Errorf("agent %q has not reregistered with the new leader; check that it runs", ref)
		}
		awaited, err := MatchRef[views.Agent](ctx, op, "agents", ref, string(views.AgentReconnecting))
		if err != nil {
			return nil, err
		}
		if len(awaited.Items) > 0 && !slices.ContainsFunc(awaited.Items, func(a views.Agent) bool { return !a.Lost }) {
			return nil, &unknownError{fmt.Sprintf(
				"agent %q: does not answer; `mezzo agents` shows when it is back, and "+removeAdvice, ref)}
		}
		notice.Remind("waiting for agent %s to reregister with the new leader", ref)
		if err := pause.For(ctx, retry.Next()); err != nil {
			return nil, err
		}
	}
}

// OnlyAgent returns the one agent that ref has matched, or an error.
func OnlyAgent(ref string, found *views.List[views.Agent]) (*views.Agent, error) {
	return onlyMatch("agent", ref, "`mezzo agents`", found, func(a views.Agent) string { return a.ID })
}

// FindAgents returns the IDs of the agents that refs identify, each once. A command calls it before it acts, so that nothing
// changes if one of them is wrong.
func FindAgents(ctx context.Context, op *cmdutil.Operator, refs []string) ([]string, error) {
	found, problems := make([]*views.Agent, len(refs)), make([]error, len(refs))
	cmdutil.InParallel(len(refs), func(i int) { found[i], problems[i] = FindAgent(ctx, op, refs[i]) })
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

// AgentByID returns an agent in any state, or nil if the master does not know it.
func AgentByID(ctx context.Context, op *cmdutil.Operator, id string) (*views.Agent, error) {
	found, err := MatchRef[views.Agent](ctx, op, "agents", id, "" /* states */)
	if err != nil || len(found.Items) == 0 || found.Items[0].ID != id {
		return nil, err
	}
	return &found.Items[0], nil
}

// WithPresentAgent returns t with the agent that has its sandbox now. That differs from its own only if t has ended, and its machine
// has come back with a new agent ID, as after a maintenance.
func WithPresentAgent(ctx context.Context, op *cmdutil.Operator, t *KnownTask) *KnownTask {
	if t.IsOnRegisteredAgent() || !t.HasEnded() {
		return t
	}
	host := t.Host
	if host == "" { // The master has forgotten the agent, but the task's record names the machine.
		recorded, err := WithRecord(ctx, op.Silenced(), t)
		if err != nil || recorded.Host == "" {
			return t
		}
		host = recorded.Host
	}
	found, err := MatchRef[views.Agent](ctx, op, "agents", host, "" /* states */)
	if err != nil {
		return t // The caller reports that the agent is away.
	}
	for _, a := range found.Items {
		if a.Host == host && a.IsRegistered() {
			return &KnownTask{t.TaskDetail, &a}
		}
	}
	return t
}

// RegisteredAgent returns a registered agent. If the agent is expected back, the error is transient (see isTransient).
func RegisteredAgent(ctx context.Context, op *cmdutil.Operator, id string) (*views.Agent, error) {
	switch a, err := AgentByID(ctx, op, id); {
	case err != nil:
		return nil, err
	case a == nil:
		return nil, failure.Unavailable.Errorf("agent %s is not registered", id)
	case !a.IsRegistered():
		return nil, fmt.Errorf("agent %s: %w", a.Host, liveness.ErrSilent)
	default:
		return a, nil
	}
}

const removeAdvice = "an admin can remove a machine that is permanently lost with `mezzo agents rm`"
