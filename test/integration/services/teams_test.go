package services

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
)

// company is a closed cluster with the logins of TestTeams.
type company struct {
	*native.Cluster
	t            *testing.T
	root, op, ci native.User       // root needs no login; op is an operator, and ci has the default level
	secrets      map[string]string // by login
}

// add adds a login, and returns its user, who has logged in.
func (c *company) add(name, joins string, flags ...string) native.User {
	c.t.Helper()
	secret, said, err := c.root.Run(c.t, append([]string{"user", "add", name}, flags...)...)
	if err != nil || !strings.Contains(said, joins) {
		c.t.Fatalf("user add %s: %v, %s; want %q", name, err, said, joins)
	}
	c.secrets[name] = secret
	c.root.Must(c.t, "acl", "allow", name, "use_host", "network") // see package native
	u := native.NewUser(c.t, c.Master)
	u.Typing(secret).Must(c.t, "login", "--ca_cert="+filepath.Join(c.Dir, "w/master/identity/authority.crt"), name)
	return u
}

// file writes a Compose file, beside a file page.html, and returns the flag that names it. Each line of services is one service,
// whose fields follow a colon. It gets an uploaded image, a command and no network, unless it names them.
func (c *company) file(project string, services ...string) string {
	text := "name: " + project + "\nvolumes: {data: {name: " + project + "_data}, jobs: {name: tools_jobs}}\n" +
		"secrets: {key: {external: true}}\nservices:\n"
	for _, line := range services {
		name, fields, _ := strings.Cut(line, ":")
		if !strings.Contains(fields, "image:") {
			fields = "image: 'upload://box', " + fields
		}
		text += fmt.Sprintf("  %s: {command: [sh, -c, 'echo started; sleep 100000'], network_mode: none, stop_grace_period: 0s,\n"+
			"    restart: always, deploy: {update_config: {monitor: 1s}}, %s}\n", name, fields)
	}
	dir := c.t.TempDir()
	for name, content := range map[string]string{"compose.yaml": text, "page.html": "hello"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
			c.t.Fatal(err)
		}
	}
	return "--file=" + filepath.Join(dir, "compose.yaml")
}

// until repeats a command until it succeeds and prints want.
func (c *company) until(u native.User, want string, args ...string) {
	c.t.Helper()
	testenv.Until(c.t, fmt.Sprint(args, " prints ", want), func() bool {
		out, err := u.Output(c.t, args...)
		return err == nil && strings.Contains(out, want)
	})
}

// agent returns the ID of the cluster's agent.
func (c *company) agent() string {
	var agents struct{ Slaves []struct{ ID string } }
	if err := c.Get(c.t.Context(), "http://"+c.Master+"/slaves", &agents); err != nil {
		c.t.Fatal(err)
	}
	return agents.Slaves[0].ID
}

// group writes a task group with one task, and returns the flag that names it. fields are further ones of its container.
func (c *company) group(command, fields string) string {
	path := filepath.Join(c.t.TempDir(), "group.json")
	text := fmt.Sprintf(`{"tasks": [{"name": "t", "command": {"value": %q}, "container": {"type": "MESOS", %s,
		"mesos": {"image": {"type": "DOCKER", "docker": {"name": "upload://box"}}}}}]}`, command, fields)
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		c.t.Fatal(err)
	}
	return "--group=" + path
}

func volumeField(name, mode string) string {
	return fmt.Sprintf(`"volumes": [{"container_path": "/v", "mode": %q,
		"source": {"type": "DOCKER_VOLUME", "docker_volume": {"name": %q}}}]`, mode, name)
}

// TestTeams follows docs/guides/teams.md on a closed cluster.
func TestTeams(t *testing.T) {
	testenv.Story(t)
	t.Parallel()
	c := &company{Cluster: native.Start(t), t: t, secrets: map[string]string{}}
	c.root = native.NewUser(t, c.Master)
	c.op = c.add("ann", "operator, in the team default", "--access=operator")
	c.ci = c.add("ci", "member, in the team default")
	shop := c.file("shop", "web: volumes: ['./page.html:/page.html:ro', 'data:/data'], secrets: [key]")
	c.shareOneShop(shop)
	c.addSecondTeam(shop)
	c.protectPowers()
	c.waitForGuarantee()
	c.removePerson()
}

