package revocable

import "slices"

// Missing returns by how much the sizes of all tasks exceed the capacity, if the agent lends by stated sizes. The caller must stop
// borrowers of that size; see Choose. An agent that measures leaves that to package eviction, so the result is zero there.
func (e *Estimator) Missing() Amount {
	if !e.cfg.StatedSizesOnly {
		return Amount{}
	}
	return Amount{}.beyond(e.free())
}

// Choose returns the indexes of the borrowers that must stop so that missing becomes free. It prefers those at the front of sizes,
// and spares each one without which the others free enough.
func Choose(sizes []Amount, missing Amount) (chosen []int) {
	// helps reports whether a size has something of what is lacking.
	helps := func(size, lacking Amount) bool { return size.AtMost(lacking).exceeds(Amount{}) }
	for i, size := range sizes {
		if helps(size, missing) {
			chosen, missing = append(chosen, i), missing.Minus(size)
		}
	}
	for n := len(chosen) - 1; n >= 0; n-- {
		if size := sizes[chosen[n]]; !helps(size, missing.Plus(size)) {
			chosen, missing = slices.Delete(chosen, n, n+1), missing.Plus(size)
		}
	}
	return chosen
}
