package cmdutil

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"mezzo/internal/bundle"
)

// `mezzo cp` puts an ignore file among the results, and no line of the outer file can undo that.
func TestHintNamesInnerIgnoreFiles(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{".mezzoignore": "!results/0\n", "results/.mezzoignore": "*\n", "results/0/score": "1"} {
		file := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	a, err := bundle.PackProject(dir, bundle.ProjectOptions{})
	if err != nil {
		t.Fatal(err)
	}
	a.Source = "here"
	got := ""
	ReportLeftOut(a, func(format string, args ...any) { got += fmt.Sprintf(format, args...) }, t.Errorf)
	if want := "ignored in here: results/; a line !PATH in .mezzoignore uploads one, unless it is excluded by results/.mezzoignore"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
