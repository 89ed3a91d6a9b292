package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"mezzo/access/authority"
	"mezzo/access/enroll"
	"mezzo/api/errs"
	"mezzo/api/mezzo/repository"
	"mezzo/cli/setup"
	"mezzo/internal/testenv"
)

// testMachine is a machine without systemd, whose /etc/mezzo and /var/lib/mezzo are in dir. test/integration/join has real ones.
type testMachine struct {
	*setup.Machine
	t         *testing.T
	dir, addr string
}

func newTestMachine(t *testing.T, name string) testMachine {
	m := testMachine{Machine: newSetupMachine(process{stderr: io.Discard}), t: t, dir: t.TempDir()}
	m.ConfigDir, m.Units = m.dir, nil
	m.HasWireGuard = func() bool { return true }
	m.TryUserNamespaces = func(context.Context, string, string) error { return nil }
	addr, port := freeAddr()
	m.addr = addr
	m.write("master.conf", fmt.Sprintf("work_dir=%s/master\nip=127.0.0.1\nport=%s\n", m.dir, port))
	m.write("agent.conf", fmt.Sprintf("work_dir=%s/agent\nip=127.0.0.1\nhostname=%s\n", m.dir, name))
	return m
}

func (m testMachine) write(name, text string) {
	m.t.Helper()
	path := filepath.Join(m.dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
		m.t.Fatal(err)
	}
}

// files returns the names and contents of all files of the machine.
func (m testMachine) files() string {
	var all strings.Builder
	_ = filepath.WalkDir(m.dir, func(path string, _ fs.DirEntry, _ error) error {
		if text, err := os.ReadFile(path); err == nil { // not a directory
			fmt.Fprintf(&all, "%s: %s\n", path, text)
		}
		return nil
	})
	return all.String()
}

func (m testMachine) token(k authority.Kind) authority.Token {
	m.t.Helper()
	text, err := joinToken(m.dir+"/master", k, time.Hour)
	token, err2 := authority.ParseToken(text)
	if err = errors.Join(err, err2); err != nil {
		m.t.Fatal(err)
	}
	return token
}

func (m testMachine) init(o setup.Options) func() (setup.Result, error) {
	return func() (setup.Result, error) { return m.Init(m.t.Context(), o) }
}

func (m testMachine) join(addr string, token authority.Token, o setup.Options) func() (setup.Result, error) {
	return func() (setup.Result, error) {
		ctx, cancel := context.WithTimeout(m.t.Context(), testenv.Timeout)
		defer cancel()
		return m.Join(ctx, []string{addr}, token, o)
	}
}

// changes checks that a call reports a change with the text want, and that a repeat changes nothing.
func (m testMachine) changes(call func() (setup.Result, error), want string) {
	m.t.Helper()
	if r, err := call(); err != nil || !strings.Contains(strings.Join(r.Changes, "\n")+"\n", want) {
		m.t.Fatalf("got %+v, %v; want the change %q", r, err, want)
	}
	m.keeps(call, "")
}

// keeps checks that a call changes no file, and that it fails with a text, or succeeds if that is empty.
func (m testMachine) keeps(call func() (setup.Result, error), wantErr string) {
	m.t.Helper()
	before := m.files()
	r, err := call()
	if (err == nil) != (wantErr == "") || err != nil && !strings.Contains(err.Error(), wantErr) {
		m.t.Errorf("got the error %v, want %q", err, wantErr)
	}
	if r.Changed || m.files() != before {
		m.t.Errorf("the call that ended with %v changed the machine: %q", err, r.Changes)
	}
}

func withSettings(settings ...string) setup.Options { return setup.Options{Set: settings} }

