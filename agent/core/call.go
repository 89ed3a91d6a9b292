package core

import (
	"mezzo/agent/nested"
	"mezzo/api/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
)

// CallID identifies a call of the operator API that waits for an Answer.
type CallID = nested.CallID

// Calls about nested and standalone containers. Each gets one Answer, unless its caller hung
// up before.
type (
	// LaunchContainer launches a container; the Answer comes once it runs.
	LaunchContainer struct {
		Call CallID
		What *agent.Call_LaunchContainer
	}

	// WaitContainer asks how a container ended; the Answer comes once it has.
	WaitContainer struct {
		Call CallID
		ID   *v1.ContainerID
	}

	// KillContainer sends a signal to a container's first process, once that runs.
	KillContainer struct {
		Call   CallID
		ID     *v1.ContainerID
		Signal int
	}

	// RemoveContainer forgets a container that has ended, and removes its sandbox.
	RemoveContainer struct {
		Call CallID
		ID   *v1.ContainerID
	}

	// HungUp reports that a caller no longer waits. What the call asked for goes on.
	HungUp struct{ Call CallID }

	// SandboxRemoved answers RemoveSandbox.
	SandboxRemoved struct {
		Container ids.ContainerID
		Err       error
	}
)

func (LaunchContainer) isEvent() {}
func (WaitContainer) isEvent()   {}
func (KillContainer) isEvent()   {}
func (RemoveContainer) isEvent() {}
func (HungUp) isEvent()          {}
func (SandboxRemoved) isEvent()  {}

// These are the effects of calls. Package nested describes their fields.
type (
	// Answer answers a call.
	Answer nested.Answer

	// Signal sends a signal to the first process of a container, and answers the call with
	// the outcome.
	Signal nested.Signal

	// RemoveSandbox removes the sandbox of a nested or standalone container; SandboxRemoved
	// answers.
	RemoveSandbox nested.RemoveSandbox
)

func (Answer) isEffect()        {}
func (Signal) isEffect()        {}
func (RemoveSandbox) isEffect() {}
