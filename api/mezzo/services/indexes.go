package services

import (
	"encoding/json"
	"fmt"
	"iter"
	"slices"
	"sort"
	"strconv"
	"strings"

	"mezzo/api/errs"
)

// MaxIndex is the highest index of an element of an array.
const MaxIndex = 9_999_999

// IndexSet is a set of indexes of an array's elements. Its JSON is a text such as "1,3,7-9,100-200:10", as for `mezzo run --array`.
// A request may also have a list of numbers.
type IndexSet struct {
	// runs are in ascending order, and don't overlap. Equal sets have equal runs. Copies of a set share them, so change only one copy.
	runs []indexRun
}

// indexRun has the indexes first, first+step and so on, up to last.
type indexRun struct {
	first, last, step int32 // step is 1 if first is last
	before            int32 // how many indexes the earlier runs have
}

func (r indexRun) len() int { return int((r.last-r.first)/r.step) + 1 }

// IndexesOf returns the set of some indexes from 0 to MaxIndex, which may be in any order.
func IndexesOf(indexes ...int) (s IndexSet) {
	for _, i := range slices.Compact(slices.Sorted(slices.Values(indexes))) {
		s.push(int32(i))
	}
	return s
}

// FirstIndexes returns the indexes from 0 to count-1.
func FirstIndexes(count int) (s IndexSet) {
	s.pushRun(0, int32(count-1), 1)
	return s
}

// push adds an index that is higher than all others.
func (s *IndexSet) push(i int32) {
	if len(s.runs) == 0 {
		s.runs = append(s.runs, indexRun{i, i, 1, 0})
		return
	}
	switch r := &s.runs[len(s.runs)-1]; {
	case r.first == r.last, i-r.last == r.step:
		r.step, r.last = i-r.last, i
	case r.len() == 2 && r.step > 1: // Two indexes are no pattern yet, so the second may begin one.
		next := indexRun{r.last, i, i - r.last, r.before + 1}
		r.last, r.step = r.first, 1
		s.runs = append(s.runs, next)
	default:
		s.runs = append(s.runs, indexRun{i, i, 1, int32(s.Len())})
	}
}

// pushRun is push for first, first+step and so on, up to at most last. It takes constant time.
func (s *IndexSet) pushRun(first, last, step int32) {
	for i := first; i <= last; i += step {
		s.push(i)
		if r := &s.runs[len(s.runs)-1]; r.step == step {
			r.last = last - (last-first)%step
			return
		}
	}
}

// pushBetween pushes the indexes of other from low to high.
func (s *IndexSet) pushBetween(other IndexSet, low, high int) {
	for _, r := range other.runs[other.find(low):] {
		skipped := (max(int32(low)-r.first, 0) + r.step - 1) / r.step
		s.pushRun(r.first+skipped*r.step, min(r.last, int32(high)), r.step)
	}
}

// find returns the number of the first run that does not end before an index.
func (s IndexSet) find(index int) int {
	return sort.Search(len(s.runs), func(i int) bool { return int(s.runs[i].last) >= index })
}

// IsZero reports whether the set is empty.
func (s IndexSet) IsZero() bool { return len(s.runs) == 0 }

// Len returns the number of indexes.
func (s IndexSet) Len() int {
	if s.IsZero() {
		return 0
	}
	r := s.runs[len(s.runs)-1]
	return int(r.before) + r.len()
}

// Ranges returns the number of ranges, to which the set's memory is proportional.
func (s IndexSet) Ranges() int { return len(s.runs) }

// Below returns how many of the indexes are lower than index.
func (s IndexSet) Below(index int) int {
	i := s.find(index)
	if i == len(s.runs) {
		return s.Len()
	}
	r := s.runs[i]
	return int(r.before + (int32(max(index, int(r.first)))-r.first+r.step-1)/r.step)
}

// At returns the index that has n lower ones. n must be less than Len.
func (s IndexSet) At(n int) int {
	r := s.runs[sort.Search(len(s.runs), func(i int) bool { return int(s.runs[i].before) > n })-1]
	return int(r.first + (int32(n)-r.before)*r.step)
}

// Has reports whether the set contains an index.
func (s IndexSet) Has(index int) bool {
	i := s.find(index)
	return i < len(s.runs) && index >= int(s.runs[i].first) && (int32(index)-s.runs[i].first)%s.runs[i].step == 0
}

// All returns the indexes in ascending order.
func (s IndexSet) All() iter.Seq[int] {
	return func(yield func(int) bool) {
		for _, r := range s.runs {
			for i := r.first; i <= r.last; i += r.step {
				if !yield(int(i)) {
					return
				}
			}
		}
	}
}

// From returns a new set with the indexes that are at least low.
func (s IndexSet) From(low int) (rest IndexSet) {
	rest.pushBetween(s, max(low, 0), MaxIndex)
	return rest
}

// Add adds an index from 0 to MaxIndex. It takes constant time if the index is the highest, and otherwise copies the ranges.
func (s *IndexSet) Add(index int) {
	if s.find(index) == len(s.runs) {
		s.push(int32(index))
		return
	}
	var next IndexSet
	next.pushBetween(*s, 0, index-1)
	next.push(int32(index))
	next.pushBetween(*s, index+1, MaxIndex)
	*s = next
}

// Remove removes an index, if the set has it. It copies the ranges.
func (s *IndexSet) Remove(index int) {
	if s.Has(index) {
		var next IndexSet
		next.pushBetween(*s, 0, index-1)
		next.pushBetween(*s, index+1, MaxIndex)
		*s = next
	}
}

