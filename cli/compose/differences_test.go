package compose

import (
	"slices"
	"strings"
	"testing"
)

// TestDifferences checks which services get which rows.
func TestDifferences(t *testing.T) {
	const file = `
services:
  plain: {image: a}
  explicit: {image: a, restart: always, init: false, read_only: true, healthcheck: {disable: true}}
  files: {image: a, volumes: ["./data:/data"]}
  host: {image: a, network_mode: host}
`
	r, err := Load(t.Context(), Options{Dir: t.TempDir(), Files: []string{"-"}, Stdin: strings.NewReader(file)})
	if err != nil {
		t.Fatal(err)
	}
	got := map[string][]string{}
	for _, n := range r.Notes {
		if n.Outcome == Differs {
			got[n.Key] = append(got[n.Key], n.Service)
		}
	}
	for id, want := range map[string]string{
		"failed-tasks": "files host plain", "unhealthy-tasks": "files host plain", "own-files": "files host plain", "init": "files host plain",
		"rolling-updates": "explicit files host plain", "uploaded-paths": "files", "permissions": "host",
	} {
		if !slices.Equal(got[id], strings.Fields(want)) {
			t.Errorf("%s applies to %v, want %s", id, got[id], want)
		}
	}
}

// TestDifferencesAreComplete checks that each row has all its texts, a name of its own, and a line that fits a plan.
func TestDifferencesAreComplete(t *testing.T) {
	seen := map[string]bool{}
	for _, d := range differences {
		if slices.Contains([]string{d.id, string(d.reason), d.docker, d.mezzo, d.advice}, "") || seen[d.id] || len(d.mezzo) > 120 {
			t.Errorf("%q lacks a text, appears twice, or has more than 120 characters for the plan", d.id)
		}
		seen[d.id] = true
	}
}
