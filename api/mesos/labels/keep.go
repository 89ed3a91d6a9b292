package labels

import (
	"strconv"
	"time"

	v1 "mezzo/api/mesos/v1"
)

// KeepResults is a label of the status TASK_FINISHED of a one-off job. Its value is the number of seconds for which the agent keeps the
// task's sandbox while its disk has free space. It is 0 if the disk is short of space already.
const KeepResults = "mezzo.keep_results"

// KeepResultsOf returns the value of the label KeepResults, and whether l has a valid one.
func KeepResultsOf(l *v1.Labels) (time.Duration, bool) {
	seconds, err := strconv.ParseUint(Value(l, KeepResults), 10, 32)
	return time.Duration(seconds) * time.Second, err == nil
}
