package services

// MaxQueueBrief limits the jobs of each team in Queues.
const MaxQueueBrief = 100

// Queues has the beginning of the Queue of each team in which a one-off job waits or runs, sorted by team.
type Queues struct {
	Unknown
	Queues []TeamQueue `json:"queues"`
}

// TeamQueue is the beginning of one team's Queue.
type TeamQueue struct {
	Team    string   `json:"team"`
	Jobs    []OneOff `json:"jobs"`
	Omitted int      `json:"omitted,omitempty"` // how many more there are
}

// FoundJobs has the one-off jobs, arrays and gangs that match a search, whether they wait, run or have ended. It has the best
// matches of each team. An element or a rank matches only its whole ID, or NAME.INDEX.
type FoundJobs struct {
	Unknown
	Jobs []OneOff `json:"jobs"`
}
