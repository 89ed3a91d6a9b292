package services

import (
	"reflect"

	"mezzo/api/mezzo/services/spec"
)

// OneOffChange holds, releases or changes a one-off job that waits. What it leaves out stays as it is, and so does the job's age.
// For an array it applies to all elements that have not ended, and at least one must wait, unless only Preemptible is set. A task
// that runs is never touched: its element gets the change with its next attempt. A gang changes only as a whole. The request can
// be repeated.
//
// Any member may put a job on hold. All else needs the permissions to submit that job, and the job keeps those of its submitter.
type OneOffChange struct {
	Team string `json:"team,omitempty"` // as in Scope
	ID   string `json:"id"`             // of the job, the element, the array or the gang
	// Hold puts the job on hold if it is true, and releases it if it is false.
	Hold *bool `json:"hold,omitempty"`

	// These replace the fields of Terms. Expire counts from the submission. An empty After removes all prerequisites.
	Priority *int           `json:"priority,omitempty"`
	Retries  *int           `json:"retries,omitempty"`
	Parallel *int           `json:"parallel,omitempty"`
	Expire   *spec.Duration `json:"expire,omitempty"`
	After    []Prerequisite `json:"after,omitzero"`
	// Preemptible replaces that of Terms.
	Preemptible *bool `json:"preemptible,omitempty"`

	// TimeLimit replaces that of the task. 0 removes it.
	TimeLimit *spec.Duration `json:"time_limit,omitempty"`
	// CPUMilli and MemMB replace what the task reserves. A limit that was equal to the reservation follows it.
	CPUMilli *int64 `json:"cpu_milli,omitempty"`
	MemMB    *int64 `json:"mem_mb,omitempty"`
	// CPULimitMilli and MemLimitMB replace the limits. 0 removes one.
	CPULimitMilli *int64 `json:"cpu_limit_milli,omitempty"`
	MemLimitMB    *int64 `json:"mem_limit_mb,omitempty"`
}

// SetsOnlyHold reports whether c sets nothing but Hold.
func (c *OneOffChange) SetsOnlyHold() bool {
	return reflect.DeepEqual(c, &OneOffChange{Team: c.Team, ID: c.ID, Hold: c.Hold})
}

// SetsOnlyPreemptible reports whether c sets Preemptible and nothing else.
func (c *OneOffChange) SetsOnlyPreemptible() bool {
	return c.Preemptible != nil && reflect.DeepEqual(c, &OneOffChange{Team: c.Team, ID: c.ID, Preemptible: c.Preemptible})
}
