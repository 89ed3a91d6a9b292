package core

import (
	"slices"

	"mezzo/allocator"
	"mezzo/allocator/gang"
	"mezzo/api/errs"
	"mezzo/api/limits/bounds"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/api/readable"
	"mezzo/master/constraint"
	"mezzo/master/framework"
)

// prepared holds the results of Prepare, whose work is too slow for the master's loop.
type prepared struct {
	constraints map[string]*constraint.Constraint // of a SUBSCRIBE or an UPDATE_FRAMEWORK, by role
	oversized   []oversized                       // the parts that Prepare has taken out of an ACCEPT
	sizes       map[*v1.TaskInfo]bounds.Size      // of the tasks of an ACCEPT; nil before MeasureTasks
	requests    []allocator.Request               // of a REQUEST
	gangs       []gang.Request                    // of a REQUEST
	vacancies   []allocator.Request               // of a REQUEST
	keptPorts   []*v1.Port                        // of a REQUEST
	borrowsOnly bool                              // of a REQUEST
	requestsErr error                             // why they are invalid; the core counts such calls
}

// oversized is a task or an operation with a field that exceeds its bound.
type oversized struct {
	tasks     []*v1.TaskInfo      // only their IDs and names
	operation *v1.Offer_Operation // only its type and IDs; nil for one task of a LAUNCH
	why       string
}

// Prepare is CheckBounds and then Compile. They use no Core, so the shell calls them in the request's goroutine.
//
// Errors: errs.Invalid.
func (ev *SchedulerCall) Prepare() error {
	if err := ev.CheckBounds(); err != nil {
		return err
	}
	return ev.Compile()
}

// MeasureTasks measures the tasks of an ACCEPT, unless it has done so. The core checks its limits and charges accounts with these
// numbers. The shell calls it in the request's goroutine, after it has replaced the values of secrets.
func (ev *SchedulerCall) MeasureTasks() {
	if ev.sizes != nil || ev.Call.GetAccept() == nil {
		return
	}
	ev.sizes = map[*v1.TaskInfo]bounds.Size{}
	for _, op := range ev.Call.GetAccept().GetOperations() {
		for _, t := range tasksOf(op) {
			ev.sizes[t] = bounds.SizeOf(t)
		}
	}
}

// OfferConstraints returns the constraints of a SUBSCRIBE or an UPDATE_FRAMEWORK, or nil.
func (ev *SchedulerCall) OfferConstraints() *scheduler.OfferConstraints {
	switch ev.Call.GetType() {
	case scheduler.Call_SUBSCRIBE:
		return ev.Call.GetSubscribe().GetOfferConstraints()
	case scheduler.Call_UPDATE_FRAMEWORK:
		return ev.Call.GetUpdateFramework().GetOfferConstraints()
	default:
		return nil
	}
}

// Compile compiles the call's offer constraints. That can cost much more than reading the call, so the shell authorizes it first.
//
// Errors: errs.Invalid.
func (ev *SchedulerCall) Compile() (err error) {
	if constraints := ev.OfferConstraints(); constraints != nil {
		ev.constraints, err = constraint.Compile(constraints)
	}
	return err
}

// CheckBounds checks the bounds of the call's fields, and parses its requests. Nothing else may read the call before.
//
// CheckBounds takes the oversized tasks and operations out of an ACCEPT. The core refuses them, and applies the others.
//
// Errors: errs.Invalid.
func (ev *SchedulerCall) CheckBounds() (err error) {
	call := ev.Call
	if err := bounds.CheckFields(call); err != nil {
		return err
	}
	switch call.GetType() {
	case scheduler.Call_ACCEPT:
		ev.oversized, err = takeOversized(call.GetAccept())
	case scheduler.Call_REQUEST:
		ev.keptPorts, ev.borrowsOnly = call.GetRequest().GetKeptPorts(), call.GetRequest().GetBorrowsOnly()
		ev.requests, ev.requestsErr = parseRequests(call.GetRequest().GetRequests())
		if ev.requestsErr == nil {
			ev.gangs, ev.requestsErr = parseGangs(call.GetRequest().GetGangs())
		}
		if ev.requestsErr == nil {
			ev.vacancies, ev.requestsErr = parseRequests(call.GetRequest().GetVacancies())
		}
	default:
	}
	return err
}

