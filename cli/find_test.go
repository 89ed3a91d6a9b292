package cli

import "testing"

// TestFullAgentIDIsNotPrefix checks an exception to the rule that users may abbreviate an ID to a
// prefix. m-S1 is a complete agent ID, so it must not select m-S10, even if m-S1 is no longer
// listed.
func TestFullAgentIDIsNotPrefix(t *testing.T) {
	idWithoutName := func(id string) (string, string) { return id, "" }
	if got := matchRef("m-S1", []string{"m-S10"}, idWithoutName); len(got) > 0 {
		t.Errorf("m-S1 selects %v, want no match", got)
	}
}
