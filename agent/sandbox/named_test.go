package sandbox

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/agent/workdir"
	"mezzo/internal/errs"
)

// TestNamed checks that each owner gets a separate directory, even if its role or principal contains
// slashes or "..", or is very long. It also checks listing, removal, and the limits on disk space
// and on the number of volumes.
func TestNamed(t *testing.T) {
	dir := t.TempDir()
	owners := []workdir.Owner{
		{Role: "*", Principal: ""},
		{Role: "*", Principal: "me"},
		{Role: "eng/web", Principal: "a/../../b"},
		{Role: "eng", Principal: "web"},
		{Role: "eng web", Principal: ".."},
		{Role: strings.Repeat("x/", 200), Principal: strings.Repeat("é", 300)},
	}
	seen := make(map[string]bool)
	for _, o := range owners {
		ownerDir := workdir.Named(dir, o)
		if seen[ownerDir] || filepath.Dir(filepath.Dir(ownerDir)) != filepath.Join(dir, "volumes", "named") {
			t.Errorf("owner %q has the directory %q, which is misplaced or not unique", o, ownerDir)
		}
		seen[ownerDir] = true
		for range 2 {
			if err := EnsureNamed(dir, ownerDir, "db", 0); err != nil {
				t.Fatal(err)
			}
		}
		if err := os.WriteFile(filepath.Join(ownerDir, "db", "data"), []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if st, err := os.Stat(filepath.Join(dir, "volumes", "named")); err != nil || st.Mode().Perm() != 0o700 {
		t.Errorf("root of named volumes: got %v, %v; want mode 0700", st, err)
	}
	all, err := ListNamed(dir)
	if err != nil || len(all) != len(owners) {
		t.Fatalf("%d volumes, %v", len(all), err)
	}
	for _, v := range all {
		if len(v.Role) < 100 && workdir.Named(dir, v.Owner) != filepath.Dir(filepath.Dir(v.Path)) {
			t.Errorf("listed owner %q does not match the path %q", v.Owner, v.Path)
		}
	}
	for _, name := range []string{"", ".", "..", "../db", "none"} {
		if _, err := RemoveNamed(dir, owners[0], name); !errors.Is(err, errs.NotFound) {
			t.Errorf("remove %q: %v", name, err)
		}
	}
	deleteData, err := RemoveNamed(dir, owners[0], "db")
	if err != nil {
		t.Fatal(err)
	}
	if all, err := ListNamed(dir); err != nil || len(all) != len(owners)-1 { // unlisted even before the data is deleted
		t.Errorf("%d volumes are left, %v", len(all), err)
	}
	if err := deleteData(); err != nil {
		t.Error(err)
	}
	if left, err := filepath.Glob(filepath.Join(dir, "volumes", "named", ".gone*")); err != nil || len(left) > 0 {
		t.Errorf("data remains after deletion: %q, %v", left, err)
	}

	if err := EnsureNamed(dir, workdir.Named(dir, owners[0]), "more", 1.01); !errors.Is(err, errs.Exhausted) ||
		!strings.Contains(err.Error(), "mezzo volumes") {
		t.Errorf("on a full disk: %v", err)
	}
	for i := range MaxNamed {
		err = EnsureNamed(dir, workdir.Named(dir, owners[0]), fmt.Sprint("v", i), 0)
	}
	if !errors.Is(err, errs.Exhausted) {
		t.Errorf("creating more than %d volumes: got %v, want errs.Exhausted", MaxNamed, err)
	}
}
