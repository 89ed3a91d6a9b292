package history

import "strings"

// Match says how well a task matches Query.task. A lower value is better. An answer that is cut to a limit keeps the better
// matches, so no number of similar IDs can hide the task that has the exact ID or name.
type Match int

// The values of Match.
const (
	MatchesID     Match = iota // also the retries of a one-off job, whose IDs are the job's ID followed by "~N"
	MatchesName                // or the query names no task
	MatchesPrefix              // the query has the beginning of the ID
	NoMatch
)

// Match returns how well a task matches q.
func (q *Query) Match(id, name string) Match {
	rest, isPrefix := strings.CutPrefix(id, q.GetTask())
	switch {
	case q.GetTask() == "":
		return MatchesName
	case isPrefix && (rest == "" || rest[0] == '~'):
		return MatchesID
	case name == q.GetTask():
		return MatchesName
	case isPrefix:
		return MatchesPrefix
	}
	return NoMatch
}

// MatchRecord is Match for the task of a record.
func (q *Query) MatchRecord(r *Record) Match {
	return q.Match(r.GetTask().GetTaskId().GetValue(), r.GetTask().GetName())
}
