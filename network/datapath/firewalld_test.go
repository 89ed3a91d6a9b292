package datapath

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestFirewalldIsSavedLater lets the command that saves the zone fail, as when a busy machine has made it time out.
func TestFirewalldIsSavedLater(t *testing.T) {
	dir := t.TempDir()
	const script = `#!/bin/sh
echo "${3:-runtime}" >>"$PATH/calls"
[ -z "$3" ] || exit "$SAVING"
`
	if err := os.WriteFile(filepath.Join(dir, "firewall-cmd"), []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	const without, with = "\n-N FWD_public\n", "\n-N FWD_public\n-A FORWARD_ZONES -i mz+ -g FWD_trusted\n"
	var f Firewall
	for _, step := range []struct {
		name, rules, saving, calls string
		fails                      bool
	}{
		{"the operator has chosen a zone", with, "0", "", false},
		{"saving fails", without, "1", "runtime --permanent", true},
		{"it fails again", with, "1", "--permanent", true},
		{"it succeeds", with, "0", "--permanent", false},
		{"nothing is left to do", with, "0", "", false},
		{"the operator has saved another zone", without, "18", "runtime --permanent", false},
		{"that zone stays", with, "18", "", false},
	} {
		t.Setenv("SAVING", step.saving)
		err := f.openFirewalld(t.Context(), []listing{{text: step.rules}})
		calls, _ := os.ReadFile(filepath.Join(dir, "calls")) // missing without a call
		_ = os.Remove(filepath.Join(dir, "calls"))
		if got := strings.Join(strings.Fields(string(calls)), " "); got != step.calls || (err != nil) != step.fails {
			t.Errorf("%s: got the calls %q and the error %v, want the calls %q", step.name, got, err, step.calls)
		}
	}
}
