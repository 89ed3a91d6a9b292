package runner

import (
	"testing"

	"mezzo/agent/core"
)

func TestIncompleteResultsAreNotSealed(t *testing.T) {
	for _, lacksFiles := range []bool{false, true} {
		sealed := false
		h := &resultsHook{seal: func(string) error { sealed = true; return nil }}
		h.add("c", core.Owner{OneOff: true})
		h.exited(t.Context(), &core.Exited{Container: "c", LacksFiles: lacksFiles})
		if sealed == lacksFiles {
			t.Errorf("the sandbox lacks files: %t; it is sealed: %t", lacksFiles, sealed)
		}
	}
}
