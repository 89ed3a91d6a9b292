package agent

import "time"

// pace says when to send the next report of usage, as often as the master wants one. The zero
// pace lets every report through.
type pace struct {
	every time.Duration // time between two reports, as the master asked
	last  time.Time     // time of the newest report; zero before the first
}

// due reports whether it is time for a report; period is the time between two calls. A report
// is due half a period early, so that rounding never delays it by a whole period.
func (p *pace) due(now time.Time, period time.Duration) bool {
	if !p.last.IsZero() && now.Sub(p.last)+period/2 < p.every {
		return false
	}
	p.last = now
	return true
}
