package labels

import (
	"fmt"
	"math"

	v1 "mezzo/api/mesos/v1"
)

// Size is a label of the statuses of a task that was resized. Its value is the size that the task's container has, such
// as "cpus=0.5 mem=256 cpus_limit=+Inf mem_limit=512".
const Size = "mezzo.size"

// LearnedSize is a label of a task on revocable resources, whose resources are what it is expected to use. Its value is "true". The
// agent counts the task with at least those resources until it ends.
const LearnedSize = "mezzo.learned_size"

// TaskSize is the value of the label Size. Memory is in MiB. A limit of +Inf means none.
type TaskSize struct{ CPUs, Mem, CPULimit, MemLimit float64 }

const sizeFormat = "cpus=%v mem=%v cpus_limit=%v mem_limit=%v"

// String returns the value of the label.
func (s TaskSize) String() string {
	return fmt.Sprintf(sizeFormat, s.CPUs, s.Mem, s.CPULimit, s.MemLimit)
}

// WithSize returns a label list that contains only Size.
func WithSize(s TaskSize) *v1.Labels {
	return &v1.Labels{Labels: []*v1.Label{{Key: new(Size), Value: new(s.String())}}}
}

// SizeOf returns the value of the label Size, and whether l has a valid one.
func SizeOf(l *v1.Labels) (s TaskSize, ok bool) {
	value := Value(l, Size)
	if value == "" {
		return s, false
	}
	_, err := fmt.Sscanf(value, sizeFormat, &s.CPUs, &s.Mem, &s.CPULimit, &s.MemLimit)
	const most = 1e12 // more than any machine has
	valid := func(request, limit float64) bool {
		return request >= 0 && request <= most && limit >= request && (limit <= most || math.IsInf(limit, 1))
	}
	return s, err == nil && valid(s.CPUs, s.CPULimit) && valid(s.Mem, s.MemLimit)
}
