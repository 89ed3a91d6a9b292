// Package bitset implements sets of small integers as bitmaps. The allocator numbers its clients (a
// client is a framework in one role), and stores sets of them this way.
package bitset

import (
	"iter"
	"math/bits"
	"slices"
)

// Set is a set of non-negative integers. The zero value is empty. Its memory grows with
// the largest integer in it. The integer i is bit i%64 of word i/64.
type Set []uint64

// Has reports whether i is in s.
func (s Set) Has(i int32) bool { return int(i/64) < len(s) && s[i/64]&(1<<(i%64)) != 0 }

// Add adds i to s.
func (s *Set) Add(i int32) {
	for int(i/64) >= len(*s) {
		*s = append(*s, 0)
	}
	(*s)[i/64] |= 1 << (i % 64)
}

// Remove removes i from s.
func (s Set) Remove(i int32) {
	if int(i/64) < len(s) {
		s[i/64] &^= 1 << (i % 64)
	}
}

// RemoveAll removes from s all integers that are in o.
func (s Set) RemoveAll(o Set) {
	for i := range min(len(s), len(o)) {
		s[i] &^= o[i]
	}
}

// Common returns the integers that are in both s and o. The caller may remove the current one.
func (s Set) Common(o Set) iter.Seq[int] {
	return func(yield func(int) bool) {
		for i := range min(len(s), len(o)) {
			for w := s[i] & o[i]; w != 0; w &= w - 1 {
				if !yield(i*64 + bits.TrailingZeros64(w)) {
					return
				}
			}
		}
	}
}

// IsEmpty reports whether s is empty.
func (s Set) IsEmpty() bool {
	return !slices.ContainsFunc(s, func(w uint64) bool { return w != 0 })
}

// Len returns the number of integers in s.
func (s Set) Len() int {
	n := 0
	for _, w := range s {
		n += bits.OnesCount64(w)
	}
	return n
}
