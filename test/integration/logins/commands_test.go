package logins

import (
	"net/http"
	"regexp"
	"strings"
	"testing"

	"mezzo/test/harness/native"
)

// testCommands checks `mezzo user`, `mezzo acl` and `mezzo whoami`, and that an operator can't gain more with them.
func testCommands(t *testing.T, c cluster) {
	admin := c.user(t)
	expect := func(u native.User, pattern string, args ...string) {
		t.Helper()
		if out := u.Must(t, args...); !regexp.MustCompile(pattern).MatchString(out) {
			t.Errorf("mezzo %v prints\n%s\nwant %s", args, out, pattern)
		}
	}
	generated := admin.Must(t, "user", "add", "spark", "--access=framework")
	admin.Typing("chosen-secret\n").Must(t, "user", "add", "ann", "--access=operator", "--team=default", "--secret-stdin")
	admin.Fails(t, "exists already", "user", "add", "ann", "--no-team")
	admin.Fails(t, "can't be an account name", "user", "add", "spark/x", "--no-team")
	admin.Fails(t, "mezzo user lock", "user", "rm", "bob@example.org")
	expect(admin, `ann +operator +default +secret +command +ACTIVE`, "user", "ls")

	admin.Fails(t, "its access level is framework", "acl", "test", "spark", "use_host", "files")
	admin.Must(t, "acl", "allow", "spark", "use_host", "files", "paths")
	expect(admin, "allowed by the rule `allow spark use_host files`", "acl", "test", "spark", "use_host", "files")
	admin.Must(t, "acl", "rm", "spark", "use_host", "files")
	expect(admin, `^RULE.*\nallow +spark +use_host +paths +command$`, "acl", "ls")
	admin.Fails(t, `did you mean "use_host"`, "acl", "deny", "spark", "use_hosts")
	admin.Fails(t, "none of them empty", "acl", "allow", "spark", "use_host", "")

	ann := c.login(t, "ann", "chosen-secret")
	expect(ann, "^ann, with the access level operator, in the team default$", "whoami")
	expect(ann, "ann may drain_agents", "acl", "test", "ann", "drain_agents")
	for _, line := range []string{
		"user add eve --access=admin", "user set ann --access=admin", "user passwd spark", "user rm spark", "user lock spark", "user ls",
		"acl allow ann use_host", "acl rm spark use_host paths", "acl rm --file-rules", "acl ls", "acl test spark run_tasks",
	} {
		ann.Fails(t, "ann may not manage accounts", strings.Fields(line)...)
	}
	for _, path := range []string{"/access/files", "/access/state", "/access/password", "/access/groups"} { // not even for admins
		if status, text := root.send(t, c.master+path, "{}"); status != http.StatusForbidden {
			t.Errorf("%s: %d %s", path, status, text)
		}
	}
	ann.Typing("guess\nstolen\n").Fails(t, "check your current secret", "user", "passwd", "--secret-stdin")
	ann.Typing("chosen-secret\nanother-secret\n").Must(t, "user", "passwd", "--secret-stdin")
	ann.Fails(t, "mezzo login", "whoami")
	c.login(t, "ann", "another-secret")

	admin.Must(t, "acl", "deny", "*", "manage_access")
	admin.Must(t, "user", "lock", "root")
	admin.Must(t, "acl", "rm", "*", "manage_access") // nothing locks out root on a master

	log := c.Daemon.Log()
	for _, want := range []string{
		`details.access=operator details.teams=default what="add account ann"`,
		`details.action=use_host details.objects=files,paths what="allow rule spark"`,
		`caller=ann from=127.0.0.1 account=ann team="" verb=passwd kind=account object=ann`,
	} {
		if !strings.Contains(log, want) {
			t.Errorf("the audit log lacks %s", want)
		}
	}
	if regexp.MustCompile(generated + "|chosen-secret|another-secret").MatchString(log) {
		t.Error("the log has a secret")
	}
}

// testSurprisingRules checks that `mezzo acl` says so when a rule does not do what it seems to.
func testSurprisingRules(t *testing.T, c cluster) {
	admin := c.user(t)
	admin.Must(t, "user", "add", "web", "--access=framework")
	warns := func(line, want string) {
		t.Helper()
		_, stderr, err := admin.Run(t, append([]string{"acl"}, strings.Fields(line)...)...)
		if err != nil || !strings.Contains(stderr, want) || want == "" && stderr != "" {
			t.Errorf("mezzo acl %s: %v, %q; want the warning %q", line, err, stderr, want)
		}
	}
	warns("deny * update_weights prod", "")
	admin.Fails(t, "`deny * update_weights prod`", "acl", "test", "web", "update_weights", "--access=admin")
	warns("deny wbe update_weights", "there is no account wbe")
	warns("allow web update_weights prod", "")
	warns("allow web update_weights", "`allow web update_weights` overrides `deny * update_weights prod`")
	warns("deny web update_weights", "`allow web update_weights prod` overrides `deny web update_weights`")
	warns("deny web update_weights test", "")
	for _, rule := range []string{"use_host root", "use_host paths", "use_host capabilities", "use_host privileged", "use_host", "manage_access"} {
		warns("allow web "+rule, "is equal to root")
		admin.Must(t, append([]string{"acl", "rm", "web"}, strings.Fields(rule)...)...)
	}
	warns("allow web use_host files", "to allow only one user, run: mezzo user set web --unix-user USER")
	admin.Fails(t, "equal to root", "user", "set", "web", "--unix-user=root")
	admin.Must(t, "user", "set", "web", "--unix-user=nobody")
	warns("allow web use_host files network uris archives realtime shared:/mnt/lab", "")
	admin.Must(t, "user", "set", "web", "--no-unix-user")
	warns("allow web use_host shared:/mnt/lab", "")
	admin.Must(t, "acl", "rm", "web", "use_host", "shared:/mnt/lab")
}