// Union returns a new set with the indexes of both. It visits each index.
func (s IndexSet) Union(other IndexSet) IndexSet {
	return IndexesOf(slices.AppendSeq(slices.Collect(s.All()), other.All())...)
}

// Minus returns a new set with the indexes that other lacks. It visits each index of s.
func (s IndexSet) Minus(other IndexSet) (rest IndexSet) {
	for i := range s.All() {
		if !other.Has(i) {
			rest.push(int32(i))
		}
	}
	return rest
}

// String returns a list such as "1,3,7-9,100-200:10".
func (s IndexSet) String() string {
	var text []byte
	for _, r := range s.runs {
		switch {
		case r.step == 1 && r.first < r.last:
			text = fmt.Appendf(text, "%d-%d,", r.first, r.last)
		case r.len() > 4:
			text = fmt.Appendf(text, "%d-%d:%d,", r.first, r.last, r.step)
		default:
			for i := r.first; i <= r.last; i += r.step {
				text = append(strconv.AppendInt(text, int64(i), 10), ',')
			}
		}
	}
	return strings.TrimSuffix(string(text), ",")
}

// MarshalJSON writes the result of String.
func (s IndexSet) MarshalJSON() ([]byte, error) { return json.Marshal(s.String()) }

// UnmarshalJSON reads a text for ParseIndexes, an empty text, or a list of numbers.
func (s *IndexSet) UnmarshalJSON(data []byte) (err error) {
	var text string
	if json.Unmarshal(data, &text) == nil {
		if *s = (IndexSet{}); text != "" {
			*s, err = ParseIndexes(text)
		}
		return err
	}
	var list []int
	if err := json.Unmarshal(data, &list); err != nil {
		return err
	}
	if len(list) > MaxArray || slices.ContainsFunc(list, func(i int) bool { return i < 0 || i > MaxIndex }) {
		return fmt.Errorf("there can be %d indexes, from 0 to %d: %w", MaxArray, MaxIndex, errs.Invalid)
	}
	*s = IndexesOf(list...)
	return nil
}

// IndexList is a set of indexes. Its JSON is a list of numbers if there are at most 1,000, and otherwise a text such as "1-5000,7000".
type IndexList struct{ IndexSet }

// MarshalJSON writes a list of numbers, unless there are more than MaxListed.
func (l IndexList) MarshalJSON() ([]byte, error) {
	if l.Len() > MaxListed {
		return l.IndexSet.MarshalJSON()
	}
	return json.Marshal(slices.AppendSeq([]int{}, l.All()))
}

// ParseIndexes returns the indexes of a list such as "1,3,7-9,100-200:10". Its parts may overlap, and may be in any order.
//
// Errors: errs.Invalid, also for more than MaxArray indexes.
func ParseIndexes(list string) (s IndexSet, err error) {
	tooMany := fmt.Errorf("an array can have %d elements; submit several arrays: %w", MaxArray, errs.Invalid)
	var unordered []int
	for part := range strings.SplitSeq(strings.TrimSuffix(list, ","), ",") {
		first, last, step, ok := parseRange(part)
		switch {
		case !ok:
			return IndexSet{}, fmt.Errorf("%.40q is neither an index from 0 to %d, nor a range such as 7-9 or 0-100:10: %w",
				part, MaxIndex, errs.Invalid)
		case s.Len() > MaxArray, len(unordered)+(last-first)/step >= MaxArray:
			return IndexSet{}, tooMany
		case s.find(first) == len(s.runs):
			s.pushRun(int32(first), int32(last), int32(step))
		default:
			for i := first; i <= last; i += step {
				unordered = append(unordered, i)
			}
		}
	}
	if len(unordered) > 0 {
		s = IndexesOf(slices.AppendSeq(unordered, s.All())...)
	}
	if s.Len() > MaxArray {
		return IndexSet{}, tooMany
	}
	return s, nil
}

// parseRange parses FIRST[-LAST[:STEP]].
func parseRange(text string) (first, last, step int, ok bool) {
	ok = true
	number := func(text string) int {
		n, err := strconv.ParseUint(text, 10, 31)
		ok = ok && err == nil && n <= MaxIndex
		return int(n)
	}
	from, rest, isRange := strings.Cut(text, "-")
	first = number(from)
	last, step = first, 1
	if isRange {
		to, by, hasStep := strings.Cut(rest, ":")
		last = number(to)
		if hasStep {
			step = number(by)
		}
	}
	return first, last, step, ok && first <= last && step > 0
}

// FormatIndexes returns a list such as "1,3,7-9".
func FormatIndexes(indexes []int) string { return IndexesOf(indexes...).String() }

// All returns the indexes of all elements or ranks.
func (a *ArrayStatus) All() IndexSet {
	if a.Indexes.IsZero() {
		return FirstIndexes(a.Count)
	}
	return a.Indexes.IndexSet
}

// Has reports whether an element has an index.
func (a *ArrayStatus) Has(index int) bool {
	return a.Indexes.Has(index) || a.Indexes.IsZero() && index >= 0 && index < a.Count
}

// SplitElementID is the inverse of ElementID. ok is false if no element can have the ID.
func SplitElementID(id string) (array string, index int, ok bool) {
	dot := strings.LastIndexByte(id, '.')
	array = id[:max(dot, 0)]
	index, err := strconv.Atoi(id[dot+1:])
	return array, index, err == nil && ElementID(array, index) == id
}
