package core

import (
	"time"

	"mezzo/agent/core/task"
	"mezzo/agent/launch"
	"mezzo/agent/probe"
	"mezzo/agent/qos/revocable"
	"mezzo/agent/workdir"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/executor"
	"mezzo/api/mezzo/volumes"
	"mezzo/api/wire/grant"
	"mezzo/api/wire/link"
	"mezzo/images"
	"mezzo/internal/trace"
	"mezzo/isolator"
)

// Event is an input to Core.Step. The core takes ownership of the protobuf messages in an event.
type Event interface{ isEvent() }

type (
	// Attached reports that a master welcomed the agent on a new stream, which replaces any earlier one.
	Attached struct{ Welcome *link.Welcome }

	// Detached reports that the stream to the master ended.
	Detached struct{}

	// AddressChanged replaces Config.Address and Config.IP. The next Hello carries the new address.
	AddressChanged struct{ Address, IP string }

	// ExecutorSubscribed reports that an executor opened a stream. Tasks and Updates are those for which the
	// executor has seen no acknowledgement.
	ExecutorSubscribed struct {
		Container ids.ContainerID
		Tasks     []*v1.TaskInfo
		Updates   []*v1.TaskStatus
	}

	// ExecutorDetached reports that the stream of an executor ended.
	ExecutorDetached struct{ Container ids.ContainerID }

	// ExecutorUpdate is a status update from an executor. The shell must first validate it with
	// Core.CheckUpdate.
	ExecutorUpdate struct {
		Container ids.ContainerID
		Status    *v1.TaskStatus
	}

	// ExecutorMessage carries a message from an executor to its scheduler.
	ExecutorMessage struct {
		Container ids.ContainerID
		Data      []byte
	}

	// Message carries any message from the master other than the Welcome.
	Message struct{ Message *link.FromMaster }

	// Launched reports that a container runs.
	Launched struct {
		Container ids.ContainerID
		PID       uint32
		User      string            // the user that it runs as
		Networks  []*v1.NetworkInfo // its networks, with their addresses; nil on the host's network
		// Healthcheck is the HEALTHCHECK of its image; nil if there is none.
		Healthcheck *images.Healthcheck
		ImageDigest string          // empty without an image
		Volumes     []labels.Volume // as in VolumesChecked
		Stale       string          // the value of the label labels.Stale, or ""
		// ExclusiveCPUs lists the CPUs of its exclusive cores; empty if it has none.
		ExclusiveCPUs string
		Setup         time.Duration // as in labels.Times
	}

	// Progressed reports the progress of a launch as human-readable text.
	Progressed struct {
		Container ids.ContainerID
		What      string
	}

	// LaunchFailed reports that a container does not run and never will. As in sh, ExitCode is 126
	// if the command could not be executed and 127 if it was not found. It is nil if the launch
	// failed for another reason.
	LaunchFailed struct {
		Container ids.ContainerID
		Err       error
		ExitCode  *int
		// ImageDigest is set if the launch got as far as looking for the command in an image.
		ImageDigest string
		Late        bool // the task's lease has run out
	}

	// ProcessEnded reports that the first process of a container has an exit code. Exited follows once its files are on the disk.
	ProcessEnded struct{ Container ids.ContainerID }

	// Exited reports how the first process of a container ended.
	Exited struct {
		Container ids.ContainerID
		Exit      task.Exited
		Volumes   []labels.Volume // as in VolumesChecked, after the exit
		Used      *labels.Totals  // nil if it was not measured
		At        time.Time       // when the process ended, which may be before a restart of the agent; zero if that is unknown
		ShimDied  bool            // the container has ended with its shim; Exit.Unknown is then set too

		LacksFiles bool // as in containerizer.Termination
		// Checkpoint is the state of the job's checkpoint. It is the zero value if there is none, or if that is unknown.
		Checkpoint volumes.Checkpoint
	}

	// Destroyed reports that a container was removed. If Err is set, the removal failed.
	Destroyed struct {
		Container ids.ContainerID
		Err       error
	}

	// Probed reports the result of a Probe effect.
	Probed struct {
		Container ids.ContainerID
		Kind      probe.Kind
		Number    uint64 // identifies the attempt
		Outcome   probe.Outcome
		ShimLate  bool // the container's shim has not answered a ping in time, during the attempt or after its failure
	}

	// Evict requests that a container be killed, because it exceeds a limit or other tasks need its
	// resources. End is the terminal status to report for its task.
	Evict struct {
		Container ids.ContainerID
		End       task.End
		Graceful  bool // it gets its stop signal and Core.PreemptionGrace first
	}

	// Sampled reports the usage of the machine and of its outermost containers, from which the core estimates the idle capacity.
	Sampled struct{ Sample revocable.Sample }

	// Resized reports the result of a Resize effect. If Err is set, only the container's requests may have fallen. It is an
	// errs.Conflict if the container uses more memory than Limits allow.
	Resized struct {
		Container ids.ContainerID
		Limits    isolator.Limits // those of the effect
		Err       error
	}

	// Frozen reports that the shell has frozen or thawed a container. Why is the message for its task's status.
	Frozen struct {
		Container ids.ContainerID
		Frozen    bool
		Why       string
	}

	// Tick reports that the wake-up time, which Core.NextWake returns, has come.
	Tick struct{}

	// Stop shuts the agent down. The core kills all tasks, and emits Exit once they are gone.
	Stop struct{ Why string }

	// MachineShutdown is like Stop, but the tasks stop in order, and each gets its own grace period. Those that still run
	// after Limit get SIGKILL.
	MachineShutdown struct{ Limit time.Duration }
)

