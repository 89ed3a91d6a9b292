package task

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/reasons"
	"mezzo/isolator"
)

// PreemptedPrefix begins the message of every borrower that is preempted. The cause follows.
const PreemptedPrefix = "Preempted, because it ran on borrowed capacity: "

// Preempted returns the end of a borrower that the agent preempts.
func Preempted(why string) End {
	return End{Reason: v1.TaskStatus_REASON_CONTAINER_PREEMPTED.Enum(), Message: PreemptedPrefix + why}
}

// exitUpdate returns the terminal update of a task whose container exited without a kill request.
// The task is TASK_FINISHED only if it exited with code 0 and hit no resource limit.
func (t *Task) exitUpdate(e Exited) Update {
	u := Update{State: v1.TaskState_TASK_FAILED, Message: e.Describe(), Source: byExecutor, ExitCode: e.code()}
	switch {
	case e.LeaseEnd != "":
		u.Source, u.Reason, u.Message = byAgent, v1.TaskStatus_REASON_AGENT_DISCONNECTED.Enum(), e.LeaseEnd
	case e.Limitation != nil && e.Limitation.Cause == isolator.CauseNodeMemory && t.cfg.PreemptedState != 0:
		// The kernel was faster than the agent, which would have evicted the task.
		u.State, u.Source, u.Reason = t.cfg.PreemptedState, byAgent, v1.TaskStatus_REASON_CONTAINER_PREEMPTED.Enum()
		u.Message = PreemptedPrefix + u.Message
	case e.Limitation != nil:
		u.Source = byAgent
		u.Reason = v1.TaskStatus_REASON_CONTAINER_LIMITATION.Enum()
		if e.Limitation.Cause == isolator.CauseMemory {
			u.Reason = v1.TaskStatus_REASON_CONTAINER_LIMITATION_MEMORY.Enum()
			u.Limitation = []*v1.Resource{resourceInMiB("mem", t.cfg.MemLimitBytes)}
		}
	case e.Unknown: // the exit status was lost
		u.Source = byAgent
		u.Reason = v1.TaskStatus_REASON_EXECUTOR_TERMINATED.Enum()
	case e.Code == 0:
		u.State = v1.TaskState_TASK_FINISHED
	case t.cfg.PullOnly && e.Code == 127: // the init has not found the command
		return pulledUpdate()
	}
	return u
}

// pulledUpdate returns the terminal update of a task with Config.PullOnly that has done its job.
func pulledUpdate() Update {
	return Update{State: v1.TaskState_TASK_FINISHED, Message: "The agent has the image", Source: byAgent, ExitCode: new(0)}
}

// killedUpdate returns the terminal update of a killed task, without a message. The state and reason
// are those that the kill request left in t.end.
func (t *Task) killedUpdate() Update {
	u := Update{State: t.end.State, Reason: t.end.Reason, Source: byExecutor}
	if u.State == 0 { // the kill did not ask for a particular state
		u.State = v1.TaskState_TASK_KILLED
	}
	// A task over its disk limit is killed by the agent, so that limit is reported here, not in exitUpdate.
	if u.Reason != nil && *u.Reason == v1.TaskStatus_REASON_CONTAINER_LIMITATION_DISK {
		u.Source = byAgent
		u.Limitation = []*v1.Resource{resourceInMiB("disk", t.cfg.DiskBytes)}
	}
	if u.Reason != nil && *u.Reason == v1.TaskStatus_REASON_CONTAINER_LIMITATION { // the agent has evicted it
		u.Source = byAgent
	}
	if IsShutdown(u.Reason) {
		u.Source, u.Code = byAgent, reasons.MachineShutdown
	}
	return u
}

// IsShutdown reports whether r, the reason of a kill, is a shutdown of the machine.
func IsShutdown(r *v1.TaskStatus_Reason) bool {
	return r != nil && *r == v1.TaskStatus_REASON_AGENT_RESTARTED
}

// ExplainKill adds the reason and message of a kill that was passed to a custom executor to that
// executor's TASK_KILLED status. Other statuses, and a reason that the executor set, stay as they are.
func (t *Task) ExplainKill(s *v1.TaskStatus) {
	// Without a reason, the kill was an ordinary one, and the framework may rely on its executor's message.
	if s.GetState() != v1.TaskState_TASK_KILLED || t.end.Reason == nil {
		return
	}
	s.Message = proto.String(joinMessages(t.end.Message, s.GetMessage()))
	if s.Reason == nil {
		s.Reason = t.end.Reason
	}
}

