package services

import (
	"encoding/json"
	"math"
	"strconv"
	"strings"
	"time"

	"mezzo/api/mezzo/services/spec"
)

// The bounds of Terms.
const (
	MaxArray    = 100_000
	MaxPriority = 1000
	MaxRetries  = 100
	MaxGang     = 256
)

// MaxListed limits the ranges in Terms.Indexes, and each list of single indexes in an answer.
const MaxListed = 1000

// MaxRestarts limits how often a gang or an ordinary job starts again, including the restarts that cost no retry. A preemptible job
// may be preempted any number of times.
const MaxRestarts = 1000

// Terms say when a one-off job may start, and how often. The zero value starts one task as soon as there is capacity.
type Terms struct {
	// Array, unless 0, submits that many jobs with the same task. These elements have the IDs ID.0, ID.1 and so on, and the
	// other terms apply to each. The ID of the submission stands for all of them.
	Array int `json:"array,omitempty"`
	// Indexes, in place of Array, submits an array whose elements have these indexes. They can form 1,000 ranges.
	Indexes IndexList `json:"indexes,omitzero"`
	// Parallel, unless 0, is how many elements may have a task at one time.
	Parallel int `json:"parallel,omitempty"`
	// Gang, unless 0, submits that many jobs that start together, and restart together if one of them fails. These ranks have
	// IDs like the elements of an array. The job's max_per_agent limits the ranks on one agent. Unless the gang is attached, it
	// also restarts after a drain or a preemption, which costs no retry.
	Gang int `json:"gang,omitempty"`
	// Priority orders the waiting jobs of a team: the highest first. Within a priority, the members share fairly. It may be negative.
	Priority int `json:"priority,omitempty"`
	// After lists jobs of the team that must end first.
	After []Prerequisite `json:"after,omitempty"`
	// Retries is how often the command starts again after it has failed, or after the cluster has ended its task.
	Retries int `json:"retries,omitempty"`
	// Preemptible makes the job run only on borrowed idle capacity. The cluster may preempt its task. The job then starts again, which
	// costs no retry, unless it is attached or managed. A job that needs more than CPUs and memory is ordinary, and gets a note.
	// If the field is not set, the team's QueueDefaults apply.
	Preemptible *bool `json:"preemptible,omitempty"`
	// Driver is the ID of the team's task that submits this job as one of its workers, and can't end without them. No capacity
	// is withheld from the workers for a job that waits for the end of that task, or of its other workers. An unknown ID has no effect.
	Driver string `json:"driver,omitempty"`
	// Expire, unless 0, ends a job that has not been launched this long after its submission.
	Expire spec.Duration `json:"expire,omitempty"`
	// Hold submits the job on hold: it does not start until a OneOffChange releases it.
	Hold bool `json:"hold,omitempty"`
	// Managed says that the submitter replaces the job by itself, as for a pod. The cluster then refuses a OneOffRetry.
	Managed bool `json:"managed,omitempty"`
}

// Count returns how many elements or ranks the submission has, or 0 for a single job.
func (t *Terms) Count() int { return max(t.Elements(), t.Gang) }

// Elements returns how many elements the submission has, or 0 unless it is an array.
func (t *Terms) Elements() int { return max(t.Array, t.Indexes.Len()) }

// Prerequisite is a job or an array for which another job waits.
type Prerequisite struct {
	ID string `json:"id"`
	// AnyEnd accepts each result. Otherwise the job that waits is dropped unless this one succeeds.
	AnyEnd bool `json:"any_end,omitempty"`
}

// The values of OneOff.Reason for a job that the queue has dropped.
const (
	ReasonExpired            = "expired"
	ReasonPrerequisiteFailed = "prerequisite_failed"
)

// ArrayStatus counts the elements of an array. The others wait.
type ArrayStatus struct {
	Count     int `json:"count"`
	Launched  int `json:"launched"` // have a task now
	Succeeded int `json:"succeeded"`
	// FailedCount counts those that have ended in any other way, and Failed lists the indexes of up to 1,000 of them.
	FailedCount int   `json:"failed_count,omitempty"`
	Failed      []int `json:"failed,omitempty"`
	// Indexes are those of Terms. If it is empty, the elements have the indexes from 0 to Count-1.
	Indexes IndexList `json:"indexes,omitzero"`
}

