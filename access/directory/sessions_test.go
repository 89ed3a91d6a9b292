package directory

import (
	"testing"
	"time"

	"mezzo/access"
)

// TestEndedSessions checks that agents learn of an ended session, and that it is forgotten after its token has expired.
func TestEndedSessions(t *testing.T) {
	now := time.Unix(1e9, 0)
	s, _ := (&State{}).Apply(now, EndSession("first", now.Add(time.Hour)))
	v, _ := s.View()
	v, _ = DecodeView(v.Encode())
	for session, ended := range map[string]bool{"first": true, "second": false, "": false} {
		if err := v.Check(access.Caller{Principal: "ann", Session: session}); (err != nil) != ended {
			t.Errorf("session %q: %v", session, err)
		}
	}
	later := now.Add(24 * time.Hour)
	if next, _ := s.Apply(later, EndSession("second", later)); len(next.Ended) != 1 || s.Ended["first"] == 0 {
		t.Errorf("%v became %v", s.Ended, next.Ended)
	}
	if next, _ := s.Apply(later, s.KeepingSessions(EndSession("second", later))); len(next.Ended) != 2 {
		t.Errorf("while the clock may be ahead, %v became %v", s.Ended, next.Ended)
	}
}
