package services

// MaxFollowersShown limits each list of a KillPlan.
const MaxFollowersShown = 100

// KillPlan says what a OneOffKill would do now.
type KillPlan struct {
	// Job is what would end. It is the whole gang if the request names one of its ranks, because ranks end together.
	Job OneOff `json:"job"`
	// Running counts the tasks that would be killed, and Waiting the jobs, elements or ranks that would never start. Both are 0 if
	// Job has ended.
	Running int `json:"running"`
	Waiting int `json:"waiting"`
	// Dropped lists the jobs that would never start, because they need the success of Job, or that of another job in this list.
	Dropped []Follower `json:"dropped,omitempty"`
	// Released lists the jobs that accept any end of Job or of a dropped job, and so would stop waiting for it.
	Released []Follower `json:"released,omitempty"`
	// MoreDropped and MoreReleased count the entries that the lists lack.
	MoreDropped  int `json:"more_dropped,omitempty"`
	MoreReleased int `json:"more_released,omitempty"`
}

// Follower is a job, an array or a gang that waits for the end of another one.
type Follower struct {
	ID    string `json:"id"`
	User  string `json:"user,omitempty"` // the account that submitted it
	After string `json:"after"`          // the ID for which it waits
	// Elements is how many elements of an array, or ranks of a gang, wait for that ID. It is 0 for a single job.
	Elements int `json:"elements,omitempty"`
}
