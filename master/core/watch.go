package core

import (
	v1 "mezzo/api/mesos/v1"
	"mezzo/master/framework"
	"mezzo/master/workload"
)

// Changes, which are effects only while the shell watches.
type (
	// TaskAdded reports a task that is new, or came back with its agent.
	TaskAdded struct {
		Task      *workload.Task
		Framework *v1.FrameworkInfo // the task's framework; decides which watchers may see the task
	}

	// TaskUpdated reports a new state of a task, or news in its last status, such as its
	// health.
	TaskUpdated struct {
		Task      *workload.Task
		Framework *v1.FrameworkInfo // as in TaskAdded
	}

	// AgentAdded reports an agent that registered, or returned after it was removed. Its
	// tasks follow.
	AgentAdded struct{ Agent Agent }

	// AgentRemoved reports an agent that is unreachable or gone.
	AgentRemoved struct{ Agent Agent }

	// FrameworkAdded reports a framework that subscribed for the first time, or that an
	// agent reported.
	FrameworkAdded struct{ Framework FrameworkView }

	// FrameworkUpdated reports that a framework subscribed again, changed its description or
	// disconnected.
	FrameworkUpdated struct{ Framework FrameworkView }

	// FrameworkRemoved reports that a framework was removed, with its tasks.
	FrameworkRemoved struct{ Info *v1.FrameworkInfo }
)

func (TaskAdded) isEffect()        {}
func (TaskUpdated) isEffect()      {}
func (AgentAdded) isEffect()       {}
func (AgentRemoved) isEffect()     {}
func (FrameworkAdded) isEffect()   {}
func (FrameworkUpdated) isEffect() {}
func (FrameworkRemoved) isEffect() {}

// notifyFramework reports a new or changed framework. Its view takes time for each of its
// tasks, so it is made only if the shell watches.
func (c *Core) notifyFramework(f *framework.Member, added bool) {
	switch {
	case !c.watching:
	case added:
		c.emit(FrameworkAdded{c.viewOf(f)})
	default:
		c.emit(FrameworkUpdated{c.viewOf(f)})
	}
}
