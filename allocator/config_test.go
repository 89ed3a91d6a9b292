package allocator

import (
	"errors"
	"testing"

	"mezzo/api/errs"
)

// TestConfig checks that New rejects invalid configurations.
func TestConfig(t *testing.T) {
	for name, c := range map[string]Config{
		"negative refusal":    {MinRefuse: -1},
		"long refusal":        {MinRefuse: MaxRefuse + 1},
		"empty resource name": {FairSharingExcludedResourceNames: []string{""}},
	} {
		if _, err := New(c); !errors.Is(err, errs.Invalid) {
			t.Errorf("%s: got %v, want errs.Invalid", name, err)
		}
	}
}
