package ratio

import (
	"math"
	"math/big"
	"testing"

	"pgregory.net/rapid"
)

// TestCompareIsExact checks Compare and CompareWeighted against big.Rat, for random operands of up
// to 63 bits.
func TestCompareIsExact(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		num := rapid.Uint64Range(0, math.MaxInt64)
		a := Ratio{Num: num.Draw(t, "a.Num"), Den: 1 + num.Draw(t, "a.Den")}
		b := Ratio{Num: num.Draw(t, "b.Num"), Den: 1 + num.Draw(t, "b.Den")}
		// v and w are the weights of a and b. Like the denominators, they must not be 0.
		v := 1 + rapid.Uint32Max(math.MaxUint32-1).Draw(t, "v")
		w := 1 + rapid.Uint32Max(math.MaxUint32-1).Draw(t, "w")
		// rat returns s divided by the weight w.
		rat := func(s Ratio, w uint32) *big.Rat {
			x := new(big.Rat).SetFrac(new(big.Int).SetUint64(s.Num), new(big.Int).SetUint64(s.Den))
			return x.Quo(x, big.NewRat(int64(w), 1))
		}
		if got, want := a.CompareWeighted(v, b, w), rat(a, v).Cmp(rat(b, w)); got != want {
			t.Fatalf("%v/%d and %v/%d compare %d, want %d", a, v, b, w, got, want)
		}
		if got, want := a.Compare(b), rat(a, 1).Cmp(rat(b, 1)); got != want {
			t.Fatalf("%v and %v compare %d, want %d", a, b, got, want)
		}
	})
}
