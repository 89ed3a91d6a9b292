package services

import "time"

// DescribeResults returns a sentence for users that says until when the agents keep the results of a job or an array. It shows the time
// in the zone of now. It returns "" if nothing has succeeded.
func (o *OneOff) DescribeResults(now time.Time) string {
	until := o.ResultsUntil.In(now.Location()).Format("2006-01-02 15:04 MST")
	switch {
	case !o.Succeeded() && o.Array.Succeeded == 0:
		return ""
	case o.ResultsUnpromised:
		return "Results are not kept for a certain time, because the submitter has too many recent jobs for the team's service_memory. " +
			"Collect them now."
	case o.ResultsUntil.IsZero():
		return "It is unknown until when the results are kept."
	case o.ResultsUntil.After(now):
		return "Results are kept until " + until + ", unless an agent runs short of disk space."
	}
	return "Results were kept until " + until + ", so some may be gone."
}
