package main

import "testing"

// TestIdealTimes checks the lower bounds that the report prints. The expected values are computed by hand.
func TestIdealTimes(t *testing.T) {
	for i, want := range []struct{ shared, partitioned float64 }{
		{21.6, 40}, // 432 CPU-seconds on 20 CPUs; 8 waves of 5 s
		{50, 110},  // Java arrives at 35 s, and needs 3 or 15 waves of 5 s
		{24.5, 85}, // 200 CPU-seconds by 10 s, then 232 on 16 CPUs; 6 of 8 waves begin at 55 s
		{120, 200}, // Ray arrives at 80 s, and needs 4 or 12 waves of 10 s
	} {
		s := scenarios[i]
		if a, b := s.ideal(shared), s.ideal(partitioned); a != want.shared || b != want.partitioned {
			t.Errorf("%s: ideal times are %v and %v, want %v", s.name, a, b, want)
		}
	}
}
