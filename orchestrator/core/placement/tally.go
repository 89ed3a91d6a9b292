package placement

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"mezzo/internal/sorted"
)

// Tally counts agents by the reason why they can't run a replica.
type Tally map[string]int

// String lists the reasons, the most common first: "not enough free mem (3 agents); draining (1 agent)".
func (t Tally) String() string {
	if len(t) == 0 {
		return "the cluster has no agents"
	}
	reasons := sorted.Keys(t)
	slices.SortStableFunc(reasons, func(a, b string) int { return cmp.Compare(t[b], t[a]) })
	for i, reason := range reasons {
		if t[reason] == 1 {
			reasons[i] = reason + " (1 agent)"
		} else {
			reasons[i] = fmt.Sprintf("%s (%d agents)", reason, t[reason])
		}
	}
	return strings.Join(reasons, "; ")
}
