package cli

import "testing"

// TestCompleteAgentIDIsNoPrefix checks that the ID of an agent that is no longer listed does not
// select another agent whose number merely starts with the same digits.
func TestCompleteAgentIDIsNoPrefix(t *testing.T) {
	if got := matchRef("m-S1", []string{"m-S10"}, func(id string) (string, string) { return id, "" }); len(got) > 0 {
		t.Errorf("m-S1 selects %v", got)
	}
}
