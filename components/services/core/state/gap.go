package state

import (
	"fmt"
	"time"

	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/components/services/core/restart"
)

// Gap is a time in which a service that has been ready has no ready replica. It is zero at all other times. It is stored, so that
// a failover neither ends an outage nor restarts its clock. Package workload keeps it.
type Gap struct {
	Since   time.Time `json:"since,omitzero"`    // zero while the service should not run
	Planned bool      `json:"planned,omitempty"` // a user or the scheduler has caused it, as with `stop` or a stop-first update
	Down    bool      `json:"down,omitempty"`    // it has become an outage
}

var endings = map[restart.Cause]string{
	restart.OutOfMemory:  "was killed for memory",
	restart.Killed:       "was killed",
	restart.Refused:      "was refused",
	restart.LaunchFailed: "could not start",
	restart.Drained:      "was stopped for a drain or a shutdown",
	restart.Evicted:      "was evicted",
	restart.Gone:         "has disappeared",
	restart.Vanished:     "was lost with its machine",
}

// SetEnding records TaskRecord.Ending. Call it after SetEnd.
func (t *Task) SetEnding(cause restart.Cause) {
	switch t.Ending = endings[cause]; {
	case t.Shim == labels.DeadShim:
		t.Ending = "has ended, because its shim died"
	case t.Ending != "":
	case cause == restart.Failed && t.State == v1.TaskState_TASK_KILLED:
		t.Ending = "failed its health check"
	case t.ExitCode != nil:
		t.Ending = fmt.Sprintf("exited with code %d", *t.ExitCode)
	}
}
