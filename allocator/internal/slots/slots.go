// Package slots assigns small, dense numbers to values, for use as bitset indexes, for example. A
// value keeps its number until it is removed, after which the number is reused.
package slots

// Slots is a slice of values with a free list. The zero value is empty and ready to use.
type Slots[T comparable] struct {
	list []T     // the values, indexed by number
	free []int32 // the numbers of removed values, for reuse
}

// Add adds v and returns its number.
func (s *Slots[T]) Add(v T) int32 {
	if last := len(s.free) - 1; last >= 0 {
		i := s.free[last]
		s.free, s.list[i] = s.free[:last], v
		return i
	}
	s.list = append(s.list, v)
	return int32(len(s.list) - 1)
}

// Remove removes the value with number i, which must be in use.
func (s *Slots[T]) Remove(i int32) {
	s.list[i] = *new(T)
	s.free = append(s.free, i)
}

// Set replaces the value with number i.
func (s *Slots[T]) Set(i int32, v T) { s.list[i] = v }

// At returns the value with number i.
func (s *Slots[T]) At(i int32) T { return s.list[i] }

// All returns the underlying slice, indexed by number. Unused slots hold the zero value. The caller
// must not modify the slice.
func (s *Slots[T]) All() []T { return s.list }