// describer is the payload of SUBSCRIBE or UPDATE_FRAMEWORK.
type describer interface {
	GetFrameworkInfo() *v1.FrameworkInfo
	GetSuppressedRoles() []string
	GetOfferConstraints() *scheduler.OfferConstraints
}

// describe returns the description of the framework in a prepared call.
func (p prepared) describe(call describer) framework.Description {
	return framework.Description{
		Info: call.GetFrameworkInfo(), Suppressed: call.GetSuppressedRoles(), Constraints: call.GetOfferConstraints(), Compiled: p.constraints,
	}
}

func takeOversized(call *scheduler.Call_Accept) (taken []oversized, _ error) {
	if call == nil {
		return nil, nil
	}
	tasks := 0
	for _, op := range call.Operations {
		tasks += len(op.GetLaunch().GetTaskInfos()) + len(op.GetLaunchGroup().GetTaskGroup().GetTasks())
	}
	if tasks > bounds.MaxTasksPerCall {
		return nil, invalid("the call launches %d tasks, and the limit is %d", tasks, bounds.MaxTasksPerCall)
	}
	takeTask := func(t *v1.TaskInfo) bool {
		err := bounds.CheckFields(t)
		if err != nil {
			taken = append(taken, oversized{tasks: outlines(t), why: errs.Text(err)})
		}
		return err != nil
	}
	call.Operations = slices.DeleteFunc(call.Operations, func(op *v1.Offer_Operation) bool {
		if op.GetType() != v1.Offer_Operation_LAUNCH {
			op.Launch = nil // nothing checks its tasks
		}
		err := bounds.CheckFields(op)
		if err != nil {
			taken = append(taken, oversized{tasks: outlines(tasksOf(op)...), operation: outlineOf(op), why: errs.Text(err)})
		} else if op.Launch != nil {
			op.Launch.TaskInfos = slices.DeleteFunc(op.Launch.TaskInfos, takeTask)
		}
		return err != nil
	})
	return taken, nil
}

// outlines returns what is needed to refuse tasks.
func outlines(tasks ...*v1.TaskInfo) (short []*v1.TaskInfo) {
	for _, t := range tasks {
		short = append(short, &v1.TaskInfo{
			Name:    cutName(t.GetName()),
			TaskId:  &v1.TaskID{Value: cutName(t.GetTaskId().GetValue())},
			AgentId: &v1.AgentID{Value: cutName(t.GetAgentId().GetValue())},
		})
	}
	return short
}

// outlineOf returns what is needed to refuse an operation.
func outlineOf(op *v1.Offer_Operation) *v1.Offer_Operation {
	short := &v1.Offer_Operation{Type: op.Type}
	if op.Id != nil {
		short.Id = &v1.OperationID{Value: cutName(op.GetId().GetValue())}
	}
	if isResize(op) {
		short.ResizeTask = &v1.Offer_Operation_ResizeTask{TaskId: &v1.TaskID{Value: cutName(string(resizedID(op)))}}
	}
	return short
}

func cutName(s string) *string { return new(readable.Cut(s, bounds.Name.Bytes)) }

// refuseOversized reports the parts that Prepare has taken out of a call of f.
func (c *Core) refuseOversized(f *framework.Member, parts []oversized) {
	for _, p := range parts {
		switch op := p.operation; {
		case op.GetType() == v1.Offer_Operation_LAUNCH_GROUP:
			c.refuseTasks(f, p.tasks, taskError(v1.TaskStatus_REASON_TASK_GROUP_INVALID, "task group: "+p.why))
		case op == nil || isLaunch(op):
			c.refuseTasks(f, p.tasks, taskError(v1.TaskStatus_REASON_TASK_INVALID, p.why))
		case isResize(op):
			c.refuseResize(f, op, p.why)
		default:
			c.refuseOperation(f, op, p.why)
		}
	}
}
