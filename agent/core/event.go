package core

import (
	"mezzo/agent/launch"
	"mezzo/agent/probe"
	"mezzo/agent/task"
	"mezzo/agent/workdir"
	"mezzo/api/ids"
	"mezzo/api/link"
	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/executor"
	"mezzo/internal/trace"
	"mezzo/isolator"
)

// Event is something that happened. The messages in it belong to the core from
// then on.
type Event interface{ isEvent() }

type (
	// Attached reports that a master welcomed the agent on a new stream, which ends the one before.
	Attached struct{ Welcome *link.Welcome }

	// Detached reports that the stream to the master ended.
	Detached struct{}

	// ExecutorSubscribed reports that an executor opened a stream. Tasks and Updates are those for which the
	// executor has seen no acknowledgement.
	ExecutorSubscribed struct {
		Container ids.ContainerID
		Tasks     []*v1.TaskInfo
		Updates   []*v1.TaskStatus
	}

	// ExecutorDetached reports that the stream of an executor ended.
	ExecutorDetached struct{ Container ids.ContainerID }

	// ExecutorUpdate is a status update from an executor. CheckUpdate has accepted it.
	ExecutorUpdate struct {
		Container ids.ContainerID
		Status    *v1.TaskStatus
	}

	// ExecutorMessage is from an executor to its scheduler.
	ExecutorMessage struct {
		Container ids.ContainerID
		Data      []byte
	}

	// Message is what the master sends after its Welcome.
	Message struct{ Message *link.FromMaster }

	// Launched reports that a container runs.
	Launched struct {
		Container ids.ContainerID
		PID       uint32
	}

	// Progressed reports how far a launch has come, in words.
	Progressed struct {
		Container ids.ContainerID
		What      string
	}

	// LaunchFailed reports that a container does not run and never will. ExitCode is the exit code a shell
	// would report (126 or 127); nil if the command was not the cause.
	LaunchFailed struct {
		Container ids.ContainerID
		Err       error
		ExitCode  *int
	}

	// Exited reports how the first process of a container ended.
	Exited struct {
		Container ids.ContainerID
		Exit      task.Exited
	}

	// Destroyed reports that a container was removed. If Err is set, the removal failed.
	Destroyed struct {
		Container ids.ContainerID
		Err       error
	}

	// Probed answers Probe.
	Probed struct {
		Container ids.ContainerID
		Kind      probe.Kind
		Number    uint64
		Outcome   probe.Outcome
	}

	// Evict reports that a container must end at once, because it uses more than it may or because others need
	// its resources. End is what its task becomes.
	Evict struct {
		Container ids.ContainerID
		End       task.End
	}

	// Tick reports that the time of NextWake has come.
	Tick struct{}

	// Stop asks for the end of every task; Exit follows once they are gone.
	Stop struct{ Why string }
)

func (Attached) isEvent() {}
func (Detached) isEvent() {}
func (Message) isEvent()  {}

func (ExecutorSubscribed) isEvent() {}
func (ExecutorDetached) isEvent()   {}
func (ExecutorUpdate) isEvent()     {}
func (ExecutorMessage) isEvent()    {}
func (Launched) isEvent()           {}
func (Progressed) isEvent()         {}
func (LaunchFailed) isEvent()       {}
func (Exited) isEvent()             {}
func (Destroyed) isEvent()          {}
func (Probed) isEvent()             {}
func (Evict) isEvent()              {}
func (Tick) isEvent()               {}
func (Stop) isEvent()               {}

// Owner identifies the owner of a container, and has the container's limits.
type Owner struct {
	Framework ids.FrameworkID
	Task      ids.TaskID      // empty for an executor's container
	Executor  ids.ExecutorID  // empty for a task's container
	Group     ids.ContainerID // container of the task's group; empty if it is in none
	Nested    bool            // a call launched it, nested or standalone; the fields above are empty
	Limits    isolator.Limits
}

// Effect is something that the shell must do, in the given order.
type Effect interface{ isEffect() }

type (
	// Send sends a message to the master.
	Send struct{ Message *link.FromAgent }

	// Launch asks for a container; Launched or LaunchFailed answers.
	Launch struct {
		Container ids.ContainerID
		Owner     Owner
		Run       workdir.Run // the sandbox; for a container nested in a task group, the group's sandbox
		Dir       string      // sandbox of a nested or standalone container, below the work_dir; else empty
		Plan      launch.Plan
		DiskBytes int64 // disk space that the sandbox may use; 0: no limit
	}

	// Adopt asks to wait for the end of a container that an earlier process launched.
	Adopt struct {
		Container ids.ContainerID
		Owner     Owner
	}

	// Resize changes the limits of an executor's container.
	Resize struct {
		Container ids.ContainerID
		Limits    isolator.Limits
	}

	// ToExecutor sends an event to an executor, if it is subscribed.
	ToExecutor struct {
		Container ids.ContainerID
		Event     *wire.Event
	}

	// Act asks for an action on a container. LaunchFailed or Launched answers
	// task.AbortLaunch, Destroyed answers task.Destroy.
	Act struct {
		Container ids.ContainerID
		Do        task.Action
	}

	// Probe asks for an attempt of a task's check; Probed answers, within the
	// attempt's timeout.
	Probe struct {
		Container ids.ContainerID
		PID       uint32 // ID of the container's first process; 0 if it is not known
		Kind      probe.Kind
		Attempt   probe.Attempt
		Principal string // the principal of the task's framework
		Task      *v1.TaskInfo
	}

	// Ended reports that a task has ended and its container is gone. It comes once for each task, after the
	// task's last status.
	Ended struct {
		Framework *v1.FrameworkInfo
		Task      Task
	}

	// Exit asks the agent to end: no container is left. If the master has removed the agent,
	// it will not accept it again under its ID.
	Exit struct {
		Why     string
		Removed bool
	}

	// Trace is a line for the log.
	Trace struct{ trace.Line }
)

func (Send) isEffect()       {}
func (Launch) isEffect()     {}
func (Adopt) isEffect()      {}
func (Resize) isEffect()     {}
func (ToExecutor) isEffect() {}
func (Act) isEffect()        {}
func (Probe) isEffect()      {}
func (Ended) isEffect()      {}
func (Exit) isEffect()       {}
func (Trace) isEffect()      {}

// The parts of a Trace, by the names that this package uses.
type (
	Level = trace.Level
	Attr  = trace.Attr
)

// Levels of a Trace.
const (
	Debug = trace.Debug
	Info  = trace.Info
	Warn  = trace.Warn
)
