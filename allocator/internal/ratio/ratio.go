// Package ratio compares fractions exactly, without floating point. The allocator uses it to
// compare dominant shares.
package ratio

import (
	"cmp"
	"math/bits"
)

// Ratio is the fraction Num/Den. The zero value is 0.
//
// Invariant: if Den is 0, Num is 0 too.
type Ratio struct{ Num, Den uint64 }

// Compare returns -1, 0 or 1 if r is less than, equal to or greater than o.
func (r Ratio) Compare(o Ratio) int {
	if r.Num == 0 || o.Num == 0 { // Den may be 0 too, so cross-multiplying would not work
		return cmp.Compare(r.Num, o.Num)
	}
	// Cross-multiply in 128 bits, which can't overflow.
	hi1, lo1 := bits.Mul64(r.Num, o.Den)
	hi2, lo2 := bits.Mul64(o.Num, r.Den)
	return cmp.Or(cmp.Compare(hi1, hi2), cmp.Compare(lo1, lo2))
}

// CompareWeighted compares r/w with o/v. The weights w and v must be above 0.
func (r Ratio) CompareWeighted(w uint32, o Ratio, v uint32) int {
	if w == v || r.Num == 0 || o.Num == 0 {
		return r.Compare(o)
	}
	a := mul192(r.Num, o.Den, uint64(v))
	b := mul192(o.Num, r.Den, uint64(w))
	return cmp.Or(cmp.Compare(a[0], b[0]), cmp.Compare(a[1], b[1]), cmp.Compare(a[2], b[2]))
}

// mul192 returns x·y·z, most significant word first.
func mul192(x, y, z uint64) [3]uint64 {
	hi, lo := bits.Mul64(x, y)
	carry, low := bits.Mul64(lo, z)
	top, mid := bits.Mul64(hi, z)
	mid, c := bits.Add64(mid, carry, 0)
	return [3]uint64{top + c, mid, low}
}
