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

// openConfig decides whether a master or an agent is open or closed. An open server admits anyone
// who can reach its port, as Mesos does. A closed server requires certificates from machines and
// logins from callers.
type openConfig struct {
	insecure bool // true if the server is open; final only after resolve
}

// add registers --insecure. Its default depends on the name under which the daemon was invoked.
func (c *openConfig) add(f *flags.Set, name string) {
	c.insecure = !closedByDefault(name)
	f.Bool(&c.insecure, "insecure",
		"Allow access to anyone who can reach the port, as Mesos does: no accounts, no certificates. --no-insecure secures an "+
			"unsecured cluster; docs/operation/securing.md says how to do that without ending tasks.")
}

// closedByDefault reports whether the daemon with this name starts closed in a new work_dir. The
// mesos-* names start open, because existing Mesos guides expect that.
func closedByDefault(name string) bool { return !hasMesosName(name) }

// hasMesosName reports whether a daemon was invoked under one of Mesos's program names.
func hasMesosName(name string) bool { return strings.HasPrefix(name, "mesos-") }

// stateDirs names the directory that each kind of server creates in its work_dir when it first
// starts. If that directory exists, the server has run before.
var stateDirs = map[authority.Kind]string{authority.Master: "log", authority.Agent: "meta"}

// resolve decides whether the server is open or closed, and then fills in the TLS settings s and the
// login settings g that no flag has set. The first rule that applies wins:
//
//  1. An explicit --insecure or --no-insecure decides.
//  2. A server with TLS enabled, a join token or an existing certificate is closed.
//  3. A server that has run before without a certificate stays open, so that a restart locks nobody out.
//  4. Otherwise the server is closed, unless it was invoked under a mesos-* name.
func (c *openConfig) resolve(f *flags.Set, kind authority.Kind, workDir string, s *secureConfig, g *guard.Config) {
	exists := func(path string) bool { _, err := os.Stat(path); return err == nil }
	switch {
	case f.Given("insecure"): // the flag has set c.insecure
	case s.enabled || s.joinToken != "" || exists(identityDir(workDir, kind)):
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
	s.enabled = true
	for name, required := range map[string]*bool{
		"authenticate_http_readonly": &g.Login.Read, "authenticate_http_readwrite": &g.Login.Write,
		"authenticate_http_frameworks": &g.Login.Schedulers, "authenticate_http_executors": &g.Login.Executors,
	} {
		if !f.Given(name) {
			*required = true
		}
	}
	g.Level = access.Framework // for logins that specify no access level
}

// warning returns the security warning that an open server shows to its operator, or "" if the
// server is closed.
func (c *openConfig) warning(g guard.Config) string {
	switch {
	case !c.insecure:
		return ""
	// All callers must log in, but machines need no certificate. Either Schedulers or Executors is
	// enough, because a master has only the first setting and an agent only the second.
	case g.Login.Read && g.Login.Write && (g.Login.Schedulers || g.Login.Executors):
		return "Any machine can join this cluster as an agent: --no-insecure secures the cluster, " +
			"and docs/operation/securing.md says how to do that while it runs."
	default:
		return "Anyone who can reach this port can run programs as root on every agent: " +
			"--no-insecure secures the cluster, and docs/operation/securing.md says how to do that while it runs."
	}
}

// resolveUserNamespaces disables user namespaces on an open agent unless --user_namespaces is set,
// so that its tasks run as they did with Mesos. Call it after resolve.
func (c *openConfig) resolveUserNamespaces(f *flags.Set, n *nodeConfig) {
	if c.insecure && !f.Given("user_namespaces") {
		n.userNamespaces = containerizer.UsersOff
	}
}
