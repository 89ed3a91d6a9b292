package services

import (
	"time"

	"github.com/tidwall/btree"
)

// Backlog lists the single jobs of a team that wait for an agent, by the IDs of their next tasks. A team can have tens of thousands, so
// the list contains only what doesn't change while a job waits, and a copy shares its memory. The rest of a job's WaitingTask depends on
// the cluster and the time, so readers ask the team's scheduler for the jobs that they show.
type Backlog = btree.Map[string, QueuedJob]

// QueuedJob is an entry of a Backlog. Its fields are those of WaitingTask.
type QueuedJob struct {
	Name  string
	Since time.Time
}