// UnmarshalJSON also reads stored counts that lack FailedCount.
func (a *ArrayStatus) UnmarshalJSON(data []byte) error {
	type plain ArrayStatus
	err := json.Unmarshal(data, (*plain)(a))
	a.FailedCount = max(a.FailedCount, len(a.Failed))
	return err
}

// MaxEndsShown limits the elements in one ArrayEnds.
const MaxEndsShown = 10_000

// ArrayEnds says how and where the elements of an array, or the ranks of a gang, have ended. One answer covers up to 10,000 elements,
// in the order of their indexes. Each of them is in exactly one of its sets.
type ArrayEnds struct {
	Whole   OneOff        `json:"whole"`
	Ends    []ElementEnds `json:"ends"`
	Running IndexSet      `json:"running,omitzero"` // the elements that have a task
	Waiting IndexSet      `json:"waiting,omitzero"` // the other elements that have not ended
	// Restored is when the masters were last restored, if ever. A restore can make an element use the number of an attempt again.
	Restored time.Time `json:"restored,omitzero"`
	// Next, unless 0, is the value of the parameter "from" for the next answer.
	Next int `json:"next,omitempty"`
}

// ElementEnds describes elements that have ended in the same way on the same agent. The fields are those of each element's OneOff.
type ElementEnds struct {
	Indexes  IndexSet `json:"indexes"`
	State    string   `json:"state"`
	Reason   string   `json:"reason,omitempty"`
	ExitCode *int     `json:"exit_code,omitempty"`
	Retried  int      `json:"retried,omitempty"` // the ID of the last task is ID.INDEX if this is 0, ID.INDEX~2 if it is 1, and so on
	// AgentID and Host are empty if the last attempt had no task. Old records can lack them too.
	AgentID string `json:"agent_id,omitempty"`
	Host    string `json:"host,omitempty"`
	// FrameworkID, if it is empty, is that of ArrayEnds.Whole. A team that has been idle gets a new one, so a retry can have another.
	FrameworkID string `json:"framework_id,omitempty"`
}

// Succeeded reports whether the elements have succeeded.
func (e *ElementEnds) Succeeded() bool { return e.State == OneOffFinished }

// MaxQueueShown limits Queue.Jobs.
const MaxQueueShown = 1000

// Queue lists the jobs and arrays of a team that wait or run, in the order in which they get capacity. For one array it lists the
// elements instead, also those that have ended. If there are too many, it prefers those that run, and then those that have failed.
type Queue struct {
	Jobs    []OneOff `json:"jobs"`
	Omitted int      `json:"omitted,omitempty"` // how many more there are
	// Whole is the array or the gang whose elements these are.
	Whole *OneOff `json:"whole,omitempty"`
	// Defaults are those of the team, without its name.
	Defaults QueueDefaults `json:"defaults,omitzero"`
}

// QueueDefaults are the terms of a team's new one-off jobs that don't state them. A change needs the permission to update the
// team's quota, and affects no job that was submitted before.
type QueueDefaults struct {
	Team string `json:"team,omitempty"` // as in Scope
	// Preemptible is the default of Terms.Preemptible. It does not apply to a gang, to a job that is attached or managed, or to one
	// that needs more than CPUs and memory.
	Preemptible bool `json:"preemptible,omitempty"`
}

// ElementID returns the ID of an element of an array.
func ElementID(array string, index int) string { return array + "." + strconv.Itoa(index) }

// attemptMark is in no ID of a job, so the task of a retry can't have the ID of another job.
const attemptMark = "~"

// TaskOf returns the ID of a job's task after that many retries: the job's own, and then ID~2, ID~3 and so on.
func TaskOf(job string, retried int) string {
	if retried == 0 {
		return job
	}
	return job + attemptMark + strconv.Itoa(retried+1)
}

// JobOf is the inverse of TaskOf. It returns any other text unchanged.
func JobOf(task string) (job string, retried int) {
	job, suffix, _ := strings.Cut(task, attemptMark)
	if attempt, _ := strconv.Atoi(suffix); attempt > 1 && attempt <= math.MaxInt32 && TaskOf(job, attempt-1) == task {
		return job, attempt - 1
	}
	return task, 0
}
