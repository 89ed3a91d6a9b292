package services

import (
	"fmt"
	"time"
)

// BlockedJobs describes the one-off jobs of a team that agents have not been able to start for minutes, and that keep trying.
type BlockedJobs struct {
	Team  string `json:"team"`
	Count int    `json:"count"` // an array or a gang counts once
	// ID names the job that has waited longest. Since is when its first launch failed, and Why describes its latest one.
	ID    string    `json:"id"`
	Since time.Time `json:"since"`
	Why   string    `json:"why"`
}

// Title names the jobs, as the subject of a sentence.
func (b *BlockedJobs) Title() string {
	if b.Count > 1 {
		return fmt.Sprintf("Job %s, like %d more,", b.ID, b.Count-1)
	}
	return "Job " + b.ID
}
