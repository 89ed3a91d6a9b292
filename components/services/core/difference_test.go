package core

import (
	"testing"

	"mezzo/api/services/spec"
	"mezzo/components/services/core/admission"
)

func TestDifferencesShowShellCharacters(t *testing.T) {
	got := admission.Differences(&spec.Service{}, &spec.Service{Task: spec.Task{Command: []string{"a <in >&2", `\u003e`}}})
	if want := `["a <in >&2","\\u003e"]`; len(got) != 1 || got[0].New != want {
		t.Errorf("got %+v, want the new command %s", got, want)
	}
}
