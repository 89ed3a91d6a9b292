package views

import "strings"

// Lookup is the answer to GET /views/lookup: the task that a person means by ?ref=. docs/reference/api.md has the rules.
type Lookup struct {
	// Task is not set if the ref matches no task, or is ambiguous. It has no Others, and no record unless ?archive= is set.
	Task  *TaskDetail `json:"task,omitempty"`
	Own   bool        `json:"own,omitempty"`   // Task belongs to the caller, or to Team
	Agent *Agent      `json:"agent,omitempty"` // that of Task, unless the master has forgotten it

	// Matches has up to 8 of the tasks that an ambiguous ref could mean, the oldest first.
	Matches []Task `json:"matches"`
	// Total counts all of these. If Task is set, it counts the tasks that match as well as Task does, also ended ones.
	Total int `json:"total"`
	// Contested is true if the ref is ambiguous because it matches the tasks of several owners.
	Contested bool `json:"contested,omitempty"`

	// The next two fields decide whether the ref may mean a service instead. A namesake is a task whose ID is the ref,
	// or one that has the ref as its name, has not ended, and is no replica.

	OwnNamesake bool  `json:"own_namesake,omitempty"` // the caller has one
	Rival       *Task `json:"rival,omitempty"`        // one of another owner that has not ended; of another team only if its ID is the ref

	// Team is the team that the request names, or else the caller's default team. Its tasks come before those of other teams.
	Team   string `json:"team,omitempty"`
	NoTeam bool   `json:"no_team,omitempty"` // there is no such team

	Guess string `json:"guess,omitempty"` // as in List
	// Reconnecting counts the agents that have yet to report their tasks to a new leader. The task may be one of those.
	Reconnecting int `json:"reconnecting,omitempty"`
	// Lost has the hosts of up to 100 of those agents whose machines are lost or cut off. Nobody should wait for them.
	Lost       []string `json:"lost,omitempty"`
	Incomplete string   `json:"incomplete,omitempty"` // as in List
}

// FullID returns the ref that matches only the task id of a framework.
func FullID(framework, id string) string { return "task/" + framework + "/" + id }

// FullID returns the ref that matches only this task, and earlier ones with its ID in its framework.
func (t *Task) FullID() string { return FullID(t.Framework, t.ID) }

// SplitFullID is the inverse of FullID. No other ref has this form: IDs have no slash, and PROJECT/SERVICE has one.
func SplitFullID(ref string) (framework, id string, ok bool) {
	rest, isTask := strings.CutPrefix(ref, "task/")
	framework, id, ok = strings.Cut(rest, "/")
	return framework, id, isTask && ok
}
