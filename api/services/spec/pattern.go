package spec

import "regexp/syntax"

const (
	// maxValueBytes limits the value of a Constraint.
	maxValueBytes = 256
	// maxPatternSize limits Placement.PatternSize. Without it, 256 bytes could compile into 10 MB.
	maxPatternSize = 1000
)

// PatternSize returns the number of operators, characters and character ranges in the regular expressions of p, with
// their repetitions written out. It is proportional to the memory that they need. Invalid expressions don't count.
func (p *Placement) PatternSize() (size int) {
	for _, k := range p.Constraints {
		if k.Operator != Like && k.Operator != Unlike || len(k.Value) > maxValueBytes || size > maxPatternSize {
			continue
		}
		if re, err := syntax.Parse(k.Value, syntax.Perl); err == nil {
			size += sizeOf(re)
		}
	}
	return size
}

func sizeOf(re *syntax.Regexp) int {
	size := 1 + len(re.Rune)
	if re.Op == syntax.OpCharClass {
		size = max(len(re.Rune)/2, 1)
	}
	for _, sub := range re.Sub {
		size += sizeOf(sub)
	}
	if re.Op == syntax.OpRepeat { // the parser allows 1000 copies in all
		size *= max(re.Min, re.Max, 1)
	}
	return size
}
