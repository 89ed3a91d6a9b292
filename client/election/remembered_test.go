package election_test

import (
	"path/filepath"
	"strings"
	"testing"

	"mezzo/client/election"
)

// TestRemember checks that learned masters outlive the process, but not a change of --master.
func TestRemember(t *testing.T) {
	path := filepath.Join(t.TempDir(), "masters.json")
	start := func(flag string) election.Detector {
		d, err := election.Parse(flag)
		if err != nil {
			t.Fatal(err)
		}
		return election.Remember(d, path)
	}
	if err := election.Learn(start("h1,h2,h3"), []string{"h5:5050", "h3:5050", "h4:5050"}); err != nil {
		t.Fatal(err)
	}
	for flag, want := range map[string]string{"h1,h2,h3": "h3:5050 h4:5050 h5:5050 h1:5050 h2:5050", "other": "other:5050"} {
		if got := strings.Join(election.Listed(start(flag)), " "); got != want {
			t.Errorf("--master=%s: masters = %s, want %s", flag, got, want)
		}
	}
}
