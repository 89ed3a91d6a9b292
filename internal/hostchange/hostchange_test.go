package hostchange

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// TestRestore plays stories about one file. "-" is a missing file, and "crash" kills mezzo right after it has written 9.
func TestRestore(t *testing.T) {
	for story, want := range map[string]string{
		"operator:1 mezzo:2":                    "1",
		"operator:1 mezzo:2 mezzo:3":            "1",
		"operator:1 mezzo:2 operator:3":         "3",
		"operator:1 mezzo:2 operator:3 mezzo:4": "3",
		"operator:1 mezzo:2 mezzo:1 operator:2": "2",
		"operator:1 crash":                      "1",
		"operator:1 crash mezzo:2":              "1",
		"creates:1":                             "-",
		"creates:1 operator:2":                  "2",
		"mezzo:1":                               "-",
	} {
		path, notes := filepath.Join(t.TempDir(), "setting"), Notes(filepath.Join(t.TempDir(), "notes"))
		for step := range strings.FieldsSeq(story) {
			actor, value, _ := strings.Cut(step, ":")
			write := func() error { return os.WriteFile(path, []byte(value), 0o600) }
			switch actor {
			case "operator":
				_ = write()
			case "mezzo":
				_ = notes.Write(path, value)
			case "creates":
				_ = notes.Track(write, path)
			case "crash":
				done := make(chan struct{})
				go func() {
					defer close(done)
					_ = notes.Track(func() error { _ = overwrite(path, "9"); runtime.Goexit(); return nil }, path)
				}()
				<-done
			}
		}
		_, err := notes.Restore()
		got := "-"
		if text := read(path); text != nil {
			got = *text
		}
		if _, missing := os.Stat(string(notes)); got != want || err != nil || missing == nil {
			t.Errorf("%s: the file has %s, want %s (error %v; notes remain: %t)", story, got, want, err, missing == nil)
		}
	}
}
