package directory

import (
	"maps"
	"time"
)

// clockSkew is how long an ended session is remembered after its token has expired.
const clockSkew = time.Hour

// KeepingSessions returns a Change that is like c, but forgets no ended session. Use it while the clock may be ahead: after its
// correction, the tokens of forgotten sessions would work again.
func (s *State) KeepingSessions(c Change) Change {
	return func(next *State) error {
		maps.Copy(next.Ended, s.Ended)
		return c(next)
	}
}

// EndSession ends the browser session or the login with an ID, whose token expires at the given time.
func EndSession(id string, expires time.Time) Change {
	return func(s *State) error {
		s.Ended[id] = expires.Unix()
		return nil
	}
}

// endedAt returns a copy of s.Ended without the sessions that no machine would accept anyway.
func (s *State) endedAt(now time.Time) map[string]int64 {
	ended := map[string]int64{}
	maps.Copy(ended, s.Ended)
	maps.DeleteFunc(ended, func(_ string, expires int64) bool { return expires < now.Add(-clockSkew).Unix() })
	return ended
}
