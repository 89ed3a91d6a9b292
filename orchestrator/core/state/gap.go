package state

import (
	"fmt"
	"time"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/orchestrator/core/onexit"
)

// Gap is a period in which a service that was ready before has no ready replica. The zero value means that there is
// no gap. It is stored, so that a failover neither ends an outage nor resets its duration. Package workload
// maintains it.
type Gap struct {
	Since   time.Time `json:"since,omitzero"`    // when the gap began; zero while the service is not meant to run
	Planned bool      `json:"planned,omitempty"` // caused on purpose, as by `mezzo stop` or a stop-first update
	Down    bool      `json:"down,omitempty"`    // the gap now counts as an outage
}

var endings = map[onexit.Cause]string{
	onexit.OutOfMemory:    "was killed for memory",
	onexit.Killed:         "was killed",
	onexit.Refused:        "was refused",
	onexit.LaunchFailed:   "could not start",
	onexit.Blocked:        "could not start",
	onexit.BlockedTooLong: "could not start for a day",
	onexit.AgentFailed:    "could not start, because its agent is sick",
	onexit.Drained:        "was stopped for a drain or a shutdown",
	onexit.Evicted:        "was evicted",
	onexit.Gone:           "has disappeared",
	onexit.Vanished:       "was lost with its machine",
}

// SetEnding sets TaskRecord.Ending to a phrase that describes why the task ended. Call it after SetEnd, because it
// reads the final state.
func (t *Task) SetEnding(cause onexit.Cause) {
	switch t.Ending = endings[cause]; {
	case t.Shim == labels.DeadShim:
		t.Ending = "has ended, because its shim died"
	case t.Ending != "":
	case cause == onexit.Failed && t.State == v1.TaskState_TASK_KILLED:
		t.Ending = "failed its health check"
	case t.ExitCode != nil:
		t.Ending = fmt.Sprintf("exited with code %d", *t.ExitCode)
	}
}
