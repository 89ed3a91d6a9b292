package httpapi

import (
	"maps"
	"slices"
	"testing"

	"mezzo/access"
)

// TestEveryPathIsKnown checks that the master's routes match access.MasterPaths. A route that is
// missing there would reject all requests.
func TestEveryPathIsKnown(t *testing.T) {
	paths := slices.Collect(maps.Keys((&Server{}).routes()))
	for _, path := range paths {
		if _, ok := access.MasterPaths[path]; !ok {
			t.Errorf("access.MasterPaths has no %q", path)
		}
	}
	if len(paths) != len(access.MasterPaths) {
		t.Errorf("the master has %d paths, access.MasterPaths %d", len(paths), len(access.MasterPaths))
	}
}
