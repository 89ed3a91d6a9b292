package main

import (
	"strings"
	"testing"

	"mezzo/cli"
)

func TestCommands(t *testing.T) {
	home := t.TempDir()
	env := func(name string) string { return map[string]string{"HOME": home}[name] }
	for _, c := range []struct {
		line string
		code int
		want string
	}{
		{"", 0, "Run an application"},
		{"version", 0, "mezzo unknown"},
		{"-p shop up --help", 0, "Compose"},
		{"context ls", 0, "local"},
		{"acl actions", 0, "ACTION"},
		{"master --work_dir=/tmp/m", 1, "`mezzo master` needs Linux"},
		{"agent", 1, "`mezzo agent` needs Linux"},
		{"admin replog status", 1, "`mezzo admin replog` needs Linux"},
	} {
		var out strings.Builder
		code := run(strings.Fields(c.line), cli.Deps{Env: env, Stdout: &out, Stderr: &out})
		if code != c.code || !strings.Contains(out.String(), c.want) {
			t.Errorf("mezzo %s: want the exit code %d and %q, got %d and:\n%s", c.line, c.code, c.want, code, &out)
		}
	}
}
