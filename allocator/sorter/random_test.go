package sorter

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// TestRandomDrawsByWeight checks, over many draws with a fixed seed, that every active client
// appears exactly once per order, and that the chance of coming first is proportional to the weight
// at each level of the tree.
func TestRandomDrawsByWeight(t *testing.T) {
	s := NewRandom[string](NewTotals(), rand.New(rand.NewPCG(1, 2)))
	paths := []string{"a", "b/x", "b/y", "c"}
	for _, p := range paths {
		s.SetActive(s.Add(p, p), true)
	}
	s.SetActive(s.Add("d", "d"), false)
	s.SetWeight("b", 2*WeightUnit)
	s.SetWeight("b/x", 3*WeightUnit)
	first := map[string]int{}
	const draws = 40_000
	for range draws {
		got := slices.Collect(s.Order())
		first[got[0]]++
		slices.Sort(got)
		if !slices.Equal(got, paths) {
			t.Fatalf("drew %v, want each active client once", got)
		}
	}
	// a, b and c have weights 1, 2 and 1, so b is first in half of the draws. Within b, x and y have
	// weights 3 and 1.
	for path, want := range map[string]float64{"a": 0.25, "b/x": 0.375, "b/y": 0.125, "c": 0.25} {
		if got := float64(first[path]) / draws; got < want-0.01 || got > want+0.01 {
			t.Errorf("%s is first in %.3f of all draws, want %.3f", path, got, want)
		}
	}
}

// TestRandomIsSeeded checks that the same seed produces the same sequence of orders.
func TestRandomIsSeeded(t *testing.T) {
	order := func() (out []string) {
		s := NewRandom[string](NewTotals(), rand.New(rand.NewPCG(7, 0)))
		for _, p := range []string{"a", "b", "c", "d", "e", "f", "g", "h"} {
			s.SetActive(s.Add(p, p), true)
		}
		for range 5 {
			out = slices.AppendSeq(out, s.Order())
		}
		return out
	}
	if a, b := order(), order(); !slices.Equal(a, b) {
		t.Errorf("the same seed produced different orders: %v and %v", a, b)
	}
}
