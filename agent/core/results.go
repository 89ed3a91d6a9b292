package core

import (
	"math"
	"strconv"
	"time"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
)

// DiskChecked is the event that says whether the disk is still short of space after the agent has removed all that it can.
type DiskChecked struct{ Short bool }

func (DiskChecked) isEvent() {}

// describeResults adds the label labels.KeepResults to the last status of a one-off job's task that has succeeded.
func (c *Core) describeResults(e *taskEntry, s *v1.TaskStatus) {
	keep := c.cfg.KeepResults
	if keep == 0 || s.GetState() != v1.TaskState_TASK_FINISHED || labels.Value(e.info.GetLabels(), labels.OneOff) == "" {
		return
	}
	if c.diskShort {
		keep = 0
	}
	addLabel(s, labels.KeepResults, strconv.FormatInt(int64(min(keep/time.Second, math.MaxUint32)), 10))
}
