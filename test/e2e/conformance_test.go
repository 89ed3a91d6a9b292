package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/internal/testenv"
)

// TestLimitsAsInDocker plays the story of test/compat/conformance that needs cgroups v2. The expected lines are those that
// real Docker Compose has printed for the same file.
func TestLimitsAsInDocker(t *testing.T) {
	testenv.Long(t)
	const story = "../compat/conformance/testdata/limits/"
	s := setup(t)
	text, err := os.ReadFile(story + "compose.yaml")
	if err != nil {
		t.Fatal(err)
	}
	docker, err := os.ReadFile(story + "docker.txt")
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "compose.yaml")
	if err := os.WriteFile(file, []byte(strings.Replace(string(text), "${IMAGES}/plain", plainImage, 1)), 0o644); err != nil {
		t.Fatal(err)
	}
	if r := s.mezzo(t, "up", "-f", file, "-p", "limits"); r.code != 0 {
		t.Errorf("mezzo up: %+v", r)
	}
	got := s.mezzo(t, "logs", "limits").stdout
	for want := range strings.Lines(string(docker)) {
		if want[0] != '#' && !strings.Contains(got, want) {
			t.Errorf("Docker answers %q, but mezzo:\n%s", want, got)
		}
	}
	if r := s.mezzo(t, "down", "limits"); r.code != 0 {
		t.Errorf("mezzo down: %+v", r)
	}
}
