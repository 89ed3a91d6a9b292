package core

import (
	v1 "mezzo/api/mesos/v1"
	"mezzo/master/framework"
	"mezzo/master/workload"
)

// These effects report changes to the cluster. The shell turns them into events for watchers, the
// subscribers to the operator API's event stream. The core emits them only while somebody is
// watching, which the shell announces with a Watch event.
type (
	// TaskAdded reports a task that is new, or came back with its agent.
	TaskAdded struct {
		Task      *workload.Task
		Framework *v1.FrameworkInfo // the task's framework; decides which watchers may see the task
	}

	// TaskUpdated reports a new state of a task, or another change in its status, such as its
	// health.
	TaskUpdated struct {
		Task      *workload.Task
		Framework *v1.FrameworkInfo // as in TaskAdded
	}

	// AgentAdded reports an agent that registered, or returned after it was removed. Its
	// tasks follow as TaskAdded effects.
	AgentAdded struct{ Agent Agent }

	// AgentRemoved reports an agent that is unreachable or gone.
	AgentRemoved struct{ Agent Agent }

	// FrameworkAdded reports a framework that subscribed for the first time, or that the master
	// first learned of from an agent.
	FrameworkAdded struct{ Framework FrameworkView }

	// FrameworkUpdated reports that a framework subscribed again, changed its description or
	// disconnected.
	FrameworkUpdated struct{ Framework FrameworkView }

	// FrameworkRemoved reports that a framework was removed, with its tasks.
	FrameworkRemoved struct{ Info *v1.FrameworkInfo }
)

// AgentsJudged reports that agents have become suspect or lost, or have come back. It comes at most once a second,
// also if nobody is watching.
type AgentsJudged struct{}

func (AgentsJudged) isEffect()     {}
func (TaskAdded) isEffect()        {}
func (TaskUpdated) isEffect()      {}
func (AgentAdded) isEffect()       {}
func (AgentRemoved) isEffect()     {}
func (FrameworkAdded) isEffect()   {}
func (FrameworkUpdated) isEffect() {}
func (FrameworkRemoved) isEffect() {}

// notifyFramework emits FrameworkAdded if added is true, and FrameworkUpdated otherwise. Building
// the view takes time proportional to the number of tasks, so it is skipped if nobody is watching.
func (c *Core) notifyFramework(f *framework.Member, added bool) {
	switch {
	case !c.watching: // emit nothing
	case added:
		c.emit(FrameworkAdded{c.viewOf(f)})
	default:
		c.emit(FrameworkUpdated{c.viewOf(f)})
	}
}