// shareOneShop checks that a pipeline can make the first deployment, and that root and an operator work with the same one.
func (c *company) shareOneShop(shop string) {
	t := c.t
	c.ci.Must(t, "image", "push", strings.TrimPrefix(c.Image, "file://"), "box")
	c.ci.Typing("opensesame").Must(t, "secret", "put", "key")
	c.ci.Succeeds(t, "Plan for shop in team default:", "up", shop)
	c.ci.Succeeds(t, "helloopensesame", "exec", "shop/web", "--", "sh", "-c", "echo row >/data/row; cat /page.html /run/secrets/key")
	for _, u := range []native.User{c.root, c.op} {
		u.Succeeds(t, "no changes", "up", shop)
		u.Succeeds(t, "shop/web", "services")
		u.Succeeds(t, "row", "exec", "shop/web", "--", "cat", "/data/row")
	}
	c.ci.Succeeds(t, "started", "logs", "shop/web")
	c.ci.Succeeds(t, "shop_data", "volumes")
	c.ci.Succeeds(t, "row", "run", c.group("cat /v/row", volumeField("shop_data", "RW")))
	c.op.Must(t, "restart", "shop/web")
	c.root.Must(t, "scale", "shop/web=0")
	c.ci.Must(t, "scale", "shop/web=1")

	viewer, spark := c.add("vi", "in the team default", "--access=viewer"), c.add("spark", "in no team", "--access=framework")
	viewer.Succeeds(t, "shop/web", "services")
	viewer.Fails(t, "may not change the services of team default", "down", "shop")
	viewer.Typing("x").Fails(t, "may not store secrets", "secret", "put", "key")
	viewer.Fails(t, "an admin runs: mezzo user set vi --access member\n", "logs", "shop/web")
	spark.Fails(t, "mezzo team join TEAM spark", "up", shop)
	spark.Typing("its own").Must(t, "secret", "put", "key")
	c.root.Fails(t, "would share a quota", "team", "add", "spark")
	c.ci.Fails(t, "may not manage accounts", "team", "add", "mine")
	c.ci.Fails(t, "may not update_quotas", "roles", "quota", "set", "default", "--limit=cpus:100")
}

// addSecondTeam checks that a second team has nothing of the first.
func (c *company) addSecondTeam(shop string) {
	t := c.t
	c.root.Succeeds(t, "its members: ann", "team", "add", "payments", "ann")
	c.root.Fails(t, "several teams", "user", "add", "bob")
	bob := c.add("bob", "in the team payments", "--team=payments")
	for _, command := range []string{"services", "secret ls", "image ls", "volumes", "ps", "team ls", "services events", "services -a"} {
		if out, err := bob.Output(t, strings.Fields(command)...); err != nil || strings.Contains(out, "shop") || strings.Contains(out, "default") {
			t.Errorf("bob's `mezzo %s`: %v\n%s", command, err, out)
		}
	}
	bob.Fails(t, "bob is in no team named default", "down", "shop", "--team=default")
	c.root.Fails(t, "there is no team paymnets", "ps", "--team=paymnets")
	if out := c.root.Must(t, "ps", "--team=payments"); strings.Contains(out, "shop") {
		t.Errorf("the tasks of the team payments:\n%s", out)
	}
	bob.Fails(t, "there is no secret", "up", shop)
	bob.Typing("x").Fails(t, "not a member of team default", "secret", "put", "key", "--login=team:default")
	bob.Fails(t, "not among the uploads of team payments", "run", c.group("true", volumeField("shop_data", "RO")))

	c.op.Succeeds(t, "uses the team payments", "team", "use", "payments")
	c.op.Succeeds(t, "commands are about the team payments", "whoami")
	c.op.Succeeds(t, "payments", "context")
	c.op.Succeeds(t, "--all lists those of other teams", "services")
	c.listOneTeam()
	c.op.Typing("other").Must(t, "secret", "put", "key")
	c.op.Succeeds(t, "team default has a project shop too", "up", "--dry-run", shop)
	c.showTeamOfTasks(bob)
	c.root.Must(t, "team", "join", "payments", "ci")
	c.until(c.ci, "uses the team payments", "team", "use", "payments")
	c.root.Succeeds(t, "ci must run `mezzo login` again, and `mezzo team use`", "team", "leave", "payments", "ci")
	c.ci.Typing(c.secrets["ci"]).Must(t, "login")
	c.ci.Fails(t, "`mezzo team use default` switches to one of yours", "ps")
	c.ci.Must(t, "team", "use", "default")
	c.root.Fails(t, "secret key", "team", "rm", "payments")
	bob.Must(t, "secret", "rm", "key")
	c.op.Must(t, "team", "use", "default")
	bob.Must(t, "image", "push", strings.TrimPrefix(c.Image, "file://"), "box")
	bob.Must(t, "run", c.group("true", volumeField("shop_data", "RO")))
	bob.Must(t, "queue", "kill", bob.Must(t, "run", "-dq", "--hold", "--network=none", "upload://box", "true"))
	bob.Must(t, "image", "rm", "box")
	c.root.Fails(t, "still owns volume shop_data", "team", "rm", "payments") // bob's run has made one of his own
	bob.Must(t, "volumes", "rm", c.agent(), "shop_data", "--purge")
	bob.Succeeds(t, "bob", "queue", "history")
	c.root.Must(t, "team", "rm", "payments")
	bob.Fails(t, "(the account bob was changed or removed): run `mezzo login`", "services")
	c.root.Fails(t, "would get its quota, its rules, its snapshots, and the logs", "team", "add", "payments")
	c.root.Must(t, "team", "add", "payments", "--reuse")
	if out := c.root.Must(t, "queue", "history", "--team=payments"); strings.Contains(out, "bob") {
		t.Errorf("the new team has the jobs of the old one:\n%s", out)
	}
	c.root.Must(t, "team", "rm", "payments")
}

