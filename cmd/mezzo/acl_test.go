package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestACL checks the exit code and the output of `mezzo acl test` and `mezzo acl actions`.
func TestACL(t *testing.T) {
	dir := t.TempDir()
	rules := filepath.Join(dir, "acls")
	credentials := filepath.Join(dir, "credentials")
	// The only rule lets no principal (NONE) run tasks as root. The only login is "web", whose
	// access level does not allow it to tear down the frameworks of other principals.
	for path, text := range map[string]string{
		rules:       `{"run_tasks": [{"principals": {"type": "NONE"}, "users": {"values": ["root"]}}]}`,
		credentials: `{"credentials": [{"principal": "web", "secret": "x", "access": "framework"}]}`,
	} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, row := range []struct {
		args string // after `mezzo acl`; test takes PRINCIPAL ACTION [OBJECT]
		code int
		want string // substring of stdout or stderr
	}{
		{"test --acls=" + rules + " ann run_tasks root", 1, `ann may not run_tasks for users "root": denied by rule 1 of run_tasks`},
		{"test --acls=" + rules + " ann run_tasks joe", 0, "no rule matches, and the rules are permissive"},
		{"test --credentials=" + credentials + " web teardown_frameworks ads --owner=ads", 1, "its access level is framework"},
		{"test --credentials=" + credentials + " nobody run_tasks joe", 1, `no principal "nobody"`},
		{"test --acls=" + rules + " ann no_such_action", 1, "mezzo acl actions"},
		{"actions", 0, "run_tasks"},
	} {
		var out bytes.Buffer
		code := run(process{
			args:   append([]string{"mezzo", "acl"}, strings.Fields(row.args)...),
			stdout: &out, stderr: &out, stdin: strings.NewReader(""),
		})
		if code != row.code || !strings.Contains(out.String(), row.want) {
			t.Errorf("mezzo acl %s: exit code %d, output %q; want %d with %q", row.args, code, out.String(), row.code, row.want)
		}
	}
}
