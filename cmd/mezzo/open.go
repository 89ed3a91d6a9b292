package main

import (
	"os"
	"path/filepath"
	"strings"

	"mezzo/access"
	"mezzo/access/authority"
	"mezzo/access/channel"
	"mezzo/access/guard"
	"mezzo/containerizer"
	"mezzo/internal/flags"
)

// openConfig decides whether a master or an agent is open, as Mesos is, or closed: then machines need
// a certificate and callers a login.
type openConfig struct {
	insecure bool // --insecure
}

func (c *openConfig) add(f *flags.Set, name string) {
	c.insecure = !closedByDefault(name)
	f.Bool(&c.insecure, "insecure",
		"Let in everybody who reaches the port, as Mesos does: no logins, no certificates. --no-insecure closes a "+
			"cluster that ran open; docs/closing.md says how to do that without ending tasks.")
}

// closedByDefault reports whether a program with this name is closed in a new work_dir. The guides
// for Mesos expect its programs to be open.
func closedByDefault(name string) bool { return !strings.HasPrefix(name, "mesos-") }

// stateDirs are the directories that a master and an agent make in their work_dir at their first start.
var stateDirs = map[authority.Kind]string{authority.Master: "log", authority.Agent: "meta"}

// settle decides how a server of this kind and work_dir starts, and fills in the settings that no flag has
// set. A server that ran open stays open until its operator closes it: an upgrade must cut nobody off.
func (c *openConfig) settle(f *flags.Set, kind authority.Kind, workDir string, s *secureConfig, g *guard.Config) {
	exists := func(path string) bool { _, err := os.Stat(path); return err == nil }
	switch {
	case f.Given("insecure"):
	case s.on || s.join != "" || exists(identityDir(workDir, kind)):
		c.insecure = false
	case exists(filepath.Join(workDir, stateDirs[kind])):
		c.insecure = true
	}
	if c.insecure {
		if !f.Given("allow_plaintext") {
			s.plain = channel.Everywhere
		}
		return
	}
	s.on = true
	for name, required := range map[string]*bool{
		"authenticate_http_readonly": &g.Login.Read, "authenticate_http_readwrite": &g.Login.Write,
		"authenticate_http_frameworks": &g.Login.Schedulers, "authenticate_http_executors": &g.Login.Executors,
	} {
		if !f.Given(name) {
			*required = true
		}
	}
	g.Level = access.Framework
}

// warning returns the sentence that an open server shows to its operator; empty if it is closed.
func (c *openConfig) warning(g guard.Config) string {
	switch {
	case !c.insecure:
		return ""
	case g.Login.Read && g.Login.Write && (g.Login.Schedulers || g.Login.Executors):
		return "Any machine can join this cluster as an agent: --no-insecure closes it, and docs/closing.md says how to do that while it runs."
	default:
		return "Anyone who can reach this port can run programs as root on every agent: " +
			"--no-insecure closes it, and docs/closing.md says how to do that while the cluster runs."
	}
}

// settleUsers switches user namespaces off on an open agent, unless its operator asks for them. Its tasks then run
// as they did with Mesos, or before an upgrade.
func (c *openConfig) settleUsers(f *flags.Set, n *nodeConfig) {
	if c.insecure && !f.Given("user_namespaces") {
		n.users = containerizer.UsersOff
	}
}
