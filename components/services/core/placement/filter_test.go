package placement

import (
	"testing"

	"mezzo/api/services/spec"
	"mezzo/components/services/core/state"
)

func TestSharedPort(t *testing.T) {
	version := func(p spec.Port) *state.Version { return &state.Version{LocalPorts: []spec.Port{p}} }
	dns := version(spec.Port{Published: 53, HostIP: "10.0.0.1"})
	for other, want := range map[spec.Port]int{
		{Published: 53, HostIP: "10.0.0.1"}: 53,
		{Published: 53, HostIP: "10.0.0.2"}: 0,
		{Published: 53}:                     53,
		{Published: 53, UDP: true}:          0,
		{Published: 54}:                     0,
	} {
		if a, b := sharedPort(dns, version(other)), sharedPort(version(other), dns); a != want || b != want {
			t.Errorf("%+v: got %d and %d, want %d", other, a, b, want)
		}
	}
}
