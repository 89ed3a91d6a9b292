package etcfiles

import (
	"os"
	"path/filepath"
	"testing"
)

// TestRefresh replaces the host's files, and reads the copies through hard links, which pin an inode
// as a bind mount does.
func TestRefresh(t *testing.T) {
	dir, etc, mounts := t.TempDir(), t.TempDir(), t.TempDir()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	replace := func(name, text string) {
		must(os.WriteFile(etc+"/new", []byte(text), 0o644))
		must(os.Rename(etc+"/new", filepath.Join(etc, name)))
	}
	s := New(dir, etc)
	expect := func(name, want string) {
		t.Helper()
		must(s.Refresh())
		if got, err := os.ReadFile(filepath.Join(mounts, name)); string(got) != want {
			t.Errorf("%s has %q, %v; want %q", name, got, err, want)
		}
	}
	replace(ResolvConf, "nameserver 127.0.0.153\nsearch\thost\n")
	must(s.Write("c", "web", Overrides{Hosts: []string{"::1 db"}, DNS: DNS{Search: []string{"own"}}}, -1))
	for _, name := range []string{Hostname, Hosts, ResolvConf} {
		must(os.Link(s.Path("c", name), filepath.Join(mounts, name)))
	}
	expect(Hostname, "web\n")
	expect(ResolvConf, "nameserver 127.0.0.153\nsearch own\n")

	replace(Hosts, "::1 localhost")
	expect(Hosts, "::1 localhost\n::1 db\n")

	must(os.Remove(filepath.Join(etc, ResolvConf)))
	expect(ResolvConf, "nameserver 127.0.0.153\nsearch own\n")

	// The host changes while the agent is down, and the container has edited one file.
	must(os.WriteFile(filepath.Join(mounts, Hosts), []byte("edited\n"), 0o644))
	replace(Hosts, "::1 other\n")
	replace(ResolvConf, "nameserver ::1\n")
	s = New(dir, etc)
	expect(ResolvConf, "nameserver ::1\nsearch own\n")
	expect(Hosts, "edited\n")
}
