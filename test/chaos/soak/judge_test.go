package soak

import (
	"math/rand/v2"
	"testing"
)

// TestJudge shows the judge 100 samples of each shape, with a level of about 100 and a tolerance of 10.
func TestJudge(t *testing.T) {
	when := func(condition bool, value int) int {
		if condition {
			return value
		}
		return 0
	}
	for _, c := range []struct {
		name  string
		above func(i int) int // sample i, minus 100
		want  verdict
	}{
		{"constant", func(int) int { return 0 }, flat},
		{"a cache that fills during the warm-up", func(i int) int { return 10 * min(i, 24) }, flat},
		{"garbage collection", func(i int) int { return 15 * (i % 5) }, flat},
		{"spikes that become more frequent", func(i int) int { return when(i%(12-i/11) == 0, 1000) }, flat},
		{"one step", func(i int) int { return when(i > 55, 40) }, flat},
		{"a hill", func(i int) int { return when(i > 50 && i < 75, 500) }, flat},
		{"shrinking", func(i int) int { return -i }, flat},
		{"a rise within the tolerance", func(i int) int { return i / 10 }, flat},
		{"a slow leak", func(i int) int { return i / 3 }, grows},
		{"a leak below garbage collection", func(i int) int { return i/2 + 15*(i%5) }, grows},
		{"a leak in rare steps", func(i int) int { return i / 20 * 10 }, grows},
		{"a leak that speeds up", func(i int) int { return i * i / 100 }, grows},
		{"a leak that begins late", func(i int) int { return 25 * max(i-75, 0) }, jumps},
	} {
		for seed := range uint64(50) {
			noise := rand.New(rand.NewPCG(seed, 0))
			var samples []float64
			for i := range 100 {
				samples = append(samples, float64(100+c.above(i))+3*noise.Float64())
			}
			for _, tolerated := range []tolerance{{amount: 10}, {amount: 1, share: 0.1}} {
				if got := judge(samples, tolerated); got != c.want {
					t.Fatalf("%s, seed %d, %+v: got %q for %.0f, want %q", c.name, seed, tolerated, got, levels(samples), c.want)
				}
			}
		}
	}
	if got := judge(make([]float64, minSamples-1), tolerance{}); got != tooShort {
		t.Errorf("a short series: got %q", got)
	}
}
