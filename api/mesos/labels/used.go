package labels

import (
	"fmt"
	"slices"
	"time"

	v1 "mezzo/api/mesos/v1"
)

// Used is a label of the last status of a borrower or of a one-off job's task, if the agent has measured its container. See totalsFormat.
const Used = "mezzo.used"

// Totals is what a container has used in its whole life.
type Totals struct {
	CPU          time.Duration
	PeakMemBytes uint64 // of the working set, so without cold page cache; 0 if unknown
}

const totalsFormat = "cpu_nanos=%d peak_mem_bytes=%d"

// AddUsed adds the label Used to a status, which may share its labels with others.
func AddUsed(s *v1.TaskStatus, t Totals) {
	label := &v1.Label{Key: new(Used), Value: new(fmt.Sprintf(totalsFormat, t.CPU, t.PeakMemBytes))}
	s.Labels = &v1.Labels{Labels: append(slices.Clip(s.GetLabels().GetLabels()), label)}
}

// UsedOf returns the value of the label Used, and whether l has a valid one.
func UsedOf(l *v1.Labels) (t Totals, ok bool) {
	_, err := fmt.Sscanf(Value(l, Used), totalsFormat, &t.CPU, &t.PeakMemBytes)
	return t, err == nil && t.CPU >= 0
}
