package core

import (
	"fmt"

	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/readable"
)

// takeNotes records what the agent reports about a live task besides its state: the progress of its pull, and
// published ports without a listener. It ignores the master's statuses, which have neither.
func (t *task) takeNotes(status *v1.TaskStatus) {
	if status.Source != nil && status.GetSource() == v1.TaskStatus_SOURCE_MASTER {
		return
	}
	t.NotListening = readable.Cut(labels.Value(status.GetLabels(), labels.NotListening), maxMessageBytes)
	t.progress = ""
	if status.GetState() == v1.TaskState_TASK_STARTING {
		t.progress = readable.Cut(status.GetMessage(), maxMessageBytes)
	}
}

// closedPortText describes a ready task that does not listen on a published port. It is empty if there is none.
func (s status) closedPortText() string {
	for _, sl := range s.slots {
		if t := sl.staying(); t != nil && t.serving() && t.NotListening != "" {
			return fmt.Sprintf("task on %s refuses connections to a published port: %s", t.Host, t.NotListening)
		}
	}
	return ""
}

// startText describes a task that does not run yet, with the progress of its pull.
func (t *task) startText() string {
	if t.progress == "" {
		return "task on " + t.Host + " is starting"
	}
	return "task on " + t.Host + " is starting: " + t.progress
}
