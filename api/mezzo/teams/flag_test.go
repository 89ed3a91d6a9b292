package teams

import "testing"

func TestAddFlag(t *testing.T) {
	for message, want := range map[string]string{
		"run `mezzo logs a/b`, or `mezzo rollback a`": "run `mezzo logs a/b --team eng/ml`, or `mezzo rollback a --team eng/ml`",
		"`mezzo run --image=box -- rm f`":             "`mezzo run --image=box --team eng/ml -- rm f`",
		"`mezzo volumes protect --all`":               "`mezzo volumes protect --all --team eng/ml`",
		"`mezzo recover h1`, `mezzo agents`":          "",
		"`mezzo volumes --all --filter h1`":           "",
		"`mezzo volumes rm x --team other`":           "",
		"`sudo mezzo doctor`, `restart: no`, `mezzo`": "",
		"a cut `mezzo logs a":                         "",
	} {
		if got := AddFlag(message, "eng/ml"); got != want && (want != "" || got != message) {
			t.Errorf("AddFlag(%q) = %q, want %q", message, got, want)
		}
	}
}