func TestInit(t *testing.T) {
	m := newTestMachine(t, "h1")
	for setting, want := range map[string]string{
		"cluster=x":                "agent.NAME=VALUE",
		"master.clustr=x":          "did you mean --cluster?",
		"master.port=x":            "want a whole number",
		"agent.resources=cpus:x":   `resources "cpus:x"`,
		"agent.join=x":             "use --token",
		"master.insecure=true":     "sets up a secured cluster",
		"master.cluster=a\nip=1":   "line break",
		"master.acls=/no/such":     "acls",
		"master.work_dir=a/b":      "absolute",
		"master.masters=" + m.addr: "sets masters",
	} {
		m.keeps(m.init(withSettings(setting)), want)
	}
	m.keeps(m.init(setup.Options{Address: "h1"}), "want the IP address")

	m.write("master/identity.new/node.key", "left by a run that was killed")
	m.changes(m.init(setup.Options{NoAgent: true, Set: []string{"master.cluster=lab #1"}}), "created the cluster's certificate authority")
	token := m.token(authority.Agent)
	m.changes(m.init(setup.Options{}), "master="+m.addr)
	m.changes(m.init(withSettings("master.cluster=prod")), "50-cluster.conf: cluster=prod (was lab #1)\n")
	m.changes(m.init(withSettings("master.cluster=")), "removed cluster")
	m.changes(m.init(withSettings("agent.hostname=other")), "saved the agent's certificate")
	m.keeps(m.init(withSettings("master.work_dir="+m.dir+"/new")), "would start without them")
	m.keeps(m.init(setup.Options{Address: "127.0.0.2"}), "other machines know this master as 127.0.0.1")
	if m.token(authority.Agent).Cluster() != token.Cluster() { // the rest has the second at which it expires
		t.Error("a repeat has replaced the authority")
	}
	r, err := m.init(setup.Options{})()
	if err != nil || len(r.Commands) != 2 || !strings.HasSuffix(r.Commands[0], " master --config="+m.dir+"/master.conf") {
		t.Errorf("got the commands %q, %v; want one for each daemon", r.Commands, err)
	}

	// Neither init nor the master replaces a cluster whose data are gone.
	if err := os.RemoveAll(m.dir + "/master"); err != nil {
		t.Fatal(err)
	}
	m.keeps(m.init(setup.Options{}), "agent belongs to a cluster")
	if err := os.RemoveAll(m.dir + "/agent"); err != nil {
		t.Fatal(err)
	}
	m.keeps(m.init(setup.Options{}), "this machine was a master")
	m.write("master/log/x", "")
	m.keeps(m.init(setup.Options{}), "the log of a master without a certificate")
	d := startDaemon(t, nil, "mezzo", "master", "--config="+m.dir+"/master.conf")
	if code := d.wait(t); code != 1 || !strings.Contains(d.stderr.String(), "--create_authority is off") {
		t.Errorf("a master without its identity ended with %d: %s", code, d.stderr.String())
	}
}

// TestInitKeepsOwner checks that the master's user can use a work_dir that the operator has prepared for it.
func TestInitKeepsOwner(t *testing.T) {
	testenv.NeedRoot(t, "changes the owner of files")
	const uid = 4321
	m := newTestMachine(t, "h1")
	dir := m.dir + "/master"
	if err := errors.Join(os.Mkdir(dir, 0o700), os.Chown(dir, uid, uid)); err != nil {
		t.Fatal(err)
	}
	m.changes(m.init(setup.Options{NoAgent: true}), "created")
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		var st syscall.Stat_t
		if err := syscall.Lstat(path, &st); err != nil || st.Uid != uid || st.Gid != uid || st.Mode&0o077 != 0 {
			t.Errorf("%s has the owner %d:%d and the mode %o (%v), want it to be private to %d", path, st.Uid, st.Gid, st.Mode, err, uid)
		}
		return nil
	})
	m.changes(m.init(setup.Options{NoAgent: true, Set: []string{"master.port=1"}}), "port=1") // it has never run
}

