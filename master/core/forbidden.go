package core

import (
	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/master/framework"
)

// filterForbidden rejects the parts of an ACCEPT operation that failed authorization in the shell,
// and reports whether the caller should still apply op. The keys of forbidden are pointers to the
// unauthorized operations and TaskInfos, and its values are the reasons.
//
// A LAUNCH is modified in place: its forbidden tasks are removed, so that the others can start. Any
// other operation is allowed or rejected as a whole.
func (c *Core) filterForbidden(f *framework.Member, op *v1.Offer_Operation, forbidden map[proto.Message]string) bool {
	if len(forbidden) == 0 {
		return true
	}
	if why, ok := forbidden[op]; ok {
		c.refuseOperation(f, op, why)
		return false
	}
	if !isLaunch(op) {
		return true
	}
	tasks := tasksOf(op)
	var allowed []*v1.TaskInfo
	for _, t := range tasks {
		why, ok := forbidden[t]
		switch {
		case !ok:
			allowed = append(allowed, t)
		case op.GetType() == v1.Offer_Operation_LAUNCH_GROUP: // A group launches atomically.
			c.refuseTasks(f, tasks, taskError(v1.TaskStatus_REASON_TASK_GROUP_UNAUTHORIZED, "task group: "+why))
			return false
		default:
			c.refuseTasks(f, []*v1.TaskInfo{t}, taskError(v1.TaskStatus_REASON_TASK_UNAUTHORIZED, why))
		}
	}
	if op.GetType() == v1.Offer_Operation_LAUNCH && op.Launch != nil {
		op.Launch.TaskInfos = allowed
	}
	return len(allowed) > 0
}
