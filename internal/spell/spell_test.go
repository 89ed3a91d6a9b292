package spell_test

import (
	"testing"

	"mezzo/internal/spell"
)

// TestClosest checks that typos get a suggestion, that dissimilar words get none, and that the first
// word wins a tie. Closest allows one mistake per three bytes typed, rounded up. A mistake is an
// extra, missing or wrong letter, or two adjacent letters swapped.
func TestClosest(t *testing.T) {
	known := []string{"web", "work_dir", "isolation", "ip", "名前"}
	for typed, want := range map[string]string{
		"wbe": "web", "we": "web", "webb": "web", "web": "web", "bew": "", "x": "", "": "",
		"work-dir": "work_dir", "workdir": "work_dir", "WORK_DIR": "", "isolaton": "isolation", "ipp": "ip", "名": "名前",
	} {
		if got := spell.Closest(typed, known); got != want {
			t.Errorf("Closest(%q) = %q, want %q", typed, got, want)
		}
	}
	if got := spell.Closest("containerizers", []string{"containerd"}); got != "" {
		t.Errorf("Closest of a long word with five mistakes = %q, want none", got)
	}
	if got := spell.Closest("web", nil); got != "" {
		t.Errorf("Closest without known words = %q, want none", got)
	}
	if got := spell.Closest("ac", []string{"ab", "aa"}); got != "ab" {
		t.Errorf("Closest with a tie = %q, want the first word", got)
	}
}

// TestOneTypo checks that OneTypo tolerates one typo but no more.
func TestOneTypo(t *testing.T) {
	known := []string{"kill", "ps", "run", "agents"}
	for typed, want := range map[string]string{
		"psa": "ps", "rnu": "run", "agnets": "agents", "kil": "kill", "pull": "", "agetns": "agents", "up": "",
	} {
		if got := spell.OneTypo(typed, known); got != want {
			t.Errorf("OneTypo(%q) = %q, want %q", typed, got, want)
		}
	}
}