func TestJoin(t *testing.T) {
	first, other, m := newTestMachine(t, "h1"), newTestMachine(t, "other"), newTestMachine(t, "h2")
	first.changes(first.init(setup.Options{}), "created")
	other.changes(other.init(setup.Options{}), "created")
	token, masterToken := first.token(authority.Agent), first.token(authority.Master)
	master := startDaemon(t, nil, "mezzo", "master", "--config="+first.dir+"/master.conf")
	testenv.Until(t, "the master asks for a login", func() bool { return anonymousStatus(t, first.addr) == http.StatusUnauthorized })

	guess, err := authority.ParseToken("mezzo-agent-" + token.Cluster() + "-" + strings.Repeat("a", 32))
	if err != nil {
		t.Fatal(err)
	}
	m.keeps(m.join(first.addr, guess, setup.Options{}), "not valid any more")
	text, err := joinToken(first.dir+"/master", authority.Agent, -time.Second)
	expired, err2 := authority.ParseToken(text)
	if err = errors.Join(err, err2); err != nil {
		t.Fatal(err)
	}
	m.keeps(m.join(first.addr, expired, setup.Options{}), "the join token expired at")
	m.keeps(m.join(first.addr, other.token(authority.Agent), setup.Options{}), "the token is not for the cluster at "+first.addr)
	m.keeps(m.join(first.addr, token, setup.Options{NoAgent: true}), "needs the token for masters")
	m.keeps(m.join(first.addr, token, withSettings("master.cluster=x")), "sets up no master")
	other.keeps(other.join(first.addr, token, setup.Options{}), "master belongs to another cluster")

	m.changes(m.join(first.addr, token, setup.Options{}), "master="+first.addr)
	m.keeps(m.join(other.addr, other.token(authority.Master), setup.Options{}), "agent belongs to another cluster")
	m.keeps(m.init(setup.Options{}), "agent belongs to a cluster")
	id := func() authority.Machine { return identityOf(t, m.dir+"/agent/identity") }
	before := id()
	m.changes(m.join(first.addr, token, withSettings("agent.hostname=new")), "saved the agent's certificate")
	signer, err := enroll.Open(t.Context(), enroll.Config{Dir: first.dir + "/master/identity"})
	if err == nil { // makes the agent's certificate an expired one
		cfg := enroll.Config{Dir: m.dir + "/agent/identity", Names: []string{"new", "127.0.0.1"}}
		err = signer.CertifyAgent(cfg, time.Now().AddDate(0, 0, -100))
	}
	if err != nil {
		t.Fatal(err)
	}
	m.changes(m.join(first.addr, token, setup.Options{}), "saved the agent's certificate")
	if id() != before {
		t.Errorf("%v has become %v", before, id())
	}
	m.changes(m.join(first.addr, masterToken, setup.Options{}), "log_auto_initialize=false")
	for _, secret := range []authority.Token{token, masterToken} {
		if strings.Contains(m.files(), secret.String()) {
			t.Errorf("the token for a %s is on the machine's disk", secret.Kind)
		}
	}

	// With a third master, all three vote. The first keeps running, and has no list.
	third := newTestMachine(t, "h3")
	third.changes(third.join(first.addr, masterToken, setup.Options{NoAgent: true}), "saved the master's certificate")
	masters := []*testDaemon{master}
	for _, joined := range []testMachine{m, third} {
		masters = append(masters, startDaemon(t, nil, "mezzo", "master", "--config="+joined.dir+"/master.conf"))
	}
	testenv.Until(t, "three masters vote", func() bool {
		voters, _ := os.ReadFile(mastersFile(first.dir + "/master"))
		return strings.Count(string(voters), ",") == 2
	})
	for _, d := range masters {
		d.stop(t)
	}

	first.keeps(first.init(withSettings("master.port=1")), "other machines know this master as "+first.addr)

	// A repeat needs no master, but another address does.
	m.keeps(m.join(first.addr, masterToken, setup.Options{}), "")
	m.keeps(func() (setup.Result, error) {
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		r, err := m.Join(ctx, []string{"127.0.0.1:1"}, token, setup.Options{})
		if !errors.Is(err, errs.Unavailable) {
			t.Errorf("got %v, want errs.Unavailable", err)
		}
		return r, err
	}, "no master answers at 127.0.0.1:1")

	// After a rotation of the authority, the machine no longer trusts the root that the token names.
	for _, k := range []string{"master", "agent"} {
		trust, err := os.ReadFile(other.dir + "/agent/identity/trust.json")
		if err != nil {
			t.Fatal(err)
		}
		m.write(k+"/identity/trust.json", string(trust))
	}
	m.keeps(m.join(first.addr, masterToken, setup.Options{}), "")
}

