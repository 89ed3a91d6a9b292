package dockerrun

import (
	"strconv"
	"time"
)

// Health has the options for health checks. A zero number means that its option is absent.
type Health struct {
	// FromImage asks for the image's HEALTHCHECK, if the task has no health check of its own.
	FromImage bool
	// Interval, Timeout, StartPeriod and Retries replace the values of the image's HEALTHCHECK.
	Interval, Timeout, StartPeriod time.Duration
	Retries                        int
	// StartInterval is the wait between attempts until the first result counts, for either kind of check.
	StartInterval time.Duration
}

// MaxHealthTime is the longest duration in a health check that comes from an image or an option.
const MaxHealthTime = 24 * time.Hour

// healthTime returns a parser for a duration of a health check, such as "1m30s".
func healthTime(field func(*Health) *time.Duration) parseFunc {
	return func(o *Options, value string) error {
		d, err := time.ParseDuration(value)
		if err != nil || d < 0 || d > MaxHealthTime {
			return invalid("%.40q is not a duration such as 30s, of at most %v", value, MaxHealthTime)
		}
		*field(&o.Health) = d
		return nil
	}
}

func parseHealthRetries(o *Options, value string) error {
	n, err := strconv.ParseUint(value, 10, 31)
	if err != nil {
		return invalid("%.40q is not a number of attempts", value)
	}
	o.Health.Retries = int(n)
	return nil
}
