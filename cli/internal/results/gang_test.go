package results

import (
	"testing"

	"mezzo/api/mezzo/services"
)

// TestRanksShareTheirGangsFate checks that a rank that has exited with code 0 has results only once all other ranks have, too.
func TestRanksShareTheirGangsFate(t *testing.T) {
	for _, other := range []Cause{"", Failed, Lost, Unfinished} {
		missing := newTally()
		missing.addAll(other, services.IndexesOf(1))
		if got := missing.ofGang(&services.OneOff{Gang: true}); got != other {
			t.Errorf("beside a rank that is %q, got %q", other, got)
		}
		if got := missing.ofGang(&services.OneOff{}); got != "" {
			t.Errorf("beside an element of an array that is %q, got %q", other, got)
		}
	}
}