func identityOf(t *testing.T, dir string) authority.Machine {
	t.Helper()
	m, err := enroll.Open(t.Context(), enroll.Config{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	return m.Identity().Machine
}

func TestReadToken(t *testing.T) {
	m := newTestMachine(t, "h1")
	m.changes(m.init(setup.Options{NoAgent: true}), "created")
	want := m.token(authority.Agent)
	m.write("token", want.String()+"\n")
	env := []string{"MEZZO_TOKEN=" + m.token(authority.Master).String()}
	for name, row := range map[string]struct {
		p          process
		flag, file string
	}{
		"flag":     {p: process{environ: env}, flag: want.String()},
		"file":     {p: process{environ: env}, file: m.dir + "/token"},
		"stdin":    {p: process{stdin: strings.NewReader(want.String() + "\r\n")}, file: "-"},
		"variable": {p: process{environ: []string{"MEZZO_TOKEN=" + want.String()}}},
	} {
		if got, err := readToken(row.p, row.flag, row.file); err != nil || got != want {
			t.Errorf("%s: got %v, %v; want %v", name, got, err, want)
		}
	}
	if _, err := readToken(process{}, "", ""); !errors.Is(err, errs.Invalid) {
		t.Errorf("without a token: got %v, want errs.Invalid", err)
	}
}

// TestInitNamesTheEncryption has machines without systemd, on which `mezzo init` can only predict it.
func TestInitNamesTheEncryption(t *testing.T) {
	for _, row := range []struct {
		hasWireGuard bool
		set          []string
		want         string
	}{
		{true, nil, "is encrypted"},
		{false, []string{"master.network_encryption=auto"}, "CLEAR TEXT, because the first agent's kernel has no WireGuard"},
		{true, []string{"master.network_encryption=off"}, "CLEAR TEXT, because of --network_encryption=off"},
	} {
		m := newTestMachine(t, "first")
		m.HasWireGuard = func() bool { return row.hasWireGuard }
		r, err := m.Init(t.Context(), setup.Options{Set: row.set})
		if got := encryptionText(r.Encryption); err != nil || !strings.Contains(got, row.want) {
			t.Errorf("%+v: got %q, %v", row, got, err)
		}
	}
}

// TestInitAdvisesMastersUntilThereAreThree repeats `mezzo init` while the cluster grows.
func TestInitAdvisesMastersUntilThereAreThree(t *testing.T) {
	r, err := newTestMachine(t, "first").Init(t.Context(), setup.Options{})
	if err != nil {
		t.Fatal(err)
	}
	for voters, want := range map[string]bool{"": true, "a": true, "a b": true, "a b c": false} {
		var out strings.Builder
		r.Voters = strings.Fields(voters)
		if err := printFirstSteps(process{stdout: &out}, r); err != nil || strings.Contains(out.String(), "mezzo token master") != want {
			t.Errorf("voters %q: got %v and:\n%s", voters, err, &out)
		}
	}
}

// TestTokenWithoutMaster is `mezzo token` on a laptop. The error must not advise its user to open the cluster.
func TestTokenWithoutMaster(t *testing.T) {
	_, err := joinToken(t.TempDir(), authority.Agent, time.Hour)
	if text := fmt.Sprint(err); !strings.Contains(text, "on a master") || strings.Contains(text, "--insecure") {
		t.Errorf("got %v", err)
	}
}

// TestInitWritesRecoveryKey also checks that the key of an earlier cluster survives, and that a repeat writes no other key.
func TestInitWritesRecoveryKey(t *testing.T) {
	m := newTestMachine(t, "h1")
	m.write("recovery.key", "of an earlier cluster")
	r, err := m.init(setup.Options{})()
	if err != nil {
		t.Fatal(err)
	}
	key, _ := os.ReadFile(r.RecoveryKey)
	first, _ := os.ReadFile(filepath.Join(identityDir(r.MasterDir, authority.Master), repository.FirstKeyFile))
	if len(repository.SplitKeys(string(key))) != 1 || string(key) != string(first) {
		t.Fatalf("%s has %q, and the master has %q", r.RecoveryKey, key, first)
	}
	if info, _ := os.Stat(r.RecoveryKey); info.Mode() != 0o600 || strings.HasPrefix(r.RecoveryKey, r.MasterDir) {
		t.Errorf("%s has the mode %v", r.RecoveryKey, info.Mode())
	}
	if !strings.Contains(m.files(), "of an earlier cluster") {
		t.Error("the earlier key is gone")
	}
	if err := os.Remove(r.RecoveryKey); err != nil {
		t.Fatal(err)
	}
	m.keeps(m.init(setup.Options{}), "")
}
