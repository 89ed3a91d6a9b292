package cmdutil

import (
	"testing"
)

// TestParseMiB checks that ParseMiB converts unit suffixes to MiB.
func TestParseMiB(t *testing.T) {
	for text, want := range map[string]float64{
		"64": 64, "64MiB": 64, "64m": 64, "1.5GiB": 1536, "1g": 1024, "512K": 0.5, "1T": 1 << 20, "1048576B": 1,
	} {
		if got, err := ParseMiB("--mem", text); err != nil || got != want {
			t.Errorf("parseMiB(%q) = %v, %v; want %v", text, got, err, want)
		}
	}
}
