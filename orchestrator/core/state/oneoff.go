package state

import (
	"time"

	"mezzo/api/mesos/resources"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/avoid"
	"mezzo/orchestrator/core/fair"
	"mezzo/orchestrator/core/gang"
	"mezzo/orchestrator/core/queue"
)

// OneOffRecord is the part of a ServiceRecord that only a one-off job uses. Package batch maintains it.
type OneOffRecord struct {
	Shown    api.OneOff  `json:"shown"` // what clients see
	Entry    queue.Entry `json:"entry,omitzero"`
	Attached bool        `json:"attached,omitempty"`
	// Project and Service name the service from which the job was derived. Both are empty if there is no such
	// service.
	Project string `json:"project,omitempty"`
	Service string `json:"service,omitempty"`
	// Shares is set if the job may write to all its volumes at the same time as other writers. Otherwise Joins
	// lists the volumes for which it may.
	Shares bool     `json:"shares,omitempty"`
	Joins  []string `json:"joins,omitempty"`
	// Leaves is set if the job may start in an empty volume, although there is earlier data. A user's retry needs it.
	Leaves bool `json:"leaves,omitempty"`
	// AnyNetwork is set if the job requested no network features, so that it may use the host's network on an agent
	// without a cluster network.
	AnyNetwork bool `json:"any_network,omitempty"`
	// PullOnly is set if the job only pulls its image. PullFor names the project that then remembers the image's
	// digest, if any. See api.Pull.
	PullOnly bool   `json:"pull_only,omitempty"`
	PullFor  string `json:"pull_for,omitempty"`
	// Launched is set when the job's task is launched, and cleared only if that launch is proven to have started
	// nothing. Arrived is set once the agent has reported the task.
	Launched bool `json:"launched,omitempty"`
	Arrived  bool `json:"arrived,omitempty"`
	// ReusesID is set once a launch of the present attempt was blocked. Its agent may still send updates under the task's ID.
	ReusesID bool `json:"reuses_id,omitempty"`
	// Killed is a sentence that tells users why the job must end, and KilledBy says who decided that. Both are
	// empty unless the job was killed. Grace is the grace period of the latest kill.
	Killed   string         `json:"killed,omitempty"`
	KilledBy Killer         `json:"killed_by,omitempty"`
	Grace    *spec.Duration `json:"grace,omitempty"`
	// Counted is the time up to which Shown.Usage accounts for the job's reserved resources. It is zero until the
	// job's first task ends or is resized.
	Counted time.Time `json:"counted,omitzero"`
	// Exited is when the job's task ended, according to its agent. It is zero while the job waits or runs, and if
	// the agent reported no time.
	Exited time.Time `json:"exited,omitzero"`
	// RankEnd records how the task of a gang's member (a rank) ended. It stays set until the gang restarts or ends.
	RankEnd gang.End `json:"rank_end,omitempty"`
	// WorkersFailedOn lists the agents on which the jobs have failed that have this one as their driver.
	WorkersFailedOn avoid.Record `json:"workers_failed_on,omitzero"`
}

// countShare passes the resources of a one-off job's task to a method of Store.Shares. They count for the job's submitter.
func (t *Task) countShare(count func(fair.Member, resources.Quantities)) {
	if r := t.Service().OneOff; r != nil {
		count(fair.Member{User: r.Shown.User, Borrows: t.Borrows()}, t.Needs)
	}
}

// Killer says who has ended a one-off job.
type Killer string

// The values of Killer. They are stored.
const (
	ByUser      Killer = "user"
	ByScheduler Killer = "scheduler" // for example, because the job's client has disconnected
)
