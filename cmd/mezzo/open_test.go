package main

import (
	"os"
	"path/filepath"
	"testing"

	"mezzo/access/authority"
	"mezzo/access/guard"
	"mezzo/internal/flags"
)

// TestOpenOrClosed checks how a server decides whether to require logins and TLS (closed) or not
// (open). Flags take precedence over the contents of work_dir, which take precedence over the
// program name. An explicit authentication flag is never overridden.
func TestOpenOrClosed(t *testing.T) {
	dirWith := func(names ...string) string {
		d := t.TempDir()
		for _, name := range names {
			if err := os.Mkdir(filepath.Join(d, name), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		return d
	}
	fresh, ranOpen, ranClosed := dirWith(), dirWith("log"), dirWith("log", "identity")
	agentRanOpen := dirWith("meta")
	for _, row := range []struct {
		name, workDir string
		args          []string
		open          bool
	}{
		{"mesos-master", fresh, nil, true},
		{"mesos-master", fresh, []string{"--no-insecure"}, false},
		{"mesos-master", fresh, []string{"--tls"}, false},
		{"mesos-master", ranClosed, nil, false},
		{"mezzo master", ranOpen, nil, true},
		{"mezzo master", ranOpen, []string{"--no-insecure"}, false},
		{"mezzo master", ranClosed, nil, false},
		{"mezzo master", ranClosed, []string{"--insecure"}, true},
		{"mezzo agent", agentRanOpen, nil, true},
		{"mezzo agent", agentRanOpen, []string{"--join=x"}, false},
		{"mezzo agent", ranOpen, nil, false}, // a master's work_dir
		{"mezzo master", agentRanOpen, nil, false},
		{"mezzo agent", fresh, []string{"--join=x", "--insecure"}, true},
	} {
		f := flags.New()
		var open openConfig
		var secure secureConfig
		var g guard.Config
		open.add(f, row.name)
		secure.add(f)
		f.Bool(&g.Login.Read, "authenticate_http_readonly", "Whether.")
		if _, err := f.Parse(append(row.args, "--no-authenticate_http_readonly"), nil); err != nil {
			t.Fatal(err)
		}
		kind := authority.Master
		if row.name == "mezzo agent" {
			kind = authority.Agent
		}
		open.resolve(f, kind, row.workDir, &secure, &g)
		if open.insecure != row.open || (open.warning(g) != "") != row.open || g.Login.Write == row.open || !row.open && !secure.enabled {
			t.Errorf("%s %v in %s: open=%v, logins %+v, TLS %v", row.name, row.args, row.workDir, open.insecure, g.Login, secure.enabled)
		}
		if g.Login.Read {
			t.Errorf("%s %v: --no-authenticate_http_readonly was overridden", row.name, row.args)
		}
	}
}
