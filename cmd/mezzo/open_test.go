package main

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"mezzo/access/authority"
	"mezzo/access/guard"
	"mezzo/internal/flags"
)

// TestOpenOrClosed checks how a server decides whether to require logins and TLS (closed) or not
// (open). Flags decide first. Without them, a server that has run in its work_dir before stays as it
// was. In a new work_dir, a program named mesos-* is open and any other is closed. An explicit
// authentication flag is never overridden.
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
	// A master that has run leaves "log" in its work_dir, and an agent leaves "meta". A closed
	// server also leaves "identity", with its certificate. ranOpen and ranClosed are work_dirs of
	// masters.
	fresh := dirWith()
	ranOpen := dirWith("log")
	ranClosed := dirWith("log", "identity")
	agentRanOpen := dirWith("meta")
	for _, row := range []struct {
		name, workDir string
		args          []string
		wantOpen      bool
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
		{"mezzo agent", ranOpen, nil, false},       // only a master has run here, so the work_dir is new to an agent
		{"mezzo master", agentRanOpen, nil, false}, // and vice versa
		{"mezzo agent", fresh, []string{"--join=x", "--insecure"}, true},
	} {
		f := flags.New()
		var open openConfig
		var secure secureConfig
		var g guard.Config
		open.add(f, row.name)
		secure.add(f)
		// Every case explicitly turns off logins for reads, which resolve must respect.
		f.Bool(&g.Login.Read, "authenticate_http_readonly", "Unused help text.")
		if _, err := f.Parse(append(row.args, "--no-authenticate_http_readonly"), nil); err != nil {
			t.Fatal(err)
		}
		kind := authority.Master
		if row.name == "mezzo agent" {
			kind = authority.Agent
		}
		open.resolve(f, kind, row.workDir, &secure, &g)
		label := fmt.Sprintf("%s %v in %s", row.name, row.args, row.workDir)
		if open.insecure != row.wantOpen {
			t.Errorf("%s: open = %v, want %v", label, open.insecure, row.wantOpen)
		}
		if warns := open.warning(g) != ""; warns != row.wantOpen {
			t.Errorf("%s: warns = %v, want %v", label, warns, row.wantOpen)
		}
		wantClosed := !row.wantOpen
		if g.Login.Write != wantClosed {
			t.Errorf("%s: writes require a login = %v, want %v", label, g.Login.Write, wantClosed)
		}
		if wantClosed && !secure.enabled {
			t.Errorf("%s: TLS is off on a closed server", label)
		}
		if g.Login.Read {
			t.Errorf("%s %v: --no-authenticate_http_readonly was overridden", row.name, row.args)
		}
	}
}
