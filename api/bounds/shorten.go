package bounds

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/readable"
)

// An earlier release may have accepted tasks and updates that exceed the limits. Agents
// report them shortened, with the functions of this file: masters refuse a larger
// report, and that would cut off all other tasks of the agent too. Identity, state and
// amounts of resources stay exact. The functions return their argument if it is small
// enough, and never change it.

// maxShortText is the length that texts for people are cut to, in bytes.
const maxShortText = 1000

// MaxTaskReport is how many bytes of one task agents report and masters keep: Task,
// with the statuses it had.
const MaxTaskReport = 2 * MiB

// ShortTask returns t shortened to at most `most` bytes. It removes texts that only people
// read, the least important ones first.
func ShortTask(t *v1.Task, most int) *v1.Task {
	size := proto.Size(t)
	if size <= most {
		return t
	}
	t = shallow(t)
	for _, leaveOut := range []func(){
		func() { t.Labels = labels.WithShortened(size) },
		func() { t.Discovery = nil },
		func() {
			if n := len(t.Statuses); n > 0 {
				t.Statuses = []*v1.TaskStatus{CutStatus(t.Statuses[n-1])}
			}
		},
		func() { t.HealthCheck = nil },
		func() { t.Container = nil },
		func() { t.Name, t.User = cutText(t.Name), cutText(t.User) },
		func() { t.Resources = ShortResources(t.Resources) },
	} {
		if leaveOut(); proto.Size(t) <= most {
			break
		}
	}
	return t
}

// ShortStatus returns s, shortened if it exceeds the limits.
func ShortStatus(s *v1.TaskStatus) *v1.TaskStatus {
	if CheckStatus(s) == nil {
		return s
	}
	return CutStatus(s)
}

// withoutData returns s without its data, which only the framework that gets the
// update reads.
func withoutData(s *v1.TaskStatus) *v1.TaskStatus {
	if s.Data == nil {
		return s
	}
	s = shallow(s)
	s.Data = nil
	return s
}

// ShortTaskInfo is ShortTask for a task that has ended and is not launched again.
func ShortTaskInfo(t *v1.TaskInfo, most int) *v1.TaskInfo {
	size := proto.Size(t)
	if size <= most {
		return t
	}
	t = shallow(t)
	t.Data, t.Labels, t.Discovery, t.Container = nil, labels.WithShortened(size), nil, nil
	t.HealthCheck, t.Check = nil, nil
	t.Name, t.Command, t.Resources = cutText(t.Name), cutCommand(t.Command), ShortResources(t.Resources)
	if x := t.Executor; x != nil {
		t.Executor = &v1.ExecutorInfo{
			ExecutorId: x.ExecutorId, FrameworkId: x.FrameworkId, Type: x.Type, Name: cutText(x.Name), Command: cutCommand(x.Command),
		}
	}
	return t
}

// cutCommand returns the part of a command that people read.
func cutCommand(c *v1.CommandInfo) *v1.CommandInfo {
	if c == nil {
		return nil
	}
	return &v1.CommandInfo{Value: cutText(c.Value), User: cutText(c.User)}
}

// MaxStatuses is how many statuses of a task agents and masters keep, and maxNewest and
// maxOlder how much of each.
const (
	MaxStatuses = 32
	maxNewest   = 64 * KiB
	maxOlder    = 8 * KiB
)

// KeepStatus returns a new list that ends with s. The framework has received s, so that only a
// shortened copy is kept.
func KeepStatus(list []*v1.TaskStatus, s *v1.TaskStatus) []*v1.TaskStatus {
	list = append(slices.Clip(list), keptStatus(s, maxNewest))
	if n := len(list); n > 1 {
		list[n-2] = keptStatus(list[n-2], maxOlder)
	}
	return list[max(0, len(list)-MaxStatuses):]
}

func keptStatus(s *v1.TaskStatus, most int) *v1.TaskStatus {
	if s = withoutData(s); proto.Size(s) > most {
		return CutStatus(s)
	}
	return s
}

// CutStatus returns the part of s that a framework needs to follow the task's state.
func CutStatus(s *v1.TaskStatus) *v1.TaskStatus {
	size := proto.Size(s)
	s = shallow(s)
	s.Data, s.Message = nil, cutText(s.Message)
	code, exited := labels.ExitCodeOf(s.Labels)
	if s.Labels = labels.WithShortened(size); exited {
		s.Labels.Labels = append(s.Labels.Labels, labels.WithExitCode(code).Labels...)
	}
	if c := s.ContainerStatus; c != nil && proto.Size(c) > maxShortText {
		s.ContainerStatus = &v1.ContainerStatus{ContainerId: c.ContainerId, ExecutorPid: c.ExecutorPid}
	}
	if proto.Size(s.Limitation) > maxShortText {
		s.Limitation = nil
	}
	return s
}

// ShortExecutor returns x, shortened if it exceeds the limits.
func ShortExecutor(x *v1.ExecutorInfo) *v1.ExecutorInfo {
	if Executor.Check(x) == nil {
		return x
	}
	size := proto.Size(x)
	x = shallow(x)
	x.Data, x.Labels, x.Discovery, x.Container = nil, labels.WithShortened(size), nil, nil
	x.Name, x.Source, x.Command, x.Resources = cutText(x.Name), cutText(x.Source), cutCommand(x.Command), ShortResources(x.Resources)
	return x
}

// ShortResources replaces the labels of reservations that are too long by a checksum:
// equal reservations stay equal, and different ones different.
func ShortResources(list []*v1.Resource) []*v1.Resource {
	isLong := func(r *v1.Resource_ReservationInfo) bool { return proto.Size(r.GetLabels()) > maxReservationLabels }
	var out []*v1.Resource
	for i, r := range list {
		if !slices.ContainsFunc(r.GetReservations(), isLong) && !isLong(r.GetReservation()) {
			continue
		}
		if out == nil {
			out = slices.Clone(list)
		}
		out[i] = proto.CloneOf(r)
		for _, reserved := range append(out[i].GetReservations(), out[i].GetReservation()) {
			if isLong(reserved) {
				reserved.Labels = labels.WithDigest(digest(reserved.GetLabels()))
			}
		}
	}
	if out == nil {
		return list
	}
	return out
}

// maxReservationLabels is the size up to which labels of a reservation are reported
// whole. Every offer and task with such resources repeats them.
const maxReservationLabels = 64 * KiB

func digest(l *v1.Labels) string {
	h := sha256.New()
	for _, label := range l.GetLabels() {
		_, _ = fmt.Fprintf(h, "%q=%q\n", label.GetKey(), label.GetValue()) // writing to a hash can't fail
	}
	return fmt.Sprintf("%x", h.Sum(nil))
}

func cutText(s *string) *string {
	if s == nil || len(*s) <= maxShortText {
		return s
	}
	return proto.String(readable.Cut(*s, maxShortText))
}

// shallow returns a copy of m. Its fields are shared with m.
func shallow[M proto.Message](m M) M {
	out := m.ProtoReflect().New()
	m.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		out.Set(f, v)
		return true
	})
	return out.Interface().(M)
}
