package services

import "time"

// TeamUpdate is one line of a team's watch. A client that waits for something reads the state again after each line with Changed.
type TeamUpdate struct {
	// Changed says that the team's services, jobs or volumes may have changed. It is set in the first line, and not in a heartbeat.
	Changed bool `json:"changed,omitempty"`
}

// WatchRest returns the shortest time between two reported changes, for a watch of some age. So a busy team costs a waiting client
// few reads, and delays the end of its wait by at most a tenth. The upper limit is the shortest back-off, so
// that `mezzo logs -f` sees each task of a replica that keeps crashing.
func WatchRest(age time.Duration) time.Duration {
	return min(max(age/10, 25*time.Millisecond), time.Second)
}