// showTeamOfTasks checks that a list of tasks names their teams, but only if it has several.
func (c *company) showTeamOfTasks(bob native.User) {
	t := c.t // bob has a run that has failed
	for _, command := range []string{"ps", "top"} {
		if out := c.root.Must(t, command, "-a"); !regexp.MustCompile(`(?s) TEAM\b.* default\b`).MatchString(out) ||
			!strings.Contains(out, " payments") {
			t.Errorf("mezzo %s -a does not name the teams:\n%s", command, out)
		}
		if out := bob.Must(t, command, "-a"); strings.Contains(out, "TEAM") {
			t.Errorf("mezzo %s -a has a column for one team:\n%s", command, out)
		}
	}
}

// listOneTeam checks that all lists follow one rule. The operator's context has the team payments, which has nothing yet.
func (c *company) listOneTeam() {
	t := c.t
	for command, ofDefault := range map[string]string{
		"ps": "shop", "top": "shop", "volumes": "project shop", "services": "shop", "image ls": "box", "secret ls": "default  ",
	} {
		for flags, listed := range map[string]bool{"": false, "--all": true, "--team=default": true, "--all --team=payments": false} {
			out, said, err := c.op.Run(t, strings.Fields(command+" "+flags)...)
			if err != nil || strings.Contains(strings.ReplaceAll(out, "account spark", ""), ofDefault) != listed {
				t.Errorf("mezzo %s %s: %v, %s; want the things of the team default in it: %v\n%s", command, flags, err, said, listed, out)
			}
		}
	}
	c.op.Succeeds(t, "team payments has none; --all lists those of other teams", "ps")
	c.op.Succeeds(t, "account spark", "secret", "ls") // belongs to no team
}

