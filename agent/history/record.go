package history

import (
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	pb "mezzo/api/history"
	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/usage"
	"mezzo/internal/readable"
)

const (
	// TailBytes is how many bytes of each output a record has.
	TailBytes = 4 << 10
	// MaxRecordBytes bounds a record, whatever a framework put into its task.
	MaxRecordBytes = 32 << 10

	maxText      = 256 // bytes of a name or an earlier message
	maxPath      = 2 << 10
	maxMessage   = 2 << 10
	maxStatuses  = 16
	maxResources = 8
)

// Ended is a task at its end.
type Ended struct {
	Framework *v1.FrameworkInfo
	Task      *v1.Task // with its statuses, the last of which is terminal
	Container string
	What      string // its command and image, for people
	Hostname  string // host name of the agent
	Sandbox   string // path of its directory
	Used      *usage.ContainerUsage
	Stdout    *pb.Output
	Stderr    *pb.Output
}

// Record returns the record of a task. It has no environment, labels, data,
// volumes or discovery, which may hold secrets, and at most MaxRecordBytes.
func Record(e Ended) *pb.Record {
	statuses := e.Task.GetStatuses()
	r := &pb.Record{
		Task:          slim(e.Task),
		ContainerId:   text(e.Container),
		FrameworkName: text(e.Framework.GetName()),
		Principal:     text(e.Framework.GetPrincipal()),
		FrameworkUser: text(e.Framework.GetUser()),
		Role:          text(role(e.Task)),
		Hostname:      text(e.Hostname),
		What:          proto.String(readable.Cut(e.What, 2*maxText)),
		Sandbox:       proto.String(readable.Cut(e.Sandbox, maxPath)),
		Ended:         &v1.TimeInfo{Nanoseconds: proto.Int64(0)},
		Used:          e.Used,
		Stdout:        e.Stdout,
		Stderr:        e.Stderr,
	}
	if n := len(statuses); n > 0 {
		r.Ended.Nanoseconds = proto.Int64(int64(statuses[n-1].GetTimestamp()*1e6) * 1e3)
	}
	return r
}

// EntryOf returns the index's entry for a record of so many bytes.
func EntryOf(r *pb.Record, bytes int) Entry {
	return Entry{
		Container: r.GetContainerId(),
		Task:      r.GetTask().GetTaskId().GetValue(),
		Name:      r.GetTask().GetName(),
		Framework: r.GetTask().GetFrameworkId().GetValue(),
		Role:      r.GetRole(),
		Ended:     time.Unix(0, r.GetEnded().GetNanoseconds()),
		Bytes:     bytes,
	}
}

// slim returns the part of a task that explains its end.
func slim(t *v1.Task) *v1.Task {
	s := &v1.Task{
		Name:        proto.String(readable.Cut(t.GetName(), maxText)),
		TaskId:      t.TaskId,
		FrameworkId: t.FrameworkId,
		ExecutorId:  t.ExecutorId,
		AgentId:     t.AgentId,
		State:       t.State,
		Resources:   scalars(t.GetResources()),
	}
	if t.User != nil {
		s.User = text(t.GetUser())
	}
	for _, name := range slices.Sorted(maps.Keys(t.GetLimits())) {
		if s.Limits == nil {
			s.Limits = map[string]*v1.Value_Scalar{}
		}
		if len(s.Limits) < maxResources && len(name) <= maxText {
			s.Limits[name] = t.GetLimits()[name]
		}
	}
	statuses := t.GetStatuses()
	for i, status := range statuses {
		// The first status shows when the task began, the last ones how it ended.
		if i == 0 || i > len(statuses)-maxStatuses {
			s.Statuses = append(s.Statuses, slimStatus(status, i == len(statuses)-1))
		}
	}
	return s
}

func slimStatus(s *v1.TaskStatus, last bool) *v1.TaskStatus {
	out := &v1.TaskStatus{TaskId: s.TaskId, State: s.State, Timestamp: s.Timestamp, Source: s.Source, Reason: s.Reason, Healthy: s.Healthy}
	if s.Message != nil {
		most := maxText
		if last {
			most = maxMessage
		}
		out.Message = proto.String(readable.Cut(s.GetMessage(), most))
	}
	if code, ok := labels.ExitCodeOf(s.GetLabels()); ok {
		out.Labels = labels.WithExitCode(code)
	}
	return out
}

// scalars returns the amounts among resources, without reservations and the like.
func scalars(all []*v1.Resource) (out []*v1.Resource) {
	for _, r := range all {
		if r.Scalar != nil && len(out) < maxResources {
			out = append(out, &v1.Resource{Name: text(r.GetName()), Type: v1.Value_SCALAR.Enum(), Scalar: r.Scalar})
		}
	}
	return out
}

// role returns the role that the task's resources were allocated to.
func role(t *v1.Task) string {
	for _, r := range t.GetResources() {
		if role := r.GetAllocationInfo().GetRole(); role != "" {
			return role
		}
	}
	return "*"
}

func text(s string) *string { return proto.String(readable.Cut(s, maxText)) }
