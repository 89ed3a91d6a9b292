package agent

import "time"

// pace rate-limits usage reports to the interval that the master requested, which may be longer than
// the agent's sampling interval. The zero value allows every report.
type pace struct {
	every time.Duration // time between two reports, as the master asked
	last  time.Time     // time of the newest report; zero before the first
}

// due reports whether a report should be sent now, and if so records it as sent. period is the time
// between two calls. A report is due half a period early, so that rounding never delays it by a
// whole period.
func (p *pace) due(now time.Time, period time.Duration) bool {
	if !p.last.IsZero() && now.Sub(p.last)+period/2 < p.every {
		return false
	}
	p.last = now
	return true
}
