package failover

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/native"
)

// TestClosedCluster checks access control in a closed cluster that is set up as docs/security.md
// describes: only machines with a certificate can join, callers must log in, and tenants cannot see
// or touch each other's tasks. The test uses an admin (ann), two tenants (web and ads) and an agent
// without a join token.
func TestClosedCluster(t *testing.T) {
	dir, archive := workspace(t)
	credentials := filepath.Join(dir, "credentials.json")
	if err := os.WriteFile(credentials, []byte(`{"credentials": [{"principal": "ann", "secret": "a", "access": "admin"},
		{"principal": "web", "secret": "w", "access": "framework"}, {"principal": "ads", "secret": "d", "access": "framework"}]}`),
		0o600); err != nil {
		t.Fatal(err)
	}
	addrs := freeAddrs(t, 2)
	all := "--masters=" + strings.Join(addrs, ",")
	masterFlags := []string{"--no-insecure", "--credentials=" + credentials, all,
		`--acls={"use_host": [{"principals": {"values": ["web"]}, "features": {"values": ["archives"]}}]}`}
	m := &masters{t: t, addrs: addrs}
	first, second := filepath.Join(dir, "m1"), filepath.Join(dir, "m2")
	launch(t, append(m.args(addrs[0], first), masterFlags...)...)
	token := func(kind string) (join string) {
		t.Helper()
		testenv.Until(t, "the first master has an authority", func() bool {
			out, err := runMezzo(t, "token", kind, "--work_dir="+first)
			_, join, _ = strings.Cut(strings.TrimSpace(out), "--join=")
			return err == nil && join != ""
		})
		return join
	}
	launch(t, append(append(m.args(addrs[1], second), masterFlags...), "--join="+token("master"))...)
	agentAddrs := freeAddrs(t, 2)
	agentArgs := func(i int) []string {
		return []string{
			"agent", "--ip=127.0.0.1", "--port=" + strings.Split(agentAddrs[i], ":")[1], "--master=" + strings.Join(addrs, ","),
			"--work_dir=" + filepath.Join(dir, "a"+strings.Repeat("x", i)),
			"--isolation=none", "--containerd=private", "--resources=cpus:4;mem:1024", "--registration_backoff_factor=50ms",
		}
	}
	member := launch(t, append(agentArgs(0), "--no-insecure", "--join="+token("agent"))...)
	t.Cleanup(func() { stopAgentAndContainerd(t, member, filepath.Join(dir, "a")) })
	stranger := launch(t, agentArgs(1)...)
	t.Cleanup(func() { stopAgentAndContainerd(t, stranger, filepath.Join(dir, "ax")) })

	newUser := func() user { return user{t: t, home: t.TempDir(), master: strings.Join(addrs, ",")} }
	root, ann, web, ads := newUser(), newUser(), newUser(), newUser()
	nobody := user{t: t, home: "/nonexistent", master: strings.Join(addrs, ","), unprivileged: true}
	for u, login := range map[user][2]string{ann: {"ann", "a"}, web: {"web", "w"}, ads: {"ads", "d"}} {
		testenv.Until(t, login[0]+" is logged in", func() bool { // retry until a leader is elected
			out, err := u.run(login[1]+"\n", "login", "--ca_cert="+filepath.Join(first, "identity", "authority.crt"), login[0])
			return err == nil && strings.Contains(out, "logged in as "+login[0]+" until")
		})
	}
	if out, err := newUser().run("x\n", "login", "--ca_cert="+filepath.Join(first, "identity", "authority.crt"), "ann"); err == nil ||
		!strings.Contains(out, "wrong principal or secret") {
		t.Errorf("login with a wrong secret: %v, %s", err, out)
	}
	testenv.Until(t, "the agent with a join token is active", func() bool {
		out, err := ann.run("", "agents")
		return err == nil && strings.Contains(out, "ACTIVE")
	})
	// The first argument of expect is whether the command must fail.
	nobody.expect(true, "log in", "ps")
	web.expect(false, "from web", "run", "--name=first", "--image=file://"+archive, "--", "echo", "from web")
	web.expect(false, "", "run", "--detach", "--name=site", "--image=file://"+archive, "--", "sh", "-c", "echo private; sleep 1000")
	testenv.Until(t, "web reads its output", func() bool {
		out, err := web.run("", "logs", "site")
		return err == nil && strings.Contains(out, "private")
	})
	web.expect(false, "inside", "exec", "site", "echo", "inside")
	ann.expect(false, "site", "ps")
	web.expect(false, "site", "ps")
	if out, err := ads.run("", "ps"); err != nil || strings.Contains(out, "site") {
		t.Errorf("another tenant sees the task: %v\n%s", err, out)
	}
	for _, args := range [][]string{{"kill", "site"}, {"logs", "site"}, {"exec", "site", "id"}} {
		if out, err := ads.run("", args...); err == nil || strings.Contains(out, "private") || strings.Contains(out, "uid=") {
			t.Errorf("another tenant was allowed to run mezzo %s: %s", strings.Join(args, " "), out)
		}
	}
	web.expect(true, `web may not use_host for features "root"`, "run", "--host-files", "--", "id")
	web.expect(true, `web may not use_host for features "paths"`, "run", "--image=file://"+archive, "-v", "/etc:/mnt", "--", "id")
	ann.expect(false, "uid=0", "run", "--host-files", "--", "id")
	ads.expect(true, `ads may not use_host for features "archives"`, "run", "--image=file://"+archive, "--", "id")
	ads.expect(true, `ads may not register_frameworks for roles "web"`, "run", "--role=web", "--image=busybox", "--", "id")
	ads.expect(true, "may not update_quotas", "quota", "set", "ads", "--limit=cpus:1")

	// Access to the replicated log requires a master's certificate, which only root on that
	// master's machine can read.
	status := []string{"log", "status", "--master=" + strings.Join(addrs, ",")}
	if out, err := runMezzo(t, status...); err != nil || strings.Count(out, "is closed: run this as root") != 2 {
		t.Errorf("log status without a certificate: %v\n%s", err, out)
	}
	t.Setenv("MEZZO_IDENTITY", filepath.Join(first, "identity"))
	if out, err := runMezzo(t, status...); err != nil || !strings.Contains(out, "leads") || !strings.Contains(out, "follows") {
		t.Errorf("log status with a master's certificate: %v\n%s", err, out)
	}

	// Root on a master's machine can call masters and agents without logging in.
	root.master = addrs[1]
	root.expect(false, "site", "ps")
	root.expect(false, "private", "logs", "site")
	root.expect(false, "inside", "exec", "site", "echo", "inside")
	bin, err := filepath.Abs(native.Binary(t))
	if err != nil {
		t.Fatal(err)
	}
	// A task does not get that privilege, even if it runs as root on the host's file system.
	root.expect(true, "you have to log in", "run", "--host-files", "--", "sh", "-c", "id -u; MEZZO_MASTER="+root.master+" "+bin+" ps")
	root.expect(true, "No such file", "run", "--host-files", "--", "ls", "/run/mezzo/api")

	ann.expect(false, "site", "kill", "site")

	if log, err := os.ReadFile(stranger.log); err != nil || !strings.Contains(string(log), "--join=TOKEN") {
		t.Errorf("the log of the agent without a token does not suggest --join=TOKEN: %v", err)
	}
	if out, err := ann.run("", "agents", "-o=json"); err != nil || strings.Count(out, `"agent_info"`) != 1 {
		t.Errorf("want only the agent with a certificate to be registered: %v\n%s", err, out)
	}
}