func (Attached) isEvent() {}
func (Detached) isEvent() {}
func (Message) isEvent()  {}

func (AddressChanged) isEvent()     {}
func (ExecutorSubscribed) isEvent() {}
func (ExecutorDetached) isEvent()   {}
func (ExecutorUpdate) isEvent()     {}
func (ExecutorMessage) isEvent()    {}
func (Launched) isEvent()           {}
func (Progressed) isEvent()         {}
func (LaunchFailed) isEvent()       {}
func (ProcessEnded) isEvent()       {}
func (Exited) isEvent()             {}
func (Destroyed) isEvent()          {}
func (Probed) isEvent()             {}
func (Evict) isEvent()              {}
func (Sampled) isEvent()            {}
func (Resized) isEvent()            {}
func (Frozen) isEvent()             {}
func (Tick) isEvent()               {}
func (Stop) isEvent()               {}
func (MachineShutdown) isEvent()    {}

// Owner identifies the owner of a container, and carries the container's limits.
type Owner struct {
	Framework ids.FrameworkID // the ID of its framework
	Task      ids.TaskID      // empty for an executor's container
	Executor  ids.ExecutorID  // empty for a task's container
	Group     ids.ContainerID // container of the task's group; empty if it is in none
	Nested    bool            // an API caller owns the container (nested or standalone); the fields above are empty
	Limits    isolator.Limits // of the container
	OneOff    bool            // the task belongs to a one-off job
	Service   bool            // the task is meant to run for ever, so the agent evicts jobs before it

	Principal string      // of the framework
	Sandbox   workdir.Run // has the container's output
	// These name the replica of a service or job, as the task's name and labels claim.
	Project, ServiceName, Slot string
	Checkpoint                 string // the name of the copy of its job's checkpoint, or empty
}

// Effect is an output of Core.Step: something that the shell (package mezzo/agent) must do. Effects
// must be performed in order.
type Effect interface{ isEffect() }

type (
	// Send sends a message to the master.
	Send struct{ Message *link.FromAgent }

	// Launch launches a container. The result comes back as Launched or LaunchFailed.
	Launch struct {
		Container ids.ContainerID
		Owner     Owner
		Run       workdir.Run // the sandbox; for a container nested in a task group, the group's sandbox
		Dir       string      // sandbox of a nested or standalone container, below the work_dir; else empty
		Outermost workdir.Run // for a nested container, the sandbox of the enclosing task, executor or group; else zero
		Plan      launch.Plan
		DiskBytes int64 // disk space that the sandbox may use; 0: no limit
		// After lists the containers that must be gone before this one starts.
		After []Predecessor
		// Lease is the length of the task's lease, or 0. It counts from the uptime LeaseFrom, which is 0 after a restart.
		Lease, LeaseFrom time.Duration
	}

	// Adopt starts watching for the exit of a container that an earlier agent process launched.
	Adopt struct {
		Container ids.ContainerID
		Owner     Owner
	}

	// Resize changes the limits of a container. The result comes back as Resized.
	Resize struct {
		Container ids.ContainerID
		Limits    isolator.Limits
	}

	// ToExecutor sends an event to an executor, if it is subscribed.
	ToExecutor struct {
		Container ids.ContainerID
		Event     *wire.Event
	}

	// Act performs an action on a container. The shell answers task.AbortLaunch with LaunchFailed,
	// or with Launched if it was too late to abort. It answers task.Destroy with Destroyed.
	Act struct {
		Container ids.ContainerID
		Do        task.Action
	}

	// Probe runs one attempt of a task's health check or general check. The result comes back as
	// Probed within the attempt's timeout, unless containerd is down.
	Probe struct {
		Container ids.ContainerID
		PID       uint32 // ID of the container's first process; 0 if it is not known
		Kind      probe.Kind
		Attempt   probe.Attempt
		Principal string // the principal of the task's framework
		Task      *v1.TaskInfo
		Grant     *grant.Grant // limits the user of a command
	}

	// Ended reports that a task has ended and its container is gone. It comes once for each task, after the
	// task's last status.
	Ended struct {
		Framework *v1.FrameworkInfo
		Task      Task
	}

	// Exit tells the shell that no container is left and the agent should exit. Removed is true if
	// the master has removed the agent and will not accept its ID again.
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

// Aliases for the types that make up a Trace.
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
