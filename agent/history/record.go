//mezzo:pure file
package history

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/readable"
	pb "mezzo/api/wire/history"
	"mezzo/api/wire/usage"
)

const (
	// TailBytes is how much of the end of stdout, and of stderr, a record keeps.
	TailBytes = 4 << 10
	// MaxRecordBytes is the maximum encoded size of a record, regardless of the size of the task. It
	// follows from TailBytes and the limits below, as TestRecordBounds checks.
	MaxRecordBytes = 32 << 10

	maxText      = 256     // bytes of a name, or of a status message other than the last
	maxPath      = 2 << 10 // bytes of the sandbox's path
	maxMessage   = 2 << 10 // bytes of the last status message
	maxStatuses  = 16
	maxResources = 8
)

// Ended is the input of Record: everything that the agent knows about a task that has ended.
type Ended struct {
	Framework *v1.FrameworkInfo
	Task      *v1.Task              // with its statuses, the last of which is terminal
	Container string                // container ID
	What      string                // human-readable description of the command and image
	Hostname  string                // host name of the agent
	Sandbox   string                // path of the task's sandbox
	User      string                // the user that the sandbox belongs to
	Used      *usage.ContainerUsage // the last sample, with totals and peaks over the task's life
	Stdout    *pb.Output            // the end of the output, up to TailBytes
	Stderr    *pb.Output
}

// Record builds the history record of an ended task. It omits the environment, data, volumes, discovery
// info and most labels, which may contain secrets, and truncates other fields so that the record fits
// in MaxRecordBytes.
func Record(e Ended) *pb.Record {
	statuses := e.Task.GetStatuses()
	r := &pb.Record{
		Task:          trimTask(e.Task),
		ContainerId:   truncate(e.Container),
		FrameworkName: truncate(e.Framework.GetName()),
		Principal:     truncate(e.Framework.GetPrincipal()),
		FrameworkUser: truncate(e.Framework.GetUser()),
		Role:          truncate(role(e.Task)),
		Hostname:      truncate(e.Hostname),
		What:          proto.String(readable.Cut(e.What, 2*maxText)),
		Sandbox:       proto.String(readable.Cut(e.Sandbox, maxPath)),
		SandboxUser:   truncate(e.User),
		Ended:         &v1.TimeInfo{Nanoseconds: proto.Int64(0)},
		Used:          e.Used,
		Stdout:        e.Stdout,
		Stderr:        e.Stderr,
	}
	if n := len(statuses); n > 0 {
		// The timestamp is a float64 of seconds, which is precise only to about a microsecond.
		r.Ended.Nanoseconds = proto.Int64(int64(statuses[n-1].GetTimestamp()*1e6) * 1e3)
	}
	return r
}

// EntryOf returns the index entry for r, which occupies the given number of bytes in storage.
func EntryOf(r *pb.Record, bytes int) Entry {
	return Entry{
		Container: r.GetContainerId(),
		Task:      r.GetTask().GetTaskId().GetValue(),
		Name:      r.GetTask().GetName(),
		Framework: r.GetTask().GetFrameworkId().GetValue(),
		Account:   cmp.Or(r.GetPrincipal(), r.GetRole()),
		Ended:     time.Unix(0, r.GetEnded().GetNanoseconds()),
		Bytes:     bytes,
	}
}

// keptLabels name the service, the replica and the job of a task.
var keptLabels = []string{labels.Project, "mezzo.slot", "mezzo.version", labels.Run, labels.OneOff, labels.Array, labels.Submitter}

// trimTask returns a bounded copy of t with only the fields that help to explain how the task ended.
func trimTask(t *v1.Task) *v1.Task {
	s := &v1.Task{
		Name:        proto.String(readable.Cut(t.GetName(), maxText)),
		TaskId:      t.TaskId,
		FrameworkId: t.FrameworkId,
		ExecutorId:  t.ExecutorId,
		AgentId:     t.AgentId,
		State:       t.State,
		Resources:   scalars(t.GetResources()),
	}
	for _, key := range keptLabels {
		if value := labels.Value(t.GetLabels(), key); value != "" {
			s.Labels = cmp.Or(s.Labels, &v1.Labels{})
			s.Labels.Labels = append(s.Labels.Labels, &v1.Label{Key: &key, Value: truncate(value)})
		}
	}
	if t.User != nil {
		s.User = truncate(t.GetUser())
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
		// Keep the first status, which shows when the task began, and the last maxStatuses-1.
		if i == 0 || i > len(statuses)-maxStatuses {
			s.Statuses = append(s.Statuses, trimStatus(status, i == len(statuses)-1))
		}
	}
	return s
}

// trimStatus returns a bounded copy of s. The only label that it keeps is the exit code. The task's
// last status may keep a longer message than the others.
func trimStatus(s *v1.TaskStatus, last bool) *v1.TaskStatus {
	out := &v1.TaskStatus{TaskId: s.TaskId, State: s.State, Timestamp: s.Timestamp, Source: s.Source, Reason: s.Reason, Healthy: s.Healthy}
	if s.Message != nil {
		limit := maxText
		if last {
			limit = maxMessage
		}
		out.Message = proto.String(readable.Cut(s.GetMessage(), limit))
	}
	if code, ok := labels.ExitCodeOf(s.GetLabels()); ok {
		out.Labels = labels.WithExitCode(code)
	}
	return out
}

// scalars returns the names and amounts of up to maxResources scalar resources, without reservations
// or other metadata.
func scalars(all []*v1.Resource) (out []*v1.Resource) {
	for _, r := range all {
		if r.Scalar != nil && len(out) < maxResources {
			out = append(out, &v1.Resource{Name: truncate(r.GetName()), Type: v1.Value_SCALAR.Enum(), Scalar: r.Scalar})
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

// truncate cuts s to maxText bytes and returns it as a protobuf field.
func truncate(s string) *string { return proto.String(readable.Cut(s, maxText)) }
