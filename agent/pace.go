package agent

import "time"

// pace rate-limits usage reports to the interval that the master requested, which may be longer than
// the agent's sampling interval. The zero value allows every report.
type pace struct {
	every time.Duration // time between two reports, as the master asked
	last  time.Time     // time of the newest report; zero before the first
}

// due reports whether a report should be sent now, and if so records it as sent. It is called once
// per samplingInterval. A report may be up to half of that interval early; otherwise, a call that
// came just too soon would delay the report until the next call.
func (p *pace) due(now time.Time, samplingInterval time.Duration) bool {
	if !p.last.IsZero() && now.Sub(p.last)+samplingInterval/2 < p.every {
		return false
	}
	p.last = now
	return true
}
