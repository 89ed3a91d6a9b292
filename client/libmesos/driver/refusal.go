package driver

import (
	"log/slog"

	v1 "mezzo/api/mesos/v1"
)

// logRefusal logs why a task was refused. Frameworks such as Spark log only the state of an update, so their
// users would not see the reason. It ignores other updates, and nil.
func logRefusal(log *slog.Logger, s *v1.TaskStatus) {
	if s.GetState() == v1.TaskState_TASK_ERROR {
		log.Error("task refused: "+s.GetMessage(), "task_id", s.GetTaskId().GetValue(), "reason", s.GetReason())
	}
}
