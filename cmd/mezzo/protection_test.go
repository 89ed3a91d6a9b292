package main

import (
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"

	"mezzo/access/authority"
	"mezzo/cli"
	"mezzo/cli/setup"
	"mezzo/internal/testenv"
)

// weakMachine returns a machine without WireGuard and user namespaces.
func weakMachine(t *testing.T, name string) testMachine {
	m := newTestMachine(t, name)
	m.HasWireGuard = func() bool { return false }
	m.TryUserNamespaces = func(context.Context, string, string) error { return errors.New("too old") }
	return m
}

// types puts an operator at the machine's terminal, who gives these answers.
func (m testMachine) types(answers string) {
	p := process{stdin: strings.NewReader(answers), stderr: io.Discard, keyboard: struct{ cli.Keyboard }{}}
	m.Accept = newSetupMachine(p).Accept
}

func (m testMachine) hasSetting(k authority.Kind, want string) {
	m.t.Helper()
	text, err := os.ReadFile(m.dir + "/" + string(k) + ".conf.d/50-cluster.conf")
	if !strings.Contains(string(text), "\n"+want+"\n") {
		m.t.Errorf("the %s's drop-in lacks %s (%v):\n%s", k, want, err, text)
	}
}

func TestInitAsksBeforeItSettles(t *testing.T) {
	const clearText, hostUsers = "master.network_encryption=off", "agent.user_namespaces=off"
	m := weakMachine(t, "h1")
	m.keeps(m.init(setup.Options{}), "add --set="+clearText+" --set="+hostUsers)
	m.keeps(m.init(setup.Options{NoAgent: true}), "add --set="+clearText)
	m.keeps(m.init(withSettings(clearText)), "add --set="+hostUsers)
	m.keeps(m.init(withSettings(hostUsers)), "add --set="+clearText)
	m.keeps(m.init(withSettings(hostUsers, "master.network_encryption=on")), "WireGuard")
	m.changes(m.init(withSettings(clearText, hostUsers)), "created")

	// A machine whose drop-ins have neither setting was set up by an earlier release.
	m.changes(m.init(withSettings("master.network_encryption=", "agent.user_namespaces=")), "removed user_namespaces")
	m.keeps(m.init(setup.Options{}), "")

	m = weakMachine(t, "h1")
	m.types("yes\nno\n")
	m.keeps(m.init(setup.Options{}), "nothing has changed")
	m.types("yes\nyes\n")
	m.changes(m.init(setup.Options{}), "created")
	m.hasSetting(authority.Master, "network_encryption=auto")
	m.hasSetting(authority.Agent, "user_namespaces=off")

	m = newTestMachine(t, "h1")
	m.changes(m.init(setup.Options{}), "created")
	m.hasSetting(authority.Master, "network_encryption=on")
	m.hasSetting(authority.Agent, "user_namespaces=required")
}

func TestJoinAsksBeforeItSettles(t *testing.T) {
	first, weak, strong := newTestMachine(t, "h1"), weakMachine(t, "h2"), newTestMachine(t, "h3")
	first.changes(first.init(setup.Options{}), "created")
	startDaemon(t, nil, "mezzo", "master", "--config="+first.dir+"/master.conf")
	testenv.Until(t, "the master asks for a login", func() bool { return anonymousStatus(t, first.addr) == http.StatusUnauthorized })
	token := first.token(authority.Agent)

	weak.keeps(weak.join(first.addr, token, setup.Options{}), "add --set=agent.user_namespaces=off")
	weak.write("agent.conf.d/10-site.conf", "user_namespaces=auto\n")
	weak.changes(weak.join(first.addr, token, setup.Options{}), "saved the agent's certificate")
	strong.changes(strong.join(first.addr, token, setup.Options{}), "user_namespaces=required")
}
