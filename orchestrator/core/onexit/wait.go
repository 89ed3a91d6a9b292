package onexit

import (
	"time"
)

// The limits of a Wait. See docs/design/jobs.md#blocked-launches.
const (
	// MaxWait is how long launches may be blocked before the work fails. MaxAttachedWait replaces it while a client follows the job.
	MaxWait, MaxAttachedWait = 24 * time.Hour, 10 * time.Minute
	// longWait is how long launches may be blocked before that needs attention.
	longWait = 2 * time.Minute
)

// Wait describes the blocked launches of a replica, a job, or a whole array or gang, since one of its tasks last started. It is stored
// as JSON, and is never changed in place. nil means that no launch is blocked, and all methods accept it.
type Wait struct {
	Since time.Time `json:"since"` // when the first launch failed; only shown
	// Tries counts the rounds of launches. The elements of an array that were launched together fail in one round.
	Tries int       `json:"tries"`
	Last  time.Time `json:"last"` // when the latest round failed
	Next  time.Time `json:"next"` // the end of the back-off
	// Spent is the time that the launches and their back-offs have taken up to Last. It is a sum, and not the age of the Wait, so that
	// neither an outage of the masters, nor a long queue, nor a step of the clock uses up the limit.
	Spent time.Duration `json:"spent"`
	Why   string        `json:"why"` // of the latest failure, such as "it could not start on h1: the registry cannot be reached"
}

// BlockedLaunch is a launch that has failed for a reason that is not known to be the workload's own.
type BlockedLaunch struct {
	Launched, Failed time.Time
	Led              time.Time // when the present leader took over
	Why              string    // as in Wait
}

// After returns the Wait that follows a further blocked launch. The last back-off ends when limit is spent.
func (w *Wait) After(l BlockedLaunch, limit time.Duration) *Wait {
	next := Wait{Since: l.Failed, Last: l.Launched}
	if w != nil {
		next = *w
	}
	next.Why = l.Why
	if sameRound := l.Launched.Before(next.Last) && !l.Failed.Before(next.Last); sameRound {
		return &next
	}
	passed := min(l.Failed.Sub(next.Last), l.Failed.Sub(l.Led), l.Failed.Sub(l.Launched)+maxBackoff)
	next.Tries++
	next.Spent += max(passed, 0)
	// Most causes pass soon, so the back-off exceeds a minute only as a tenth of a long wait.
	pause := min(Backoff(next.Tries, minBackoff), max(time.Minute, next.Spent/10))
	if left := limit - next.Spent; left > 0 {
		pause = min(pause, max(left, minBackoff))
	}
	next.Last, next.Next = l.Failed, l.Failed.Add(pause)
	return &next
}

// BacksOff reports whether the back-off is under way. A clock that was set back ends it.
func (w *Wait) BacksOff(now time.Time) bool {
	return w != nil && now.Before(w.Next) && !now.Before(w.Last)
}

// IsLong reports whether the wait needs attention.
func (w *Wait) IsLong() bool { return w != nil && w.Spent >= longWait }
