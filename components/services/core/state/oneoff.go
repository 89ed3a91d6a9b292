package state

import (
	"time"

	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/components/services/core/gang"
	"mezzo/components/services/core/queue"
)

// OneOffRecord is the part of a ServiceRecord that only a one-off job has.
type OneOffRecord struct {
	Shown    api.OneOff  `json:"shown"` // what clients see
	Entry    queue.Entry `json:"entry,omitzero"`
	Attached bool        `json:"attached,omitempty"`
	// Project and Service name the service from which the job was made; both are empty for any other job.
	Project string `json:"project,omitempty"`
	Service string `json:"service,omitempty"`
	// Shares is set if it may write to all its volumes beside any other writer. Otherwise Joins has the volumes for which that holds.
	Shares bool     `json:"shares,omitempty"`
	Joins  []string `json:"joins,omitempty"`
	// AnyNetwork is set if the job has asked nothing of the network, so that the host's will do where there is no other.
	AnyNetwork bool `json:"any_network,omitempty"`
	// PullOnly is set if the job only pulls its image, and PullFor if a project then takes the digest; see api.Pull.
	PullOnly bool   `json:"pull_only,omitempty"`
	PullFor  string `json:"pull_for,omitempty"`
	// Launched is set from a launch until that is proven to have started nothing. Arrived is set once its agent has reported it.
	Launched bool `json:"launched,omitempty"`
	Arrived  bool `json:"arrived,omitempty"`
	// KilledBy is set if the job must end, and Killed says so in a sentence. Grace is that of the latest kill.
	Killed   string         `json:"killed,omitempty"`
	KilledBy Killer         `json:"killed_by,omitempty"`
	Grace    *spec.Duration `json:"grace,omitempty"`
	// Counted is the time up to which Shown.Usage covers the job's reservations. It is zero until its first task ends or is resized.
	Counted time.Time `json:"counted,omitzero"`
	// Exited is when the job's task has ended, by its agent's report. It is zero while the job waits or runs, and without a report.
	Exited time.Time `json:"exited,omitzero"`
	// RankEnd is set for a rank whose task has ended, until its gang restarts or ends.
	RankEnd gang.End `json:"rank_end,omitempty"`
}

// Killer says who has ended a one-off job.
type Killer string

// The values of Killer. They are stored.
const (
	ByUser      Killer = "user"
	ByScheduler Killer = "scheduler" // as when the job's client has left
)