// abortedUpdate returns the terminal update of a task that was killed before it ran.
func (t *Task) abortedUpdate() Update {
	u := t.killedUpdate()
	u.Source = byAgent
	u.Message = joinMessages(t.end.Message, "Killed before its container ran")
	if u.Reason == nil {
		u.Reason = v1.TaskStatus_REASON_TASK_KILLED_DURING_LAUNCH.Enum()
	}
	return u
}

// resourceInMiB converts a number of bytes to a scalar resource, whose unit is MiB.
func resourceInMiB(name string, bytes int64) *v1.Resource {
	return &v1.Resource{
		Name:   &name,
		Type:   v1.Value_SCALAR.Enum(),
		Scalar: &v1.Value_Scalar{Value: proto.Float64(float64(bytes) / (1 << 20))},
	}
}

// code returns the exit code; nil if it is not known.
func (e Exited) code() *int {
	if e.Unknown {
		return nil
	}
	return &e.Code
}

// Verdict returns the reason and message to report for the remaining tasks of an executor whose
// container exited as e describes. borrower says whether the executor ran on revocable resources.
func (e Exited) Verdict(borrower bool) ExecutorEnd {
	if borrower && e.Limitation != nil && e.Limitation.Cause == isolator.CauseNodeMemory {
		return ExecutorEnd{v1.TaskStatus_REASON_CONTAINER_PREEMPTED.Enum(), PreemptedPrefix + e.Describe()}
	}
	end := ExecutorEnd{v1.TaskStatus_REASON_EXECUTOR_TERMINATED.Enum(), "Executor ended; " + e.Describe()}
	if e.Limitation != nil {
		end.Reason = v1.TaskStatus_REASON_CONTAINER_LIMITATION.Enum()
		if e.Limitation.Cause == isolator.CauseMemory {
			end.Reason = v1.TaskStatus_REASON_CONTAINER_LIMITATION_MEMORY.Enum()
		}
	}
	return end
}

// WaitStatus converts a shell-style exit code to a wait(2) status. A code from 129 to 192 is taken
// to mean that the process was killed by signal code-128.
func WaitStatus(code int) int32 {
	if sig := code - 128; sig > 0 && sig < 65 {
		return int32(sig)
	}
	return int32(code&0xff) << 8
}

// Describe says in one sentence how a container ended.
func (e Exited) Describe() string {
	var status string
	switch sig, signalled := signalNames[e.Code-128]; {
	case e.Unknown:
		status = "Command's exit status was lost"
	case signalled:
		status = fmt.Sprintf("Command exited with status %d (%s)", e.Code, sig)
	default:
		status = fmt.Sprintf("Command exited with status %d", e.Code)
	}
	if e.Limitation == nil {
		return joinMessages(status, e.Hint)
	}
	return joinMessages(e.Limitation.Message, status)
}

// joinMessages joins the non-empty strings in s with "; ".
func joinMessages(s ...string) string {
	var parts []string
	for _, x := range s {
		if x != "" {
			parts = append(parts, x)
		}
	}
	return strings.Join(parts, "; ")
}

// signalNames names common signals that terminate a process by default (signal(7), generic numbers).
// As in a shell, the exit code of such a process is 128 plus the signal's number.
var signalNames = map[int]string{
	1: "SIGHUP", 2: "SIGINT", 3: "SIGQUIT", 4: "SIGILL", 5: "SIGTRAP", 6: "SIGABRT", 7: "SIGBUS",
	8: "SIGFPE", 9: "SIGKILL", 10: "SIGUSR1", 11: "SIGSEGV", 12: "SIGUSR2", 13: "SIGPIPE",
	14: "SIGALRM", 15: "SIGTERM", 24: "SIGXCPU", 25: "SIGXFSZ", 31: "SIGSYS",
}

// Terminal reports whether s is a terminal state, which a task never leaves.
func Terminal(s v1.TaskState) bool {
	switch s {
	case v1.TaskState_TASK_STAGING, v1.TaskState_TASK_STARTING, v1.TaskState_TASK_RUNNING,
		v1.TaskState_TASK_KILLING, v1.TaskState_TASK_UNREACHABLE, v1.TaskState_TASK_UNKNOWN:
		return false
	default:
		return true
	}
}