// protectPowers tries each way in which a member could get at a host path that only root's service has.
func (c *company) protectPowers() {
	t, archive := c.t, strings.TrimPrefix(c.Image, "file://")
	c.root.Must(t, "image", "push", archive, "tool")
	c.root.Must(t, "image", "push", archive, "feed")
	hostPath := fmt.Sprintf("'%s:/host'", t.TempDir())
	runner := "runner: image: 'upload://tool', secrets: [key], volumes: ['jobs:/jobs:ro', " + hostPath + "]"
	feeder := "feeder: image: 'upload://feed', volumes: ['jobs:/jobs']"
	cron := "cron: image: 'upload://tool', x-mezzo: {schedule: '0 3 1 1 *'}, volumes: ['data:/data', " + hostPath + "]"
	c.ci.Fails(t, "mezzo acl allow ci use_host paths", "up", c.file("tools", runner))
	// This task writes to the volume before any service with powers reads it.
	c.ci.Must(t, "run", "-d", "--wait=1h", "--kill-grace=1ms", "--name=early", "--share-data",
		"-v", "tools_jobs:/v", "upload://box", "sleep", "1000")
	c.ci.Must(t, "exec", "early", "--", "true")
	c.root.Must(t, "up", c.file("tools", runner+", environment: {V: '1'}", feeder, cron))
	tools := c.file("tools", runner, feeder, cron)
	c.root.Must(t, "up", tools)
	c.ci.Must(t, "volumes", "export", "shop_data", filepath.Join(c.Dir, "data.tar.gz"), "--live")
	agent := c.agent()
	c.root.Must(t, "image", "push", archive, "once")
	c.root.Must(t, "run", "-d", "--wait=1h", "--kill-grace=1ms", "--name=once", "-v", t.TempDir()+":/host", "upload://once", "sleep", "1000")
	group := c.Command(t.Context(), "run", c.group("until [ -e /v/end ]; do sleep 0.1; done", volumeField("tools_jobs", "RW")))
	if err := group.Start(); err != nil {
		t.Fatal(err)
	}
	var inGroup string
	testenv.Until(t, "the task of the group runs", func() bool {
		inGroup, _, _ = strings.Cut(regexp.MustCompile(`(?m)^t-\S+ +RUNNING`).FindString(c.root.Must(t, "ps")), " ")
		return inGroup != ""
	})

	attacks := [][]string{
		{"exec", "early", "--", "true"},
		{"exec", inGroup, "--", "true"},
		{"exec", "tools/runner", "--", "true"},
		{"exec", "tools/feeder", "--", "true"}, // writes to a volume of runner
		{"cp", archive, "tools/runner:/host/x"},
		{"image", "push", archive, "tool"},
		{"image", "push", archive, "feed"},
		{"image", "rm", "--force", "tool"},
		{"secret", "put", "key"},
		{"secret", "rm", "--force", "key"},
		{"up", "--same-project", c.file("tools", "runner: image: 'upload://box'")},
		{"up", "--same-project", c.file("tools", "feeder: image: 'upload://box'")},
		{"up", "--same-project", "--prune", c.file("tools", "other: image: 'upload://box'")},
		{"up", c.file("mine", "writer: volumes: ['jobs:/jobs']")},
		{"run", c.group("true", volumeField("tools_jobs", "RW"))},
		{"run", "--share-data", "-v", "tools_jobs:/v", "upload://box", "true"},
		{"exec", "once", "--", "true"},
		{"image", "push", archive, "once"},
		{"rollback", "tools/runner"},
		{"down", "tools"},
		// cron has never run, so only the masters know that it mounts this volume.
		{"volumes", "import", agent, "tools_data", filepath.Join(c.Dir, "data.tar.gz")},
		{"volumes", "import", agent, "tools_data", filepath.Join(c.Dir, "data.tar.gz"), "--kind=docker"},
		{"volumes", "rm", agent, "tools_data"},
	}
	for _, attack := range attacks {
		c.ci.Typing("x").Fails(t, "ci may not use_host", attack...)
	}
	// A read-only mount creates nothing in the volume.
	subpath := `"volumes": [{"container_path": "/v", "mode": "RO", "source": {"type": "DOCKER_VOLUME",
		"docker_volume": {"name": "tools_jobs", "driver_options": {"parameter": [{"key": "subpath", "value": "planted"}]}}}}]`
	c.ci.Fails(t, "a read-only mount can't create it", "run", c.group("true", subpath))
	_, _ = c.ci.Output(t, "run", "-v", "tools_jobs:/v:ro", "-v", "shop_data:/v/planted", "upload://box", "true") // only the volume matters
	if out := c.root.Must(t, "exec", inGroup, "--", "ls", "/v"); strings.Contains(out, "planted") {
		t.Errorf("the volume has %s", out)
	}
	c.root.Must(t, "exec", "early", "--", "touch", "/v/end")
	if err := group.Wait(); err != nil {
		t.Errorf("the group: %v", err)
	}
	c.ci.Must(t, "kill", "early")
	// Even with the powers, nobody takes away by accident what a service needs for its next task.
	c.root.Fails(t, "tools/cron, tools/runner could start no new tasks", "image", "rm", "tool")
	c.root.Fails(t, "tools/runner could start no new tasks", "secret", "rm", "key")
	// What gives no control over the service needs no powers, and keeps those of root.
	c.ci.Succeeds(t, "no changes", "up", tools)
	c.ci.Must(t, "restart", "tools/runner")
	c.ci.Must(t, "kill", "root/once")
	c.ci.Succeeds(t, "started", "logs", "tools/runner")
	c.ci.Must(t, "run", c.group("true", volumeField("tools_jobs", "RO")))
	c.ci.Must(t, "image", "push", archive, "box")

	// A ban on a user protects the services that may run as that user.
	c.root.Must(t, "acl", "deny", "ci", "run_tasks", "root")
	c.ci.Fails(t, "ci may not run_tasks", "image", "push", archive, "box")
	testenv.Until(t, "the agent keeps ci out of a task that runs as root", func() bool {
		out, _ := c.ci.Output(t, "exec", "shop/web", "--", "true")
		return strings.Contains(out, "ci may not run_tasks")
	})
	c.root.Must(t, "acl", "rm", "ci", "run_tasks", "root")

	c.root.Must(t, "acl", "allow", "ci", "use_host", "paths")
	c.until(c.ci, "entered", "exec", "tools/feeder", "--", "echo", "entered")
	c.ci.Must(t, "volumes", "import", agent, "tools_data", filepath.Join(c.Dir, "data.tar.gz"))
	c.ci.Must(t, "rollback", "tools/runner")
	c.root.Succeeds(t, "ci rolled back to it", "describe", "tools/runner")
	c.ci.Must(t, "down", "tools")
}

