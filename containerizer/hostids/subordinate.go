package hostids

import (
	"slices"
	"strconv"
	"strings"
)

// span is a range of IDs, from first to last inclusive.
type span struct{ first, last uint64 }

// parseSubordinate parses the text of /etc/subuid or /etc/subgid. Each line, "user:first:count",
// grants a user of the host a range of IDs for containers of their own. Malformed lines are skipped.
//
// Source: subuid(5).
func parseSubordinate(text string) (all []span) {
	for line := range strings.Lines(text) {
		parts := strings.Split(strings.TrimSpace(line), ":")
		if len(parts) != 3 {
			continue
		}
		first, err := strconv.ParseUint(parts[1], 10, 32)
		count, err2 := strconv.ParseUint(parts[2], 10, 32)
		if err == nil && err2 == nil && count > 0 {
			all = append(all, span{first, first + count - 1})
		}
	}
	return all
}

// overlaps reports whether a container's ID range, [first, first+Size), overlaps any of the spans.
func overlaps(first uint32, spans []span) bool {
	return slices.ContainsFunc(spans, func(s span) bool {
		return uint64(first) <= s.last && s.first < uint64(first)+Size
	})
}
