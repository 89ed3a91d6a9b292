package cli

import (
	"strings"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/readable"
)

// Short names for package readable, which formats amounts and times for people.

func cpus(v float64) string        { return readable.CPUs(v) }
func mib(v float64) string         { return readable.MiB(v) }
func size(bytes float64) string    { return readable.Bytes(bytes) }
func percent(share float64) string { return readable.Percent(share) }
func age(now, t time.Time) string  { return readable.Age(now, t) }
func ago(now, t time.Time) string  { return readable.Ago(now, t) }

// timeFromInfo converts a TimeInfo to a time. 0 becomes the zero time.
func timeFromInfo(t *v1.TimeInfo) time.Time {
	if t.GetNanoseconds() == 0 {
		return time.Time{}
	}
	return time.Unix(0, t.GetNanoseconds())
}

// stateName returns, for example, "RUNNING" for TASK_RUNNING.
func stateName(s v1.TaskState) string { return strings.TrimPrefix(s.String(), "TASK_") }

// isTerminal reports whether s is a terminal task state.
func isTerminal(s v1.TaskState) bool {
	switch s {
	case v1.TaskState_TASK_FINISHED, v1.TaskState_TASK_FAILED, v1.TaskState_TASK_KILLED, v1.TaskState_TASK_ERROR,
		v1.TaskState_TASK_LOST, v1.TaskState_TASK_DROPPED, v1.TaskState_TASK_GONE, v1.TaskState_TASK_GONE_BY_OPERATOR:
		return true
	default:
		return false
	}
}

// stateWord returns a state of /views as tables show it, such as "RUNNING".
func stateWord[S ~string](state S) string { return strings.ToUpper(string(state)) }
