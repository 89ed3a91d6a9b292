package node

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestRaise(t *testing.T) {
	path := filepath.Join(t.TempDir(), "max")
	if err := raise(path, 5000); err != nil {
		t.Errorf("a kernel without the table: %v", err)
	}
	for before, want := range map[string]string{"4096\n": "5000\n", "9000\n": "9000\n", "10\t20\t9000\n": "5000\t5000\t9000\n"} {
		err := errors.Join(os.WriteFile(path, []byte(before), 0o600), raise(path, 5000))
		if got, _ := os.ReadFile(path); err != nil || string(got) != want {
			t.Errorf("%q became %q (%v), want %q", before, got, err, want)
		}
	}
}
