package services

// Commands lists the commands that the leader would accept from the caller now, for one service or for a whole project. It covers
// Restart, Retry, Scale, RunNow and Rollback. A listed command may still ask a DataQuestion, and Scale may refuse a number.
type Commands struct {
	Verbs []Verb `json:"verbs"` // Rollback stands for the one that names no release
	// Releases has the numbers of the releases to which a Rollback can return, the newest first.
	Releases []uint64 `json:"releases"`
}
