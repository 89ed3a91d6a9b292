package nested

import (
	"google.golang.org/protobuf/proto"

	"mezzo/agent/core/task"
	"mezzo/agent/workdir"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/isolator"
)

// CallID identifies a call of the operator API that waits for an Answer. The agent's shell numbers
// them from 1; no two calls of one process have the same number.
type CallID uint64

// state is the stage of a container's life cycle.
type state int

const (
	launching state = iota
	running
	ended // its exit status is kept until a call removes the container
)

// Container is a nested or standalone container that a caller launched through the operator API. It
// belongs to a Tree, which drives its life cycle.
type Container struct {
	ID   *v1.ContainerID // the ID with its parents, as callers name it
	Name ids.ContainerID // a flat name derived from ID, unique on the agent
	Place

	Resources []*v1.Resource              // its own resources; without any, it shares those of its parent
	Ceilings  map[string]*v1.Value_Scalar // the limits that the caller asked for, by resource name
	Limits    isolator.Limits             // computed from Resources and Ceilings
	PID       uint32                      // ID of the first process; 0 if it never ran
	User      string                      // the user that it runs as; empty if it never ran
	// HostFeatures is the access to the host that it was launched with. It is not saved, and is nil after a restart.
	HostFeatures []string
	// UnixUser is the Unix user in its grant. It is not saved either.
	UnixUser string
	// Bytes is the memory of the call that launched it, or of its record after a restart. Its principal pays for that.
	Bytes int64

	state state // the current stage of its life cycle
	end   End   // set once state is ended
	// exists is true while containerd may have the container: from the start of the launch until the
	// launch has failed or the container is destroyed.
	exists bool
	// ending is true once the container is being torn down because its parent ended or the agent is
	// shutting down. The Tree then forgets it as soon as it has been destroyed.
	ending bool
	// removingSandbox is true while the sandbox is being removed.
	removingSandbox bool

	// These calls wait for an Answer.
	launchCall             CallID   // waits until the container runs; 0 if there is no such call
	waitCalls, removeCalls []CallID // wait until it has ended or is removed, respectively
	signals                []Signal // wait until it runs, to send it a signal

	unsaved   bool // its record on disk is out of date, and it is queued in Tree.unsaved
	forgotten bool // no longer in the Tree; its record is to be removed
}

// Place says where a nested container is: in which parent, and under which framework and executor.
// It is the zero value for a standalone container.
type Place struct {
	Parent    ids.ContainerID // the direct parent
	InGroup   bool            // Parent is a task group, which has an ID but no real container
	Outermost ids.ContainerID // the enclosing task, executor, task group or standalone container
	Framework ids.FrameworkID // framework of Outermost
	Executor  ids.ExecutorID  // executor of Outermost
}

// childPlace returns the place of the containers that are nested in n.
func (n *Container) childPlace() Place {
	return Place{Parent: n.Name, Outermost: n.OutermostOrSelf(), Framework: n.Framework, Executor: n.Executor}
}

// OutermostOrSelf returns the name of n's outermost ancestor, or n's own name if it has no parent.
func (n *Container) OutermostOrSelf() ids.ContainerID {
	if n.Parent == "" {
		return n.Name
	}
	return n.Outermost
}

// HasEnded reports whether the first process has ended.
func (n *Container) HasEnded() bool { return n.state == ended }

// Dir returns the path of the sandbox, relative to the work_dir.
func (n *Container) Dir() string {
	if n.ID.GetParent() == nil {
		return workdir.Standalone(ids.ContainerID(n.ID.GetValue()))
	}
	return workdir.Nested(n.Name)
}

// describeParent describes what encloses the container, for use in messages: its parent, or the
// agent if it is standalone.
func (n *Container) describeParent() string {
	if n.ID.GetParent() == nil {
		return "the agent"
	}
	return "its parent container"
}

// End is how a container ended.
type End struct {
	Status  *int32 // exit status as wait(2) reports it; nil if it is not known
	Reason  *v1.TaskStatus_Reason
	Message string
}

// endOf describes the exit of a container to callers. There is no exit status if it was lost.
func endOf(exit task.Exited) End {
	end := End{Message: exit.Describe()}
	if !exit.Unknown {
		end.Status = proto.Int32(task.WaitStatus(exit.Code))
	}
	if exit.Limitation != nil {
		end.Reason = exit.Verdict(false /* borrower */).Reason
	}
	return end
}

// Effect is something that the core must do, in the given order.
type Effect interface{ isEffect() }

type (
	// Answer is the reply to a call of the operator API.
	Answer struct {
		Call    CallID
		Err     error
		Existed bool // for a launch call, the container existed already
		End     *End // for a call that waits for a container, how that container ended
	}

	// Signal sends a signal to the first process of a container, and answers the call with
	// the outcome.
	Signal struct {
		Container ids.ContainerID
		Signal    int
		Call      CallID
	}

	// RemoveSandbox asks to remove the sandbox of a container. Dir is its path relative to the work_dir. The
	// result must be passed to Tree.SandboxRemoved.
	RemoveSandbox struct {
		Container ids.ContainerID
		Dir       string
	}

	// Act asks to abort the launch of a container, or to destroy it. This may also be the container
	// of a task or an executor, which Tree.Destroy destroys after those nested in it.
	Act struct {
		Container ids.ContainerID
		Do        task.Action
	}

	// Adopt asks the agent to watch for the exit of a container that an earlier agent process
	// launched.
	Adopt struct{ Container *Container }

	// Emptied reports that the last nested container of a task, an executor or a task group is gone.
	Emptied struct{ Container ids.ContainerID }
)

func (Answer) isEffect()        {}
func (Signal) isEffect()        {}
func (RemoveSandbox) isEffect() {}
func (Act) isEffect()           {}
func (Adopt) isEffect()         {}
func (Emptied) isEffect()       {}
