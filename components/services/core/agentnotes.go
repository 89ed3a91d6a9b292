package core

import (
	"fmt"
	"strings"
	"time"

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

// listenTime is how long a program may take to open its first port before that counts as a problem.
const listenTime = time.Minute

// hasClosedPort reports whether the task does not listen on a published port, and a slow start does not explain that.
// A program that listens "only" on another port or address has started already.
func (t *task) hasClosedPort() bool {
	return t.NotListening != "" && (strings.Contains(t.NotListening, " only ") || t.slot.service.core.now.Sub(t.Running) >= listenTime)
}

// closedPortText describes a ready task that does not listen on a published port. It is empty if there is none.
func (s status) closedPortText() (text string) {
	for _, sl := range s.slots {
		if t := sl.staying(); t != nil && t.serving() && t.NotListening != "" {
			text = fmt.Sprintf("task on %s refuses connections to a published port: %s", t.Host, t.NotListening)
			if t.hasClosedPort() {
				return text
			}
			text += "; it may still be starting"
		}
	}
	return text
}

// startText describes a task that does not run yet, with the progress of its pull.
func (t *task) startText() string {
	if t.progress == "" {
		return "task on " + t.Host + " is starting"
	}
	return "task on " + t.Host + " is starting: " + t.progress
}
