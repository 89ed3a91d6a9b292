package containerizer

import (
	"context"
	"errors"
	"os"
	"testing"
	"testing/fstest"

	"mezzo/internal/lanes"
)

// refiller is a SeedKeeper whose Refill is a function.
type refiller func() error

func (f refiller) Refill(context.Context, Mount, bool, Unpack) error { return f() }
func (refiller) Filling(context.Context, Mount, string) error        { return nil }

// TestInterruptedFillEndsFirst has the volume that a crash in the last step of its first fill leaves. The next launch may have another
// bundle, so its SeedKeeper must find exactly the files of the first one.
func TestInterruptedFillEndsFirst(t *testing.T) {
	dir, seen := t.TempDir(), errors.New("the keeper has seen the volume")
	if err := os.CopyFS(dir, fstest.MapFS{"a": {}, ".mezzo-copied/b": {}}); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(dir+"/.mezzo-copied", 0o750); err != nil {
		t.Fatal(err)
	}
	keeper := refiller(func() error {
		if files, _ := os.ReadDir(dir); len(files) != 2 || files[0].Name() != "a" || files[1].Name() != "b" {
			t.Errorf("the volume has %v", files)
		}
		if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != 0o750 {
			t.Errorf("the volume lacks the mode of its bundle: %v", err)
		}
		return seen
	})
	err := bundleStore{seeding: lanes.New(1)}.seedOne(t.Context(), &Spec{SeedKeeper: keeper}, Mount{Source: dir, Seed: "other"}, account{})
	if !errors.Is(err, seen) {
		t.Error(err)
	}
}
