package volume

import (
	"os"
	"path/filepath"
	"testing"
)

// TestFindEngine checks that buildah does not count: it can build images, but has no containers of a Compose project.
func TestFindEngine(t *testing.T) {
	for name, counts := range map[string]bool{"docker": true, "podman": true, "buildah": false} {
		path := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(path, nil, 0o755); err != nil {
			t.Fatal(err)
		}
		if _, err := findEngine(func(string) string { return path }); (err == nil) != counts {
			t.Errorf("with %s, got the error %v; want success: %v", name, err, counts)
		}
	}
}
