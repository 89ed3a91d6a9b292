package main

import (
	"strings"
	"testing"

	"mezzo/internal/testenv"
)

// TestConfigCommands runs `mezzo config` on a file with a drop-in.
func TestConfigCommands(t *testing.T) {
	for _, row := range []struct {
		line, dropIn string
		code         int
		want         []string // in stdout or stderr; DIR is the directory of the files
	}{
		{"check master", `cluster="prod" # ours`, 0, []string{"master: ok (DIR/f, DIR/f.d/a.conf)\n"}},
		{"show master", `cluster="prod" # ours`, 0, []string{"cluster  prod   DIR/f.d/a.conf line 1\n", "port     1      DIR/f line 1\n"}},
		{"show master --all -o json", "zk=zk://u:s3cret@h/m\nquorum=1", 0, []string{`"value": "***"`, `"source": "default"`}},
		{"check master", "clustr=x\ncluster=a #b", 1, []string{"a.conf line 1: unknown flag", "\nmaster: DIR/f.d/a.conf line 2: #"}},
		{"check master", "quorum=2\nip=x\nacls=DIR/f\nstate_access=DIR/none", 1, []string{"--quorum", `ip "x"`, "acls:", "DIR/none"}},
		{"show master", "uploads_gc_delay=2hrs", 0, []string{"uploads_gc_delay  2hrs"}}, // a hidden flag is shown if it is set
		{"check agent", "", 0, []string{"agent: ok"}},
		{"check agent -o json", "resources=cpus\nattributes=a\nmaster=ftp://x\njoin=s3cret", 1,
			[]string{`"problems"`, "resources", "attribute", "unknown scheme", "not a join token"}},
		{"check", "", 1, []string{"name the daemon"}},
	} {
		m := testMachine{t: t, dir: t.TempDir()}
		m.write("f", "port=1")
		m.write("f.d/a.conf", strings.ReplaceAll(row.dropIn, "DIR", m.dir))
		var out testenv.Output
		args := strings.Fields("mezzo config " + row.line + " --config=" + m.dir + "/f")
		code := run(process{args: args, environ: []string{"MEZZO_PORT=x"}, stdout: &out, stderr: &out}) // units lack the caller's variables
		got := strings.ReplaceAll(out.String(), m.dir, "DIR")
		for _, want := range row.want {
			if code != row.code || !strings.Contains(got, want) || strings.Contains(got, "s3cret") {
				t.Errorf("%s with %q: got the exit code %d, want %d and %q in:\n%s", row.line, row.dropIn, code, row.code, want, got)
			}
		}
	}
}
