package services

import (
	"fmt"
	"time"
)

// MaxMoving limits Wait.Moving.
const MaxMoving = 1000

// Wait asks the leader how far the changes of a plan have got. A client repeats it until the Verdict has a result.
type Wait struct {
	Team    string    `json:"team,omitempty"`
	Project string    `json:"project"`
	Release uint64    `json:"release,omitempty"` // Plan.Release
	Changes []Awaited `json:"changes"`           // one for each of Plan.Changes
	Seconds float64   `json:"seconds"`           // the time since the request was answered
	Moving  []string  `json:"moving,omitempty"`  // that field of the previous Verdict
}

// Awaited has the fields of a Change that its verdict depends on.
type Awaited struct {
	Service string `json:"service"`
	Action  Action `json:"action"`
	Version uint64 `json:"version,omitempty"`
}

// Wait returns the first request for the verdict on a plan that has been carried out.
func (p *Plan) Wait() Wait {
	w := Wait{Team: p.Team, Project: p.Project, Release: p.Release, Changes: []Awaited{}}
	for _, c := range p.Changes {
		w.Changes = append(w.Changes, Awaited{c.Service, c.Action, c.Version})
	}
	return w
}

// Waited returns Seconds as a duration.
func (w *Wait) Waited() time.Duration { return time.Duration(w.Seconds * float64(time.Second)) }

// Verdict is the answer to a Wait.
type Verdict struct {
	// Outcome is InProgress, Succeeded, RolledBack or GaveUp. It stays InProgress until an automatic rollback has ended.
	Outcome Outcome `json:"outcome"`
	// Reason has the lines that say why the plan has failed, and what to do. While the plan is in progress, it may say what the
	// project as a whole waits for.
	Reason  []string        `json:"reason,omitempty"`
	Changes []ChangeVerdict `json:"changes"`           // in the order of Wait.Changes
	Project *Project        `json:"project,omitempty"` // the state that was judged; not set if the project does not exist
	// Failure is set if the plan's release has failed.
	Failure *ReleaseFailure `json:"failure,omitempty"`
	// Moving has the IDs of the tasks that a rebalance has tried to move during the wait. Copy it to the next Wait.
	Moving []string `json:"moving,omitempty"`
	// RecheckSeconds is the time after which the verdict may change although the team does not; see WatchPath.
	RecheckSeconds float64 `json:"recheck_seconds,omitempty"`
}

// ChangeVerdict is the part of a Verdict for one service or job.
type ChangeVerdict struct {
	Service string  `json:"service"`
	Outcome Outcome `json:"outcome"` // as in Verdict
	Reason  string  `json:"reason"`  // such as "updating, 2 of 3 ready, 1 updated"; never empty
}

// FailureLines says what has become of a failed release, and what a person can do.
func (r *Release) FailureLines() []string {
	f := r.Failure
	text := fmt.Sprintf("release %d of %s has failed because of %s", r.Number, r.Project, f.Service)
	if f.Next == "" { // A later request has moved on.
		return []string{text + ": " + f.Cause}
	}
	if f.WentBackTo != 0 {
		return []string{text + "; " + f.Running, "Next: " + f.Next}
	}
	return []string{text + ". It is not rolled back automatically: " + f.Stays, "Now: " + f.Running, "Next: " + f.Next}
}
