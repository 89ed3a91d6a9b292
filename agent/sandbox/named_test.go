package sandbox

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/agent/workdir"
	"mezzo/api/errs"
)

// TestNamed checks named volumes, as in docker's `--volume name:/path`, whose data is in
// volumes/named/@<role>/@<principal>/<name>/data. Each owner must get a separate directory, even if
// its role or principal contains slashes or "..", or is very long. The test also checks listing,
// removal, and the limit on disk space.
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
		ownerDir := workdir.NamedVolumesDir(dir, o)
		if seen[ownerDir] {
			t.Errorf("owner %q shares the directory %q with another owner", o, ownerDir)
		}
		if filepath.Dir(filepath.Dir(ownerDir)) != filepath.Join(dir, "volumes", "named") {
			t.Errorf("owner %q has the directory %q, which is not two levels below volumes/named", o, ownerDir)
		}
		seen[ownerDir] = true
		if err := CheckNamed(ownerDir, "db"); !errors.Is(err, errs.NotFound) {
			t.Errorf("CheckNamed before the volume exists: got %v, want not found", err)
		}
		for range 2 { // EnsureNamed is idempotent
			if err := EnsureNamed(dir, ownerDir, "db", 0 /* minFree */); err != nil {
				t.Fatal(err)
			}
		}
		if err := os.WriteFile(filepath.Join(ownerDir, "db", "data"), []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := CheckNamed(ownerDir, "db"); err != nil {
			t.Error(err)
		}
	}
	if st, err := os.Stat(filepath.Join(dir, "volumes", "named")); err != nil || st.Mode().Perm() != 0o700 {
		t.Errorf("root of named volumes: got %v, %v; want mode 0700", st, err)
	}

	// Listing recovers each owner from the path, except for the very long one, whose name is shortened.
	all, err := ListNamed(dir)
	if err != nil || len(all) != len(owners) {
		t.Fatalf("ListNamed returned %d volumes, %v; want %d", len(all), err, len(owners))
	}
	for _, v := range all {
		ownerDir := filepath.Dir(filepath.Dir(v.Path)) // strips <name>/data
		if len(v.Role) < 100 && workdir.NamedVolumesDir(dir, v.Owner) != ownerDir {
			t.Errorf("listed owner %q does not match the path %q", v.Owner, v.Path)
		}
	}

	// Removal rejects unsafe and unknown names. It moves a volume to a ".gone-*" directory, which the
	// returned function deletes.
	for _, name := range []string{"", ".", "..", "../db", "../@me/db", "none"} {
		if _, err := RemoveNamed(dir, owners[0], name); !errors.Is(err, errs.NotFound) {
			t.Errorf("remove %q: got %v, want errs.NotFound", name, err)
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

	// Requiring 101% of the disk to be free simulates a full disk.
	if err := EnsureNamed(dir, workdir.NamedVolumesDir(dir, owners[0]), "more", 1.01); !errors.Is(err, errs.Exhausted) ||
		!strings.Contains(err.Error(), "mezzo volumes") {
		t.Errorf("on a full disk: got %v, want errs.Exhausted with a hint", err)
	}
}

// TestNamedVolumesAreShared lets one principal take all the volumes that it can, in several roles.
func TestNamedVolumesAreShared(t *testing.T) {
	defer func(total int64) { namedLimit.Total = total }(namedLimit.Total)
	namedLimit.Total = 40
	dir := t.TempDir()
	for _, row := range []struct {
		principal string
		want      int
	}{{"greedy", 30}, {"second", 5}} {
		for i := 0; ; i++ {
			owner := workdir.Owner{Role: fmt.Sprint("r", i%3), Principal: row.principal}
			err := EnsureNamed(dir, workdir.NamedVolumesDir(dir, owner), fmt.Sprint(i), 0)
			if err == nil {
				continue
			}
			if i != row.want || !errors.Is(err, errs.Exhausted) || !strings.Contains(err.Error(), row.principal) {
				t.Errorf("%s got %d volumes, want %d: %v", row.principal, i, row.want, err)
			}
			break
		}
	}
}
