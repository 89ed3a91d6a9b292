package volume

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/agent/workdir"
	"mezzo/api/errs"
)

func openStore(workDir string) *Store {
	return Open(Config{WorkDir: workDir, Log: slog.New(slog.DiscardHandler)})
}

// TestNamed checks named volumes, as in docker's `--volume name:/path`, whose data is in
// volumes/named/@<role>/@<principal>/<name>/data. Each owner must get a separate directory, even if
// its role or principal contains slashes or "..", or is very long. The test also checks listing,
// removal, and the limit on disk space.
func TestNamed(t *testing.T) {
	dir := t.TempDir()
	s := openStore(dir)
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
		for range 2 { // reserveNamed is idempotent
			if err := s.reserveNamed(ownerDir, "db", nil); err != nil {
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

	// Removal rejects unsafe and unknown names. It moves a volume to a ".gone-*" directory, and deletes that.
	unused := func() error { return nil }
	for _, name := range []string{"", ".", "..", "../db", "../@me/db", "none"} {
		if err := s.Remove(t.Context(), owners[0], name, unused); !errors.Is(err, errs.NotFound) {
			t.Errorf("remove %q: got %v, want errs.NotFound", name, err)
		}
	}
	if err := s.Remove(t.Context(), owners[0], "db", unused); err != nil {
		t.Fatal(err)
	}
	if all, err := ListNamed(dir); err != nil || len(all) != len(owners)-1 {
		t.Errorf("%d volumes are left, %v", len(all), err)
	}
	if left, err := filepath.Glob(filepath.Join(dir, "volumes", "named", ".gone*")); err != nil || len(left) > 0 {
		t.Errorf("data remains after deletion: %q, %v", left, err)
	}

	// Requiring 101% of the disk to be free simulates a full disk.
	full := func() error { return errs.Exhausted }
	if err := s.reserveNamed(workdir.NamedVolumesDir(dir, owners[0]), "more", full); !errors.Is(err, errs.Exhausted) ||
		!strings.Contains(err.Error(), "mezzo volumes") {
		t.Errorf("on a full disk: got %v, want errs.Exhausted with a hint", err)
	}
}

// TestNamedVolumesAreShared lets one principal take all the volumes that it can, in several roles.
func TestNamedVolumesAreShared(t *testing.T) {
	defer func(total int64) { namedLimit.Total = total }(namedLimit.Total)
	namedLimit.Total = 40
	dir := t.TempDir()
	s := openStore(dir)
	for _, row := range []struct {
		principal string
		want      int
	}{{"greedy", 30}, {"second", 5}} {
		for i := 0; ; i++ {
			owner := workdir.Owner{Role: fmt.Sprint("r", i%3), Principal: row.principal}
			err := s.reserveNamed(workdir.NamedVolumesDir(dir, owner), fmt.Sprint(i), nil)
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

// TestSharedVolumeMode checks that only a new shared volume is opened to all users.
func TestSharedVolumeMode(t *testing.T) {
	path := filepath.Join(t.TempDir(), "volumes", "roles", "r", "v")
	if _, err := makePersistent(path); err != nil {
		t.Fatal(err)
	}
	for _, want := range []fs.FileMode{0o777, 0o770} {
		prepareErr := preparePersistent(path, true)
		st, err := os.Stat(path)
		if err := errors.Join(prepareErr, err, os.Chmod(path, 0o770)); err != nil { // the task changes the mode
			t.Fatal(err)
		}
		if got := st.Mode().Perm(); got != want {
			t.Errorf("mode %v, want %v", got, want)
		}
	}
}
