package security

import (
	"crypto/tls"
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"mezzo/api/mezzo/dailyusage"
	"mezzo/internal/testenv"
	"mezzo/test/harness/daemons"
	"mezzo/test/harness/native"
)

// TestClosedCluster checks access control in a closed cluster that is set up as docs/operation/security.md
// describes: only machines with a certificate can join, callers must log in, and tenants cannot see
// or touch each other's tasks. The test uses an admin (ann), two tenants (web and ads) and an agent
// without a join token.
func TestClosedCluster(t *testing.T) {
	testenv.Story(t)
	dir, archive := daemons.Workspace(t)
	credentials := filepath.Join(dir, "credentials.json")
	if err := os.WriteFile(credentials, []byte(`{"credentials": [{"principal": "ann", "secret": "a", "access": "admin"},
		{"principal": "web", "secret": "w", "access": "member"}, {"principal": "ads", "secret": "d", "access": "member"}]}`),
		0o600); err != nil {
		t.Fatal(err)
	}

	// Start two masters. The first creates the certificate authority, and the second joins with a
	// token. --no-insecure is needed because launch starts open servers by default. The ACL lets
	// only the tenant web use image archives on the host (file:// images).
	addrs := daemons.FreeAddrs(2)
	mastersFlag := "--masters=" + strings.Join(addrs, ",")
	masterFlags := []string{"--no-insecure", "--credentials=" + credentials, mastersFlag,
		`--acls={"use_host": [{"principals": {"values": ["web"]}, "features": {"values": ["archives", "network"]}}]}`}
	m := &daemons.Masters{T: t, Addrs: addrs}
	firstDir, secondDir := filepath.Join(dir, "m1"), filepath.Join(dir, "m2")
	masters := []*native.Process{native.Launch(t, append(m.Args(addrs[0], firstDir), masterFlags...)...)}
	join := func(kind string) string { return "--join=" + native.JoinToken(t, kind, firstDir) }
	masters = append(masters, native.Launch(t, append(append(m.Args(addrs[1], secondDir), masterFlags...), join("master"))...))

	// Start one agent with a join token and one without.
	agentAddrs := daemons.FreeAddrs(2)
	agentDirs := []string{filepath.Join(dir, "a"), filepath.Join(dir, "b")}
	const resources = "--resources=cpus:4;mem:1024"
	masterList := strings.Join(addrs, ",")
	member := daemons.LaunchAgent(t, masterList, agentDirs[0], daemons.PortFlag(agentAddrs[0]), resources, "--no-insecure", join("agent"))
	tokenless := daemons.LaunchAgent(t, masterList, agentDirs[1], daemons.PortFlag(agentAddrs[1]), resources)

	// Each user has a separate home directory for logins. The users "root" and "nobody" never log in.
	// The first argument of their run method is the command's stdin.
	newUser := func() native.User { return native.NewUser(t, strings.Join(addrs, ",")) }
	root := newUser()
	ann := newUser()
	web := newUser()
	ads := newUser()
	nobody := native.User{Home: "/nonexistent", Master: strings.Join(addrs, ","), Unprivileged: true}
	logIn := func(u native.User, principal, secret string) {
		testenv.Until(t, principal+" is logged in", func() bool { // retry until a leader is elected
			out, err := u.Typing(secret+"\n").Output(t, "login",
				"--ca_cert="+filepath.Join(firstDir, "identity", "authority.crt"), principal)
			return err == nil && strings.Contains(out, "logged in as "+principal+" until")
		})
	}
	logIn(ann, "ann", "a")
	ann.Must(t, "team", "add", "web", "web")
	ann.Must(t, "team", "add", "ads", "ads")
	ann.Must(t, "team", "leave", "default", "web", "ads")
	logIn(web, "web", "w")
	logIn(ads, "ads", "d")
	if out, err := newUser().Typing("x\n").Output(t, "login",
		"--ca_cert="+filepath.Join(firstDir, "identity", "authority.crt"), "ann"); err == nil ||
		!strings.Contains(out, "wrong user name or secret") {
		t.Errorf("login with a wrong secret: %v, %s", err, out)
	}
	testenv.Until(t, "the agent with a join token is active", func() bool {
		out, err := ann.Output(t, "agents")
		return err == nil && strings.Contains(out, "ACTIVE")
	})

	// A caller without a login is rejected. The tenant web can run and inspect its own tasks.
	// In the expect… calls, the first argument must appear in the output, and the rest are passed to mezzo.
	nobody.Fails(t, "log in", "ps")
	web.Succeeds(t, "from web", "run", "--name=first", "--image=file://"+archive, "--", "echo", "from web")
	web.Succeeds(t, "", "run", "-d", "--wait=1h", "--name=site", "--image=file://"+archive, "--", "sh", "-c", "echo private; sleep 1000")
	testenv.Until(t, "web reads its output", func() bool {
		out, err := web.Output(t, "logs", "site")
		return err == nil && strings.Contains(out, "private")
	})
	web.Succeeds(t, "inside", "exec", "site", "echo", "inside")

	// A tenant needs no rule to create and remove a volume, and others can't remove it.
	web.Succeeds(t, "volume db is new", "run", "-v", "db:/db", "--image=file://"+archive, "--", "touch", "/db/row")
	ads.Fails(t, "has no volume", "volumes", "rm", "db")
	ads.Fails(t, "is in no team named web", "volumes", "rm", "db", "--team=web")
	web.Succeeds(t, "", "volumes", "rm", "db")

	// The admin sees web's task, but the other tenant can neither see nor touch it.
	ann.Succeeds(t, "site", "ps", "--team=web")
	web.Succeeds(t, "site", "ps")
	if out, err := ads.Output(t, "ps"); err != nil || strings.Contains(out, "site") {
		t.Errorf("another tenant sees the task: %v\n%s", err, out)
	}
	for _, args := range [][]string{{"kill", "site"}, {"logs", "site"}, {"exec", "site", "id"}} {
		if out, err := ads.Output(t, args...); err == nil || strings.Contains(out, "private") || strings.Contains(out, "uid=") {
			t.Errorf("another tenant was allowed to run mezzo %s: %s", strings.Join(args, " "), out)
		}
	}

	// Unlike the admin, a tenant needs an ACL rule to use the host or another role, or to set quota.
	web.Fails(t, `give the task an image, because web may not use_host for features "files", "root"`, "run", "--host-files", "--", "id")
	web.Fails(t, `web may not use_host for features "paths"`, "run", "--image=file://"+archive, "-v", "/etc:/mnt", "--", "id")
	ann.Succeeds(t, "uid=0", "run", "--host-files", "--", "id")
	ads.Fails(t, `ads may not use_host for features "archives"`, "run", "--image=file://"+archive, "--", "id")
	ads.Fails(t, "is in no team named web", "run", "--team=web", "--image=busybox", "--", "id")
	ads.Fails(t, "may not update_quotas", "roles", "quota", "set", "ads", "--limit=cpus:1")

	// Reading the replicated log requires a master's certificate, which only root on that
	// master's machine can read. Its status needs only a login, and only admins may remove a master.
	status := []string{"admin", "replog", "status", "--master=" + strings.Join(addrs, ",")}
	ann.Fails(t, "requires a certificate: run this as root", "admin", "replog", "read")
	ann.Succeeds(t, "form a quorum", "admin", "replog", "status")
	ads.Fails(t, "may not view_flags", "admin", "replog", "status")
	ads.Fails(t, "log in as an admin", "admin", "replog", "rm", addrs[1])
	t.Setenv("MEZZO_IDENTITY", filepath.Join(firstDir, "identity"))
	if out, err := daemons.RunMezzo(t, status...); err != nil || !strings.Contains(out, "leads") || !strings.Contains(out, "follows") {
		t.Errorf("replog status with a master's certificate: %v\n%s", err, out)
	}

	// Root on a master's machine can call masters and agents without logging in.
	root.Master = addrs[1]
	root.Succeeds(t, "site", "ps", "--team=web")
	root.Succeeds(t, "private", "logs", "site")
	root.Succeeds(t, "inside", "exec", "--team=web", "site", "echo", "inside")
	bin, err := filepath.Abs(native.Binary(t))
	if err != nil {
		t.Fatal(err)
	}
	// A task does not get that privilege, even if it runs as root on the host's file system.
	root.Fails(t, "you have to log in", "run", "--host-files", "--", "sh", "-c", "id -u; MEZZO_MASTER="+root.Master+" "+bin+" ps")
	// Nor can it see the directory of the servers' local sockets.
	root.Fails(t, "No such file", "run", "--host-files", "--", "ls", "/run/mezzo/api")

	ann.Succeeds(t, "site", "kill", "--team=web", "web/site")

	// The admin sees the usage of all teams, a member only that of its own, and only masters collect it from an agent.
	testenv.Until(t, "the admin sees the usage of two teams", func() bool {
		out, err := ann.Output(t, "team", "usage", "-o", "csv")
		return err == nil && strings.Contains(out, ",web,0.") && strings.Contains(out, ",default,0.")
	})
	if out := web.Must(t, "team", "usage"); !regexp.MustCompile(`total +web +(<0.01|\d)`).MatchString(out) || strings.Contains(out, "default") {
		t.Errorf("want only the usage of web:\n%s", out)
	}
	ads.Succeeds(t, "No usage is recorded", "team", "usage")
	ads.Fails(t, `may not see the usage of "web"`, "team", "usage", "--team=web")
	insecure := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}}
	resp, err := insecure.Post("https://"+agentAddrs[0]+dailyusage.BatchPath+"?stored=0", "", nil)
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	if resp.StatusCode != http.StatusForbidden {
		t.Errorf("a stranger who asks an agent for its sums gets %s", resp.Status)
	}

	// The sums survive a kill -9 of everything, and a task on a dead agent is a gap until that agent returns.
	usageOfWeb := func(what string, ok func(dailyusage.Report) bool) (r dailyusage.Report) {
		testenv.Until(t, what, func() bool {
			r = dailyusage.Report{}
			out, _, err := web.Run(t, "team", "usage", "-o", "json")
			return err == nil && json.Unmarshal([]byte(out), &r) == nil && ok(r)
		})
		return r
	}
	web.Succeeds(t, "", "run", "-d", "--wait=1h", "--name=last", "--image=file://"+archive, "--", "sleep", "1000")
	before := usageOfWeb("web has sums", func(r dailyusage.Report) bool { return len(r.Totals) == 1 }).Totals[0]
	member.Kill()
	usageOfWeb("the dead agent is a gap", func(r dailyusage.Report) bool { return len(r.Gaps) == 1 && r.Totals[0].Gap })
	for _, p := range masters {
		p.Kill()
		p.Start()
	}
	member.Start()
	usageOfWeb("the gap has closed", func(r dailyusage.Report) bool {
		return len(r.Gaps) == 0 && len(r.Totals) == 1 && *r.Totals[0].ReservedCPUHours > *before.ReservedCPUHours
	})
	web.Succeeds(t, "last", "kill", "last")

	// The agent without a token never registered, and its log explains how to join.
	if log := tokenless.Log(); !strings.Contains(log, "--join=TOKEN") {
		t.Errorf("the log of the agent without a token does not suggest --join=TOKEN: %v", err)
	}
	if out, err := ann.Output(t, "agents", "-o=json"); err != nil || strings.Count(out, `"host"`) != 1 {
		t.Errorf("want only the agent with a certificate to be registered: %v\n%s", err, out)
	}
}
