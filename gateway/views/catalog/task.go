package catalog

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/teams"
	api "mezzo/api/mezzo/views"
	"mezzo/api/readable"
	"mezzo/gateway/views/series"
	"mezzo/master/workload"
)

// taskStates has the name of each v1.TaskState at its number, and then that of waiting.
var taskStates = [...]api.TaskState{
	v1.TaskState_TASK_STAGING: api.TaskStaging, v1.TaskState_TASK_STARTING: api.TaskStarting,
	v1.TaskState_TASK_RUNNING: api.TaskRunning, v1.TaskState_TASK_KILLING: api.TaskKilling,
	v1.TaskState_TASK_FINISHED: api.TaskFinished, v1.TaskState_TASK_FAILED: api.TaskFailed,
	v1.TaskState_TASK_KILLED: api.TaskKilled, v1.TaskState_TASK_ERROR: api.TaskError,
	v1.TaskState_TASK_LOST: api.TaskLost, v1.TaskState_TASK_DROPPED: api.TaskDropped,
	v1.TaskState_TASK_UNREACHABLE: api.TaskUnreachable, v1.TaskState_TASK_GONE: api.TaskGone,
	v1.TaskState_TASK_GONE_BY_OPERATOR: api.TaskGoneByOperator, v1.TaskState_TASK_UNKNOWN: api.TaskUnknown,
	waiting: api.TaskWaiting,
}

// waiting is the state of a one-off job or replica that has no agent yet.
const waiting = 14

// silentAgent is the message of a task whose state nothing can confirm.
const silentAgent = "its agent does not answer"

// Limits of the texts in answers, in bytes.
const (
	maxName    = 255
	maxMessage = 2000
)

// task is the row of a task.
type task struct {
	src       *workload.Task // made up for a services.WaitingTask, and for an agent's record
	framework *framework     // never nil
	account   *account       // never nil
	agent     *agent         // noAgent while it waits; not in Catalog.agents if the master has forgotten it

	state                   uint8 // an index of taskStates
	live, isEnded           bool  // it uses resources; its state is final
	bad                     bool  // it has ended, but neither finished nor was killed
	memoryKilled, unhealthy bool  // as in api.Task
	preempted               bool  // a preemption has ended it within the last hour
	inService               bool  // it belongs to a service or job
	oneOff                  bool  // as in api.Task
	watched                 bool  // it is in past.watched
	unacknowledged          bool  // it has ended, and its framework has yet to acknowledge that

	shim labels.ShimFault // that in its latest status

	started, ended float64     // seconds since the epoch; 0 if unknown
	allocated      api.Amounts // its resources, also after it has ended
	borrowed       loan        // the revocable part of allocated
	used           measured    // its latest sample
	id, name       string      // in lower case, for searches

	demand       *demand // set only while it waits
	lacksDetails bool    // it is the row of a job in a backlog, and its scheduler has not been asked about it

	array     string // as in api.Task
	standsFor int32  // how many waiting elements the scheduler has reported with this one; 0 means 1
	elements  int32  // as in api.Task; set only in a row of arrayRows

	history series.Series[taskPoint] // while it was live
}

// describe makes t the row of src. It keeps t's history.
func (t *task) describe(now time.Time, src *workload.Task) {
	latest := src.Latest()
	t.src = src
	t.live, t.isEnded = src.Live(), src.Ended()
	t.setState()
	t.bad = t.isEnded && src.State != v1.TaskState_TASK_FINISHED && src.State != v1.TaskState_TASK_KILLED
	t.memoryKilled = t.isEnded && latest.GetReason() == v1.TaskStatus_REASON_CONTAINER_LIMITATION_MEMORY
	t.preempted = t.isEnded && latest.GetReason() == v1.TaskStatus_REASON_CONTAINER_PREEMPTED
	t.shim = labels.ShimFaultOf(latest)
	healthy := labels.ShownHealth(latest)
	t.unhealthy = t.live && healthy != nil && !*healthy
	t.allocated = amountsOf(src.Resources)
	t.borrowed = loanOf(src.Resources)
	t.id, t.name = strings.ToLower(string(src.ID)), strings.ToLower(t.shownName())
	project, _ := labels.ServiceOf(t.shownName(), src.Info.GetLabels())
	t.inService = project != ""
	t.oneOff, t.array = t.framework.isBuiltIn() && t.label(labels.OneOff) != "", ""
	if t.oneOff {
		t.array = t.label(labels.Array)
	}
	t.used.take(now, src.Usage)
	// The master keeps only the last of several statuses with one state, so a later time is no news.
	if len(src.Statuses) > 0 {
		first := validSeconds(src.Statuses[0].GetTimestamp())
		if first > 0 && (t.started == 0 || first < t.started) {
			t.started = first
		}
	}
	t.started = cmp.Or(t.started, secondsOf(now))
	if t.isEnded && workload.IsTerminal(latest.GetState()) && validSeconds(latest.GetTimestamp()) > 0 {
		t.ended = latest.GetTimestamp()
	} else if t.isEnded && t.ended == 0 {
		t.ended = secondsOf(now)
	}
}

// setState derives t.state from its source and its agent.
func (t *task) setState() {
	t.state = uint8(v1.TaskState_TASK_UNKNOWN)
	if s := t.src.State; s >= 0 && s < waiting && !t.isUnconfirmed() {
		t.state = uint8(s)
	}
}

// isUnconfirmed reports whether the task was live when its agent fell silent.
func (t *task) isUnconfirmed() bool { return t.live && t.agent.src.Suspect }

func (t *task) shownName() string {
	return readable.Cut(cmp.Or(t.src.Info.GetName(), string(t.src.ID)), maxName)
}

// throttledShare is the share of throttled periods from which a task needs attention.
const throttledShare = 0.25

