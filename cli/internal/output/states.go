package output

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/mesos/v1"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/views"
	"mezzo/api/mezzo/volumes"
)

// AgentState returns the STATE column: what an operator decided, and what is wrong with the agent.
func AgentState(a *views.Agent) string {
	var states []string
	if a.Drain != "" {
		states = append(states, StateWord(a.Drain))
	} else if a.Deactivated {
		states = append(states, StateWord(views.AgentDeactivated))
	}
	for _, c := range a.Conditions {
		states = append(states, c.Type)
	}
	if len(states) == 0 || !a.IsConnected() {
		states = append(states, StateWord(a.State))
	}
	if !a.DiskReverted.IsZero() {
		states = append(states, "OLD_DISK")
	}
	return strings.Join(states, ",")
}

// RevertedDisk returns the warning about an agent whose disk is older than it was, or "".
func RevertedDisk(a *views.Agent) string {
	if a.DiskReverted.IsZero() {
		return ""
	}
	return fmt.Sprintf("%s (noticed at %s), so its volumes may lack their latest writes: %s",
		volumes.RevertedCause(OneLine(a.Host)), a.DiskReverted.Format(time.RFC3339), volumes.RevertedNextStep)
}

// FrameworkState returns the STATE column of a framework.
func FrameworkState(f *views.Framework) string {
	words := map[views.FrameworkState]string{
		views.FrameworkConnected: "ACTIVE", views.FrameworkReconnecting: "DISCONNECTED", views.FrameworkCompleted: "ENDED",
	}
	return cmp.Or(words[f.State], StateWord(f.State))
}

// TaskState returns, for example, "RUNNING (healthy)".
func TaskState(t *views.Task) string {
	if t.HealthUnknown {
		return StateWord(t.State) + " (health unknown)"
	}
	if t.Used != nil && t.Used.Frozen && !t.HasEnded() {
		return StateWord(t.State) + " (frozen)"
	}
	if t.HealthStarting {
		return StateWord(t.State) + " (starting)"
	}
	return StateWord(t.State) + HealthSuffix(&v1.TaskStatus{Healthy: t.Healthy})
}

// HealthSuffix returns the suffix for a task's state, such as " (healthy)". s may be nil.
func HealthSuffix(s *v1.TaskStatus) string {
	switch {
	case s == nil || s.Healthy == nil || IsTerminalState(s.GetState()):
		return ""
	case s.GetHealthy():
		return " (healthy)"
	}
	return " (unhealthy)"
}

// StateText returns a state with spaces instead of underscores.
func StateText[T ~string](state T) string { return strings.ReplaceAll(string(state), "_", " ") }

// DrainBlockers returns what the drain of an agent waits for, or "": tasks that may run until the deadline for jobs, or frameworks that
// still have to acknowledge terminal status updates.
func DrainBlockers(a *views.Agent) string {
	if a.Tasks > 0 && time.Now().Before(a.JobDeadline) {
		return fmt.Sprintf("%s left; jobs may finish until %s", Counted(a.Tasks, "task"), TimestampText(a.JobDeadline))
	}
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
			f.ID, OneLine(f.Name), f.ID)
	}
	var ids []string
	for _, f := range others {
		ids = append(ids, f.ID)
	}
	slices.Sort(ids)
	return fmt.Sprintf("no tasks left; waiting for frameworks %s to acknowledge; start them, or end them with `mezzo frameworks teardown`",
		strings.Join(ids, ", "))
}
