//mezzo:pure file

package cores

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"mezzo/api/errs"
)

// maxCPUs is the most that Linux supports.
const maxCPUs = 8192

// Set has the numbers of some CPUs in ascending order, each once. Its methods never modify it.
type Set []int

// Parse reads a list in the kernel's format, such as "0-3,8".
//
// Errors: errs.Invalid.
func Parse(list string) (Set, error) {
	var has [maxCPUs]bool
	end := 0
	for part := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == ',' || r == '\n' }) {
		from, to, isRange := strings.Cut(part, "-")
		if !isRange {
			to = from
		}
		first, firstErr := strconv.Atoi(from)
		last, lastErr := strconv.Atoi(to)
		if firstErr != nil || lastErr != nil || first > last || last >= maxCPUs {
			return nil, fmt.Errorf("%.40q is not a list of CPUs such as 0-3,8: %w", list, errs.Invalid)
		}
		for cpu := first; cpu <= last; cpu++ {
			has[cpu] = true
		}
		end = max(end, last+1)
	}
	var s Set
	for cpu := range end {
		if has[cpu] {
			s = append(s, cpu)
		}
	}
	return s, nil
}

// String returns the set in the kernel's format.
func (s Set) String() string {
	var parts []string
	for first := 0; first < len(s); {
		last := first
		for last+1 < len(s) && s[last+1] == s[last]+1 {
			last++
		}
		part := strconv.Itoa(s[first])
		if last > first {
			part += "-" + strconv.Itoa(s[last])
		}
		parts = append(parts, part)
		first = last + 1
	}
	return strings.Join(parts, ",")
}

// Has reports whether s contains a CPU.
func (s Set) Has(cpu int) bool {
	_, found := slices.BinarySearch(s, cpu)
	return found
}

// Overlaps reports whether s and o have a CPU in common.
func (s Set) Overlaps(o Set) bool { return slices.ContainsFunc(s, o.Has) }

// Minus returns the CPUs of s that are not in o.
func (s Set) Minus(o Set) Set { return slices.DeleteFunc(slices.Clone(s), o.Has) }

// Intersect returns the CPUs that are in both sets.
func (s Set) Intersect(o Set) Set { return s.Minus(s.Minus(o)) }

// Union returns the CPUs that are in any of the sets.
func Union(sets ...Set) Set {
	all := slices.Concat(sets...)
	slices.Sort(all)
	return slices.Compact(all)
}
