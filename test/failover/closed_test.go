package failover

// Goal: a cluster on a network that others share: only its own machines are masters and
// agents, and only those who log in use it, each what is its own. Method: the built binary as
// docs/security.md says, with an admin, two tenants and a machine that does not belong there.

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/native"
)

// user is somebody with logins of his own.
type user struct {
	t        *testing.T
	home     string
	at       string // master
	stranger bool   // an ordinary user of this machine; otherwise it is root
}

// nobodyID is the ID of a user that every system has and that owns nothing.
const nobodyID = 65534

// run runs `mezzo args…` with stdin and returns what it printed.
func (u user) run(stdin string, args ...string) (string, error) {
	u.t.Helper()
	cmd := exec.Command(native.Binary(u.t), args...)
	cmd.Env = append(os.Environ(), "MEZZO_MASTER="+u.at, "HOME="+u.home, "XDG_CONFIG_HOME=")
	if u.stranger {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobodyID, Gid: nobodyID}}
	}
	cmd.Stdin = strings.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// says checks that a command fails or not, and that its output has some words.
func (u user) says(fails bool, words string, args ...string) {
	u.t.Helper()
	if out, err := u.run("", args...); (err != nil) != fails || !strings.Contains(out, words) {
		u.t.Errorf("mezzo %s: %v, %s\nwant %q", strings.Join(args, " "), err, out, words)
	}
}

