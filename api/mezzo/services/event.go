package services

import "time"

// Event reports one change. The leader keeps the latest events in memory. The masters also store the
// latest ones of the kinds ChangeEvent, RolloutEvent, TransferEvent and MachineEvent, and each service's last failures, so these
// survive a failover. No event has output of a task; see Failure.
type Event struct {
	// ID is opaque. Pass the last one as ?after= to resume the stream.
	ID   string    `json:"id"`
	Time time.Time `json:"time"`
	Kind EventKind `json:"kind"`
	Scope
	User    string `json:"user,omitempty"` // the account that has made the change; only for a ChangeEvent
	Task    string `json:"task,omitempty"` // the ID of the task, if the event is about one; a one-off job has no Project
	Version uint64 `json:"version,omitempty"`
	Release uint64 `json:"release,omitempty"` // Task.Release, in a TaskEvent
	Message string `json:"message,omitempty"` // a sentence for people
	// Failure is set if the task has failed. It counts the failures of the service, from 1. Slot and Host are then set too.
	Failure uint64 `json:"failure,omitempty"`
	Slot    int    `json:"slot,omitempty"` // the number of the replica
	Host    string `json:"host,omitempty"` // also set in a MachineEvent
	// Services has the project's services that mount the volumes of an event about volumes, or that had tasks on the machine of a
	// MachineEvent. It is not set if they are many.
	Services []string `json:"services,omitzero"`
	// Severity is not set in a heartbeat or a gap.
	Severity Severity `json:"severity,omitempty"`
}

// Severity says whether an Event is good or bad news.
type Severity string

// The severities.
const (
	SeverityInfo    Severity = "info"
	SeveritySuccess Severity = "success" // something has succeeded, or is healthy
	SeverityWarning Severity = "warning" // something is lost or degraded
	SeverityError   Severity = "error"   // something has failed
)

// Events is the answer to GET /services/events?last=N.
type Events struct {
	Events []Event `json:"events"` // the newest first
}

// MaxLastEvents is the largest N of ?last=N.
const MaxLastEvents = 1000

// EventKind is the subject of an Event.
type EventKind string

// The kinds of events.
const (
	ChangeEvent  EventKind = "change"  // a user has submitted, scaled, restarted, rolled back, run, killed or removed something
	ServiceEvent EventKind = "service" // a service was created, changed or removed, or its state changed
	RolloutEvent EventKind = "rollout" // an update began or ended
	TaskEvent    EventKind = "task"    // a task was launched, became ready, or ended
	RunEvent     EventKind = "run"     // a run of a job began or ended
	VolumeEvent  EventKind = "volume"  // a volume was placed or removed
	// SnapshotEvent reports that a snapshot was taken, has failed, or is damaged.
	SnapshotEvent EventKind = "snapshot"
	BlockedEvent  EventKind = "blocked" // the team can no longer, or can again, launch tasks
	// TransferEvent means that a move or a restore began or ended, or that an agent has set a copy of a volume aside.
	TransferEvent EventKind = "transfer"
	MachineEvent  EventKind = "machine" // a machine with tasks of the project is lost or cut off, or answers again

	// Gap means that events are missing, because another master leads or the client was away for too
	// long. The client should read the Status again. A gap among earlier events has a Message, which says what is missing.
	Gap EventKind = "gap"
	// Heartbeat shows that a quiet stream is alive. The first line of a stream is a Heartbeat or a Gap.
	Heartbeat EventKind = "heartbeat"
)

// HeartbeatInterval is the longest time between two lines of a stream.
const HeartbeatInterval = time.Second