// isTroubled reports whether the task may need attention.
func (t *task) isTroubled(now time.Time) bool {
	if t.isEnded {
		return (t.bad || t.memoryKilled || t.shim == labels.DeadShim) && float64(now.Unix())-t.ended < series.Span.Seconds()
	}
	return t.unhealthy || t.shim != "" || t.isStalled() || t.live && (t.used.throttled >= throttledShare || t.lostProcess(now))
}

// wasBlocked reports whether the task has ended before its program began, and the orchestrator launches it again for free.
func (t *task) wasBlocked() bool {
	return t.isEnded && t.framework.isBuiltIn() && labels.ReasonOf(t.src.Latest()).IsBlockedLaunch()
}

// isJob reports whether the task belongs to a one-off job or a project's job, and will end by itself.
func (t *task) isJob() bool {
	own := t.src.Info.GetLabels()
	return t.framework.isBuiltIn() && labels.IsJob(own) && !labels.IsTrue(own, labels.Endless)
}

// lostProcess reports whether one of the task's processes was killed for memory within the last hour.
func (t *task) lostProcess(now time.Time) bool {
	return now.Sub(time.Unix(t.used.oomSeen, 0)) < series.Span
}

// slotLabel is the label with the number of a service's replica.
const slotLabel = "mezzo.slot"

// label returns the value of the task's first label with that key.
func (t *task) label(key string) string {
	for _, l := range t.src.Info.GetLabels().GetLabels() {
		if l.GetKey() == key {
			return l.GetValue()
		}
	}
	return ""
}

// service returns the project and the service or job of the task. Both are empty for other tasks.
func (t *task) service() (project, service string) {
	if t.inService {
		project, service, _ = strings.Cut(t.shownName(), "/")
	}
	return project, service
}

func (t *task) ref() api.Ref {
	return api.Ref{
		Kind: api.KindTask, ID: string(t.src.ID), Name: t.shownName(), Framework: string(t.framework.key.id), Agent: string(t.src.Agent),
	}
}

// link is like ref, and also says whether vis may read the task's log.
func (t *task) link(vis *Visibility) api.Ref {
	r := t.ref()
	r.MayReadFiles = vis.mayReadFiles(t)
	return r
}

// show converts the task. A waiting one lacks its message.
func (t *task) show() api.Task {
	out := api.Task{
		ID: string(t.src.ID), Name: t.shownName(), State: taskStates[t.state], MemoryKilled: t.memoryKilled,
		Framework: string(t.framework.key.id), FrameworkName: t.framework.name, Principal: t.account.principal, Role: t.account.role,
		BuiltIn: t.framework.isBuiltIn(), OneOff: t.oneOff, Array: t.array, Elements: int(t.elements),
		Team:  teams.Of(t.account.principal),
		Agent: string(t.src.Agent), Host: t.agent.host, Started: timeOf(t.started), Ended: timeOf(t.ended),
		Allocated: rounded(t.allocated), Borrower: t.borrowed != loan{}, Used: t.used.show(),
		CPULimit: thousandths(t.used.cpuLimit), MemLimitBytes: float64(t.used.memLimitBytes),
	}
	if out.BuiltIn { // Another framework could claim any account.
		out.Submitter = t.label(labels.Submitter)
	}
	if !t.used.known {
		limits := t.src.Info.GetLimits()
		out.CPULimit = thousandths(within(limits["cpus"].GetValue(), maxCPUs))
		out.MemLimitBytes = float64(within(limits["mem"].GetValue()*mib, 1<<60))
	}
	if out.Project, out.Service = t.service(); t.inService {
		out.Slot, _ = strconv.Atoi(t.label(slotLabel)) // 0 without the label
	}
	t.addNetwork(&out)
	if latest := t.src.Latest(); latest != nil {
		out.Reason, out.Message = reasonOf(latest), readable.Cut(latest.GetMessage(), maxMessage)
		if code, ok := labels.ExitCodeOf(latest.GetLabels()); ok {
			out.ExitCode = &code
		}
		if t.live {
			out.Healthy = labels.ShownHealth(latest)
			out.HealthUnknown = t.shim != "" && !t.isUnconfirmed()
			out.HealthStarting = out.State == api.TaskRunning && labels.IsStarting(latest) && !out.HealthUnknown
		}
		if out.HealthUnknown { // The status of a custom executor has a message of its own.
			out.Message = t.shim.Explain(t.agent.host)
		}
	}
	if t.isUnconfirmed() {
		out.Healthy, out.Used, out.Reason, out.Message = nil, nil, "", silentAgent
	}
	if out.State == api.TaskUnreachable {
		out.Used = nil // it may still run, and use more or less
	}
	return out
}

func reasonOf(s *v1.TaskStatus) string {
	if s.GetReason() == v1.TaskStatus_REASON_COMMAND_EXECUTOR_FAILED { // the zero value, which explains nothing
		return ""
	}
	return strings.ToLower(strings.TrimPrefix(s.GetReason().String(), "REASON_"))
}

// The groups of states by which a list of tasks can be filtered.
const (
	groupActive       = "active"
	groupEnded        = "ended"
	groupBad          = "bad"
	groupMemoryKilled = "memory_killed"
)

// taskFilters are the values of ?state= for tasks. Bit i of task.filters stands for element i.
var taskFilters = slices.Concat(taskStates[:], []api.TaskState{groupActive, groupEnded, groupBad, groupMemoryKilled})

// filters returns the set of taskFilters that select t.
func (t *task) filters() uint32 {
	set := uint32(1) << t.state
	for i, selected := range [...]bool{!t.isEnded, t.isEnded, t.bad, t.memoryKilled} {
		if selected {
			set |= 1 << (len(taskStates) + i)
		}
	}
	return set
}
