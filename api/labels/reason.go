package labels

import (
	"cmp"
	"slices"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/reasons"
	"mezzo/api/reasons/oldpeer"
)

// Reason is a label of a status for which Mesos's reasons are too coarse. Its value is a reasons.Code.
const Reason = "mezzo.reason"

// AddReason adds the label Reason to a status, unless code is empty. The status may share its labels with others.
func AddReason(s *v1.TaskStatus, code reasons.Code) {
	if code != "" {
		label := &v1.Label{Key: new(Reason), Value: new(string(code))}
		s.Labels = &v1.Labels{Labels: append(slices.Clip(s.GetLabels().GetLabels()), label)}
	}
}

// ReasonOf returns the reason code of a status, also of one from release 0.1.0, or "".
func ReasonOf(s *v1.TaskStatus) reasons.Code {
	if code := Value(s.GetLabels(), Reason); code != "" {
		return reasons.Code(code)
	}
	return cmp.Or(oldpeer.ClosedPort(Value(s.GetLabels(), NotListening)), oldpeer.LaunchFailure(s.GetMessage()))
}
