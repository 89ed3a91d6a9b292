package gang

import (
	"strings"
	"testing"

	"mezzo/api/network/request"
	api "mezzo/api/services"
)

// Each rank of each attempt has a valid name of its own, whatever the ID of its gang.
func TestHostname(t *testing.T) {
	seen := map[string]bool{}
	for _, id := range []string{"train", "Train", "train.py", "train_py", strings.Repeat("a", maxStem), strings.Repeat("a", 124)} {
		for _, rank := range []int{0, api.MaxGang - 1} {
			for _, restarts := range []int{0, 1, api.MaxRestarts} {
				name := Hostname(id, rank, restarts)
				if err := request.CheckName("name", name); err != nil || seen[name] || strings.ContainsAny(name, "._") {
					t.Errorf("rank %d of %s is %q after %d restarts; seen before: %t; %v", rank, id, name, restarts, seen[name], err)
				}
				seen[name] = true
			}
		}
	}
}