// waitForGuarantee checks that a member learns the allocator's reason for a run that fits on the agent.
func (c *company) waitForGuarantee() {
	c.root.Must(c.t, "roles", "quota", "set", "ops", "--guarantee=cpus:1000", "--force")
	c.ci.Must(c.t, "run", "-d", "--wait=0s", "--name=patient", "upload://box", "true")
	c.until(c.ci, "headroom for guarantees", "ps")
	c.ci.Must(c.t, "kill", "patient")
	c.root.Must(c.t, "roles", "quota", "rm", "ops")
}

// removePerson removes the login that has submitted the shop. The shop and its history outlive that, and a restart.
func (c *company) removePerson() {
	t := c.t
	home := c.ci.Home
	follow := c.Command(t.Context(), "logs", "-f", "shop/web")
	follow.Env = append(follow.Env, "HOME="+home, "XDG_CONFIG_HOME="+home)
	output, err := follow.StdoutPipe()
	if err = cmp.Or(err, follow.Start()); err != nil {
		t.Fatal(err)
	}
	if _, err := output.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	c.root.Must(t, "user", "rm", "ci")
	if follow.Wait() == nil {
		t.Error("the stream of the removed login has ended without an error")
	}
	c.ci.Fails(t, "mezzo login", "services")
	c.root.Fails(t, "would get its rules", "user", "add", "ci") // such as use_host
	c.root.Must(t, "user", "add", "ci", "--reuse")

	c.Daemon.Restart(c.Daemon.Args...)
	c.until(c.root, "row", "exec", "shop/web", "--", "sh", "-c", "touch /tmp/old; cat /data/row")
	c.root.Must(t, "kill", "shop/web.1")
	c.until(c.root, "opensesame", "exec", "shop/web", "--", "sh", "-c", "test ! -e /tmp/old && cat /run/secrets/key")
	events := c.root.Must(t, "services", "events")
	for _, want := range []string{
		"shop/web: created in release 1 by ci", "shop/web: restarted by ann", "shop/web: scaled from 1 to 0 by root",
		"tools/runner: rolled back to release", "tools/runner: removed by ci", ": run with the image upload://once by root", ": killed by ci",
	} {
		if !strings.Contains(events, want) {
			t.Errorf("after a restart, the events lack %q:\n%s", want, events)
		}
	}
	if out := c.root.Must(t, "services", "events", "tools"); !strings.Contains(out, "removed by ci") || strings.Contains(out, "once") {
		t.Errorf("the events of a project:\n%s", out)
	}
	c.root.Succeeds(t, "scaled from 0 to 1", "describe", "shop/web")
}
