package soak

import (
	"slices"
	"strings"
	"testing"
)

// TestReport checks that a leak is named, and that a restarted process does not count as flat.
func TestReport(t *testing.T) {
	var p phase
	for i := range 40 {
		p.add(reading{"m1", "master", 7, descriptors, 30})
		p.add(reading{"m1", "master", 7, goroutines, float64(50 + i)})
		p.add(reading{"m2", "master", 7, goroutines, 50})
		p.add(reading{"m3", "master", 7 + i/10, goroutines, float64(50 + i%10)})
		p.add(reading{"m3", "", 0, inodes, float64(100 * i)})
	}
	p.add(reading{"a1", "agent", 7, goroutines, 50})
	var table strings.Builder
	leaks, unjudged := p.report(&table)
	if want := []string{"m1 master: goroutines", "m3: files"}; !slices.Equal(leaks, want) || unjudged != 1 {
		t.Errorf("got the leaks %q and %d short series, want %q and 1", leaks, unjudged, want)
	}
	if strings.Count(table.String(), "flat") != 2 || !strings.Contains(table.String(), "restarts: 3") {
		t.Errorf("want two flat series and one with 3 restarts:\n%s", &table)
	}
}
