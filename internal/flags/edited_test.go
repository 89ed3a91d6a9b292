package flags_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"mezzo/internal/flags"
)

// TestEdited starts a program, and edits its files in ways that need a restart, and in ways that don't.
func TestEdited(t *testing.T) {
	newSet := func() *flags.Set {
		s := flags.New()
		s.Int(new(5), "files", "")
		s.Int(new(0), "port", "")
		s.Duration(new(time.Duration), "wait", "")
		s.Secret(new(string), "key", "")
		return s
	}
	const first = "wait=60secs\nport=1\nkey=file://DIR/key\n"
	for _, row := range []struct{ file, text, want string }{
		{"conf", "# the same\nkey=file://DIR/key\nwait=1mins\nfiles=5\n", ""},
		{"conf.d/a.conf", "port=3", ""}, // the command line overrides it
		{"conf.d/a.conf", "files=6\nwait=1s", "files wait"},
		{"conf", "key=file://DIR/key", "wait"},
		{"key", "new", "key"},
		{"conf.d/a.conf", "files=many", "invalid"},
		{"conf.d/a.conf", "flies=1", "invalid"},
	} {
		dir := t.TempDir()
		write := func(name, text string) {
			_ = os.Mkdir(filepath.Join(dir, "conf.d"), 0o700)
			if err := os.WriteFile(filepath.Join(dir, name), []byte(strings.ReplaceAll(text, "DIR", dir)), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		write("conf", first)
		write("key", "old")
		running := newSet()
		if _, err := running.Parse([]string{"--port=2", "--config=" + dir + "/conf"}, nil); err != nil {
			t.Fatal(err)
		}
		write(row.file, row.text)
		names, err := running.Edited(newSet())
		if err != nil {
			names = []string{"invalid"}
		}
		if got := strings.Join(names, " "); got != row.want {
			t.Errorf("%+v: got %q, %v", row, got, err)
		}
	}
}
