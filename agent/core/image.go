package core

import (
	"slices"

	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
)

// pullOnly is the label of a task that only gets its image onto the agent, and whose command does not exist.
const pullOnly = "mezzo.pull_only"

func isPullOnly(t *v1.TaskInfo) bool {
	return slices.ContainsFunc(t.GetLabels().GetLabels(), func(l *v1.Label) bool { return l.GetKey() == pullOnly })
}

// imageNotes is what the scheduler of services learns about a task's image. It is saved only in the task's statuses.
type imageNotes struct {
	digest string // empty before the launch
}

// describe adds the notes to a status of a task. Other frameworks don't expect them.
func (n *imageNotes) describe(t *v1.TaskInfo, s *v1.TaskStatus) {
	if n.digest != "" && (labels.Value(t.GetLabels(), labels.Project) != "" || isPullOnly(t)) {
		addLabel(s, labels.Image, n.digest)
	}
}

// restore reads the notes from a task's newest saved status.
func (n *imageNotes) restore(newest *v1.TaskStatus) {
	n.digest = labels.Value(newest.GetLabels(), labels.Image)
}

// addLabel adds a label to a status, whose labels may be shared with other statuses.
func addLabel(s *v1.TaskStatus, key, value string) {
	s.Labels = &v1.Labels{Labels: append(slices.Clip(s.GetLabels().GetLabels()), &v1.Label{Key: &key, Value: &value})}
}