func TestClosedCluster(t *testing.T) {
	dir, archive := workspace(t)
	credentials := filepath.Join(dir, "credentials.json")
	if err := os.WriteFile(credentials, []byte(`{"credentials": [{"principal": "ann", "secret": "a", "access": "admin"},
		{"principal": "web", "secret": "w", "access": "framework"}, {"principal": "ads", "secret": "d", "access": "framework"}]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	addrs := addresses(t, 2)
	all := "--masters=" + strings.Join(addrs, ",")
	logins := []string{"--no-insecure", "--credentials=" + credentials, all,
		`--acls={"use_host": [{"principals": {"values": ["web"]}, "features": {"values": ["archives"]}}]}`}
	m := &masters{t: t, addrs: addrs}
	first, second := filepath.Join(dir, "m1"), filepath.Join(dir, "m2")
	launch(t, append(m.args(addrs[0], first), logins...)...)
	token := func(kind string) (join string) {
		t.Helper()
		testenv.Until(t, "the first master has an authority", func() bool {
			out, err := command(t, "token", kind, "--work_dir="+first)
			_, join, _ = strings.Cut(strings.TrimSpace(out), "--join=")
			return err == nil && join != ""
		})
		return join
	}
	launch(t, append(append(m.args(addrs[1], second), logins...), "--join="+token("master"))...)
	at := addresses(t, 2)
	agentArgs := func(i int) []string {
		return []string{
			"agent", "--ip=127.0.0.1", "--port=" + strings.Split(at[i], ":")[1], "--master=" + strings.Join(addrs, ","), "--work_dir=" + filepath.Join(dir, "a"+strings.Repeat("x", i)),
			"--isolation=none", "--containerd=private", "--resources=cpus:4;mem:1024", "--registration_backoff_factor=50ms",
		}
	}
	ours := launch(t, append(agentArgs(0), "--no-insecure", "--join="+token("agent"))...)
	t.Cleanup(func() { endContainerd(t, ours, filepath.Join(dir, "a")) })
	stranger := launch(t, agentArgs(1)...)
	t.Cleanup(func() { endContainerd(t, stranger, filepath.Join(dir, "ax")) })

	who := func() user { return user{t: t, home: t.TempDir(), at: strings.Join(addrs, ",")} }
	root, ann, web, ads := who(), who(), who(), who()
	nobody := user{t: t, home: "/nonexistent", at: strings.Join(addrs, ","), stranger: true}
	for u, login := range map[user][2]string{ann: {"ann", "a"}, web: {"web", "w"}, ads: {"ads", "d"}} {
		testenv.Until(t, login[0]+" is logged in", func() bool { // a leader has to be there
			out, err := u.run(login[1]+"\n", "login", "--ca_cert="+filepath.Join(first, "identity", "authority.crt"), login[0])
			return err == nil && strings.Contains(out, "logged in as "+login[0]+" until")
		})
	}
	if out, err := who().run("x\n", "login", "--ca_cert="+filepath.Join(first, "identity", "authority.crt"), "ann"); err == nil || !strings.Contains(out, "wrong principal or secret") {
		t.Errorf("a wrong secret: %v, %s", err, out)
	}
	testenv.Until(t, "our agent is there", func() bool {
		out, err := ann.run("", "agents")
		return err == nil && strings.Contains(out, "ACTIVE")
	})
	nobody.says(true, "log in", "ps")
	web.says(false, "from web", "run", "--name=first", "--image=file://"+archive, "--", "echo", "from web")
	web.says(false, "", "run", "--detach", "--name=site", "--image=file://"+archive, "--", "sh", "-c", "echo private; sleep 1000")
	testenv.Until(t, "web reads its output", func() bool {
		out, err := web.run("", "logs", "site")
		return err == nil && strings.Contains(out, "private")
	})
	web.says(false, "inside", "exec", "site", "echo", "inside")
	ann.says(false, "site", "ps")
	web.says(false, "site", "ps")
	if out, err := ads.run("", "ps"); err != nil || strings.Contains(out, "site") {
		t.Errorf("another tenant sees the task: %v\n%s", err, out)
	}
	for _, args := range [][]string{{"kill", "site"}, {"logs", "site"}, {"exec", "site", "id"}} {
		if out, err := ads.run("", args...); err == nil || strings.Contains(out, "private") || strings.Contains(out, "uid=") {
			t.Errorf("another tenant may: mezzo %s: %s", strings.Join(args, " "), out)
		}
	}
	web.says(true, `web may not use_host for features "root"`, "run", "--host-files", "--", "id")
	web.says(true, `web may not use_host for features "paths"`, "run", "--image=file://"+archive, "-v", "/etc:/mnt", "--", "id")
	ann.says(false, "uid=0", "run", "--host-files", "--", "id")
	ads.says(true, `ads may not use_host for features "archives"`, "run", "--image=file://"+archive, "--", "id")
	ads.says(true, `ads may not register_frameworks for roles "web"`, "run", "--role=web", "--image=busybox", "--", "id")
	ads.says(true, "may not update_quotas", "quota", "set", "ads", "--limit=cpus:1")

	// The log is for root of a master's machine, who can read the master's certificate.
	status := []string{"log", "status", "--master=" + strings.Join(addrs, ",")}
	if out, err := command(t, status...); err != nil || strings.Count(out, "is closed: run this as root") != 2 {
		t.Errorf("the log without a certificate: %v\n%s", err, out)
	}
	t.Setenv("MEZZO_IDENTITY", filepath.Join(first, "identity"))
	if out, err := command(t, status...); err != nil || !strings.Contains(out, "leads") || !strings.Contains(out, "follows") {
		t.Errorf("the log: %v\n%s", err, out)
	}

	// Root of a master's machine needs no login, neither at masters nor at agents.
	root.at = addrs[1]
	root.says(false, "site", "ps")
	root.says(false, "private", "logs", "site")
	root.says(false, "inside", "exec", "site", "echo", "inside")
	bin, err := filepath.Abs(native.Binary(t))
	if err != nil {
		t.Fatal(err)
	}
	root.says(true, "you have to log in", "run", "--host-files", "--", "sh", "-c", "id -u; MEZZO_MASTER="+root.at+" "+bin+" ps")
	root.says(true, "No such file", "run", "--host-files", "--", "ls", "/run/mezzo/api")

	ann.says(false, "site", "kill", "site")

	if log, err := os.ReadFile(stranger.log); err != nil || !strings.Contains(string(log), "--join=TOKEN") {
		t.Errorf("the machine that does not belong there is not told what to do: %v", err)
	}
	if out, err := ann.run("", "agents", "-o=json"); err != nil || strings.Count(out, `"agent_info"`) != 1 {
		t.Errorf("a machine without a certificate is an agent: %v\n%s", err, out)
	}
}
