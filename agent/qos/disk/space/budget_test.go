package space

import (
	"maps"
	"testing"
)

func TestExcess(t *testing.T) {
	stored := map[string]int64{"small": 10, "medium": 50, "large": 140}
	for spare, want := range map[int64]map[string]int64{
		400:  {},
		200:  {"large": 50},
		0:    {"large": 107, "medium": 18},
		-300: stored, // tasks need more than all copies have
	} {
		if got := Excess(stored, Budget(200, spare)); !maps.Equal(got, want) {
			t.Errorf("with %d spare, the excess is %v, want %v", spare, got, want)
		}
	}
}
