package tasktool

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"mezzo/api/errs"
)

func TestCheckOutputFindsLossInRotatedFile(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"stdout", "stdout.1", "stdout.2", "result"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("text"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if err := CheckOutputBelow(dir, "."); err != nil {
		t.Errorf("whole output: %v", err)
	}
	if err := os.Chmod(filepath.Join(dir, "stdout.2"), 0o644|fs.ModeSticky); err != nil {
		t.Fatal(err)
	}
	if err := CheckOutputBelow(dir, "."); !errors.Is(err, errs.Invalid) {
		t.Errorf("a copy of the sandbox: got %v", err)
	}
	if err := CheckOutputBelow(dir, "result"); err != nil {
		t.Errorf("a copy of another file: %v", err)
	}
}
