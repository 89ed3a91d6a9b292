package netns

import (
	"fmt"
	"path/filepath"
	"strings"
)

// Shell runs command lines on a host, in Network.Dir. In them, "mezzo" is Network.Binary.
type Shell struct {
	Host         *Host
	Name, Secret string // of its login, if it comes from AddUser

	setup string // commands that precede each line
}

// Shell returns a shell with the host's home directory. It knows no master until it logs in.
func (h *Host) Shell() Shell {
	return Shell{Host: h, setup: fmt.Sprintf(`cd '%s'; mezzo() { '%s' "$@"; }; `, h.net.Dir, h.net.Binary)}
}

// AddUser runs `mezzo user add name flags…`, and returns a shell on a host that is logged in as the new user. Its
// home directory is home/NAME in Network.Dir.
func (c *Cluster) AddUser(on *Host, name string, flags ...string) Shell {
	c.t.Helper()
	s := on.Shell().With("HOME=" + filepath.Join(c.Dir, "home", name))
	s.Name = name
	s.Secret = strings.TrimSpace(c.Mezzo(append([]string{"user", "add", name}, flags...)...))
	s.Succeeds(fmt.Sprintf("echo %s | mezzo login --master=%s --ca_cert=authority.crt %s", s.Secret, c.MasterList, name))
	return s
}

// AddTeam adds a team and its only member, both with this name, and returns a shell like AddUser.
func (c *Cluster) AddTeam(on *Host, name string) Shell {
	c.t.Helper()
	c.Mezzo("team", "add", name)
	return c.AddUser(on, name, "--team="+name)
}

// With returns a shell that has one more environment variable, given as NAME=VALUE.
func (s Shell) With(variable string) Shell {
	s.setup += "export '" + variable + "'; "
	return s
}

// Spawn starts a command line.
func (s Shell) Spawn(line string) *Process { return s.Host.Spawn("sh", "-c", s.setup+line) }

// SpawnMezzo starts `mezzo args…`.
func (s Shell) SpawnMezzo(args ...string) *Process {
	return s.Host.Spawn(append([]string{"sh", "-c", s.setup + `exec "$0" "$@"`, s.Host.net.Binary}, args...)...)
}

// Run runs a command line, and returns its output and whether it succeeded.
func (s Shell) Run(line string) (output string, ok bool) {
	p := s.Spawn(line)
	code := p.Wait()
	return p.Output(), code == 0
}

// Succeeds runs a command line that must succeed and print each of the wanted texts. It returns the output.
func (s Shell) Succeeds(line string, want ...string) string {
	s.Host.net.t.Helper()
	return s.expect(true, line, want)
}

// Fails is like Succeeds for a command line that must fail.
func (s Shell) Fails(line string, want ...string) string {
	s.Host.net.t.Helper()
	return s.expect(false, line, want)
}

func (s Shell) expect(wantOK bool, line string, want []string) string {
	t := s.Host.net.t
	t.Helper()
	out, ok := s.Run(line)
	if ok != wantOK {
		t.Fatalf("%s@%s: %s: succeeded: %v, want %v\n%s", s.Name, s.Host, line, ok, wantOK, out)
	}
	for _, text := range want {
		if !strings.Contains(out, text) {
			t.Errorf("%s@%s: %s: the output lacks %q:\n%s", s.Name, s.Host, line, text, out)
		}
	}
	return out
}
