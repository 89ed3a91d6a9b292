package cli

import "testing"

// TestFullAgentIDIsNotPrefix checks that the ID of an agent that is no longer listed does not
// select another agent whose number merely starts with the same digits.
func TestFullAgentIDIsNotPrefix(t *testing.T) {
	idWithoutName := func(id string) (string, string) { return id, "" }
	if got := matchRef("m-S1", []string{"m-S10"}, idWithoutName); len(got) > 0 {
		t.Errorf("m-S1 selects %v, want no match", got)
	}
}
