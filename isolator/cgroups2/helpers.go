package cgroups2

import (
	"math"

	"mezzo/isolator"
)

// helpersName is the name of the cgroup in a domain that holds the container's logger and fetcher.
const helpersName = "helpers"

// loggerThreads is added to a domain's pids.max for the logger, which has about five threads. The container's own
// limit is in the leaf, so a fork bomb can't take these.
const loggerThreads = 16

// withLoggerThreads returns the pids.max of a domain whose container has the given limit.
func withLoggerThreads(limit int64) int64 {
	if limit == isolator.Unlimited {
		return limit
	}
	return min(limit, math.MaxInt64-loggerThreads) + loggerThreads
}
