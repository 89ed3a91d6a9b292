// Package bounds defines and checks the size limits on messages from frameworks, tasks and
// executors. Masters and agents apply the same limits.
//
// A limit covers both the size of the protobuf encoding and the number of elements (see Elements),
// because an empty message takes two bytes on the wire but about a hundred in memory. A message
// within the limits fits into one gRPC message between agent and master (link.MaxMessageBytes).
// Lists that grow with the number of tasks are split over several messages.
package bounds

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/errs"
)

// Units of Limit.Bytes.
const (
	KiB = 1 << 10
	MiB = 1 << 20
)

// Limit is the limit for one kind of message.
type Limit struct {
	Name      string // names the kind of message, for errors and docs/compat.md
	Bytes     int    // maximum size of the protobuf encoding
	Elements  int    // maximum number of nested messages, strings and byte strings; 0 means not counted
	Rationale string // why the limit suffices for real programs, for docs/compat.md
	Response  string // the response to a sender that exceeds the limit, for docs/compat.md
}

// The limits. OnAgent, InCluster and Pending apply to many messages together (see CheckSum).
var (
	Call = Limit{
		"a call to a master, or of an executor", 64 * MiB, 1_500_000,
		"reconciliation of 300,000 tasks", "413 for bytes, 400 for elements",
	}
	Framework = Limit{
		"FrameworkInfo", 256 * KiB, 10_000,
		"a framework in a thousand roles has 60 KiB", "ERROR event; 400 for UPDATE_FRAMEWORK",
	}
	Task = Limit{
		"TaskInfo without data and executor", MiB, 50_000,
		"Marathon and Aurora keep theirs in ZooKeeper, which takes 1 MiB", "TASK_ERROR",
	}
	TaskData = Limit{
		"TaskInfo.data", 16 * MiB, 0,
		"Spark sends tasks of up to 10 MiB", "TASK_ERROR",
	}
	Executor = Limit{
		"ExecutorInfo", 4 * MiB, 10_000,
		"Hadoop's configuration, in `data`, has 200 KiB", "TASK_ERROR",
	}
	Group = Limit{
		"the tasks of a group, with their data", 32 * MiB, 100_000,
		"", "TASK_ERROR",
	}
	OnAgent = Limit{
		"all tasks and executors of one framework on one agent", 128 * MiB, 20_000,
		"a task counts until its end is acknowledged", "TASK_ERROR",
	}
	InCluster = Limit{
		"all tasks and executors of one framework", 1024 * MiB, 500_000,
		"", "TASK_ERROR",
	}
	Status = Limit{
		"TaskStatus without data", 256 * KiB, 2_000,
		"the longest are Java's stack traces", "400",
	}
	StatusData = Limit{
		"TaskStatus.data", 16 * MiB, 0,
		"Spark returns results of up to 1 MiB in it", "400",
	}
	Pending = Limit{
		"all updates of one framework on one agent that it has not acknowledged", 64 * MiB, 100_000,
		"an executor keeps what is refused and repeats it", "429; a task's end is taken, without its data",
	}
	Message = Limit{
		"data of a MESSAGE", 16 * MiB, 0,
		"", "400",
	}
	Operation = Limit{
		"an operation on resources", 64 * KiB, 2_000,
		"", "OPERATION_ERROR; 400 for operators",
	}
	Reserved = Limit{
		"an agent's resources, with all reservations and volumes", 512 * KiB, 0,
		"a reservation with its labels has 200 bytes", "OPERATION_ERROR; 400 for operators",
	}
)

// All returns the limits, in the order of docs/compat.md.
func All() []Limit {
	return []Limit{
		Call, Framework, Task, TaskData, Executor, Group, OnAgent, InCluster, Status, StatusData, Pending, Message, Operation, Reserved,
	}
}

// Check returns an error if m exceeds the limit.
//
// Errors: errs.Invalid, with the limit and the size of m.
func (l Limit) Check(m proto.Message) error { return l.check(proto.Size(m), m) }

// CheckData is Check for a byte string.
func (l Limit) CheckData(data []byte) error { return l.CheckSize(len(data)) }

// CheckTotal returns an error if a collection, such as all tasks of a framework, exceeds the limit.
// count is the number of items and is compared with l.Elements. size is their total size in bytes.
//
// Errors: errs.Exhausted.
func (l Limit) CheckTotal(count, size int) error {
	switch {
	case count > l.Elements:
		return fmt.Errorf("%s: %d are more than the %d allowed: %w", l.Name, count, l.Elements, errs.Exhausted)
	case size > l.Bytes:
		return fmt.Errorf("%s: %d bytes are more than the %d allowed: %w", l.Name, size, l.Bytes, errs.Exhausted)
	}
	return nil
}

// CheckSize returns an error if size exceeds l.Bytes.
func (l Limit) CheckSize(size int) error {
	if size > l.Bytes {
		return fmt.Errorf("%s: %d bytes are more than the %d allowed: %w", l.Name, size, l.Bytes, errs.Invalid)
	}
	return nil
}

// check is like Check, but takes the size as an argument so that the caller can subtract fields that
// have a limit of their own.
func (l Limit) check(size int, m proto.Message) error {
	if err := l.CheckSize(size); err != nil {
		return err
	}
	// Each element takes at least two bytes, so counting is unnecessary for a small message.
	if l.Elements > 0 && size > 2*l.Elements && Elements(m, l.Elements) > l.Elements {
		return fmt.Errorf("%s: more than the %d messages and strings allowed in it: %w", l.Name, l.Elements, errs.Invalid)
	}
	return nil
}

// CheckTask applies the limits to a task, and to its executor if it has one.
func CheckTask(t *v1.TaskInfo) error {
	size := proto.Size(t) - len(t.GetData())
	if t.GetExecutor() != nil {
		if err := Executor.Check(t.GetExecutor()); err != nil {
			return err
		}
		size -= proto.Size(t.GetExecutor())
	}
	if err := TaskData.CheckData(t.GetData()); err != nil {
		return err
	}
	return Task.check(size, t)
}

// CheckStatus applies the limits to a task's status.
func CheckStatus(s *v1.TaskStatus) error {
	if err := StatusData.CheckData(s.GetData()); err != nil {
		return err
	}
	return Status.check(proto.Size(s)-len(s.GetData()), s)
}
