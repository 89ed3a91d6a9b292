package backup

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"

	"mezzo/images/imagetest/apps"
	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
	"mezzo/test/harness/netns"
)

// shop returns a Compose file. release is the version of the worker, and more has further services.
func shop(postgres, busybox string, webs int, release, more string) string {
	return fmt.Sprintf(`name: shop
x-idle: &idle {image: "file://%s", command: "sleep 3600", stop_grace_period: 1s}
services:
  db:
    image: %s
    environment: {POSTGRES_PASSWORD: opensesame}
    volumes: ["db:%s"]
    healthcheck: {test: pg_isready -h 127.0.0.1, start_period: 2m}
  web: {<<: *idle, deploy: {replicas: %d}}
  worker: {<<: *idle, environment: {RELEASE: %q}}
%s
volumes: {db: {}, notes: {}}
`, busybox, postgres, apps.PostgresData, webs, release, more)
}

// TestAllMastersAreLost restores a backup that the cluster has left behind in every way, lets the lost masters return,
// and then moves PostgreSQL to another agent.
func TestAllMastersAreLost(t *testing.T) {
	testenv.Long(t)
	postgres := apps.Image(t, apps.Postgres)
	netns.Run(t, func(n *netns.Network) {
		c := start(t, n, netns.Options{Agents: 2})
		file := c.Write("shop.yaml", shop(postgres, c.busybox, 1, "1", ""))
		c.Mezzo("up", "-f", file)
		c.awaitExec("shop/db", `psql -U postgres -c "create table orders as select 'precious' as item"`, "SELECT 1")
		c.Mezzo("image", "push", c.busybox, "tools")
		c.Client.Sh(fmt.Sprintf("echo -n hunter2 | MEZZO_MASTER=%s %s secret put key", c.MasterList, native.Binary(t)))
		c.Mezzo("user", "add", "ann", "--access=operator")
		c.Mezzo("team", "add", "payments", "ann")
		c.Client.Sh(fmt.Sprintf("echo -n 4111 | MEZZO_MASTER=%s %s secret put card --team=payments", c.MasterList, native.Binary(t)))
		c.Mezzo("roles", "quota", "set", "eng", "--limit=cpus:3", "--force")
		key, err := age.GenerateX25519Identity() //nolint:staticcheck // users have such keys
		if err != nil {
			t.Fatal(err)
		}
		identity, backup := "--identity="+c.Write("key", key.String()), c.Dir+"/mezzo.backup"
		c.Mezzo("admin", "backup", "create", backup, "--recipient="+key.Recipient().String())

		c.Logf("the cluster moves on")
		for _, name := range []string{"a3", "stolen"} {
			c.Agents = append(c.Agents, n.AddHost(name, 4096))
			c.agent(name).Start(c.AgentArgs...)
		}
		c.Until("the new agents are active", func() bool { return c.Active(c.Agents...) })
		stolen, agents := c.agent("stolen"), c.Agents[:3]
		c.Mezzo("admin", "authority", "revoke", "stolen")
		const late = `  late:
    <<: *idle
    command: sh -c 'echo hello >/notes/index.html; exec httpd -f -h /notes'
    volumes: ["notes:/notes"]
    deploy: {placement: {constraints: [node.hostname == a3]}}`
		c.Write("shop.yaml", shop(postgres, c.busybox, 3, "2", late))
		c.Mezzo("up", "-f", file)
		const blog = `{name: %s, volumes: {posts: {}}, services: {site: {image: "file://%s", volumes: ["posts:/posts"], stop_grace_period: 1s,
command: "sh -c 'echo start >>/posts/log; exec sleep 3600'"}}}`
		newTenant, idle := c.Write("blog.yaml", fmt.Sprintf(blog, "blog", c.busybox)), c.Write("idle.yaml", fmt.Sprintf(blog, "idle", c.busybox))
		c.Mezzo("team", "add", "eng")
		c.Mezzo("up", "-f", newTenant, "--team=eng")
		c.Mezzo("up", "-f", idle)
		c.Mezzo("down", "idle")
		c.Mezzo("run", "-d", "--name=alone", "--image=file://"+c.busybox, "--", "sleep", "3600")
		c.Until("eight tasks run", func() bool { return len(c.running()) == 8 })
		before := c.running()
		c.awaitTrust("receipts", agents...)

		first := c.Masters[0]
		c.expect(c.on(stolen, "admin", "backup", "restore", backup, identity), false, "still answers")
		for _, m := range c.Masters {
			m.Kill()
		}
		c.expect(c.on(first, "admin", "backup", "restore", backup, identity), false, "never overwrites")
		first.Sh("rm -r " + first.WorkDir())
		whole, err := os.ReadFile(backup)
		if err != nil {
			t.Fatal(err)
		}
		c.expect(c.on(first, "admin", "backup", "restore", c.Write("short", string(whole[:len(whole)-1])), identity), false)
		first.Sh("test ! -e " + first.WorkDir())
		c.expect(c.on(first, "admin", "backup", "restore", backup, identity), true)
		first.Start(withoutToken(c.MasterArgs)...)
		c.Until("the agents are back", func() bool { return c.Active(agents...) })
		c.Until("the stolen machine is revoked again", func() bool { return strings.Contains(c.Mezzo("admin", "authority"), "REVOKED") })
		c.Logf("%s", c.expect(c.SpawnMezzo("admin", "backup", "status"), true, "is paused"))
		// The stolen agent may have registered before another one reminded the master.
		c.Logf("%s", c.expect(c.SpawnMezzo("admin", "backup", "resume", "--force"), true, "shop/worker +it runs another version",
			"shop/late +the backup lacks it", "eng +blog/site +the backup lacks it", "volume idle_posts +it is on"))
		c.Until("the services are loaded", func() bool { return c.service("shop", "web").Ready == 3 && c.Active(agents...) })
		c.expectRunning(before)
		c.awaitExec("shop/worker", "timeout 5 wget -qO- http://late", "hello")
		c.expect(c.SpawnMezzo("run", "--secret=key=KEY", "--image=upload://tools", "--", "sh", "-c", "echo $KEY"), true, "hunter2")
		c.expect(c.SpawnMezzo("user", "ls"), true, "ann +operator .*UNCONFIRMED")
		c.expect(c.SpawnMezzo("admin", "backup", "resume", "--yes"), true, "ann +operator")
		c.expect(c.SpawnMezzo("user", "ls"), true, "ann +operator .*ACTIVE")
		c.expect(c.SpawnMezzo("team", "ls"), true, "default .*ann", "payments +no +ann\n")
		c.expect(c.SpawnMezzo("secret", "ls", "--all"), true, "default +key", "payments +card")
		c.expect(c.SpawnMezzo("services", "events", "shop"), true,
			"(?s)shop/db: created in release 1 by "+netns.Principal+".*shop/db: rollout of release 1 begins")
		c.expect(c.SpawnMezzo("roles", "quota", "ls"), true, "eng")
		c.expect(c.SpawnMezzo("audit", "--limit=0"), true, "(?s)set +quota eng .*restore +backup +ok +entries_lost_since=.*resume +backup")
		c.expect(c.SpawnMezzo("restart", "shop/worker"), false, "mezzo up")

		c.Logf("a majority of the lost masters returns, while the restored one is down")
		c.awaitTrust("epoch", agents...)
		first.Kill()
		for _, m := range c.Masters[1:] {
			m.Start()
		}
		c.Leader()
		for _, a := range agents {
			c.Until(a.Name+" refuses them", func() bool { return strings.Contains(a.Log(), "which was revoked") })
			if c.Active(a) {
				t.Fatalf("%s has registered with a lost master", a)
			}
		}
		for _, m := range c.Masters[1:] {
			m.Kill()
			m.Sh("rm -r " + m.WorkDir())
		}
		first.Start()
		c.Leader()
		for _, m := range c.Masters[1:] {
			m.Start(c.withToken(c.MasterArgs, "master")...)
		}
		c.Until("three masters vote", func() bool { return strings.Contains(c.try("admin", "replog", "status"), "any 2 of") })
		c.Until("the agents are back", func() bool { return c.Active(agents...) })

		c.Logf("the current files replace no task, and find their volumes")
		c.Mezzo("up", "-f", file)
		c.Mezzo("team", "add", "eng") // the backup lacks it
		c.Mezzo("up", "-f", newTenant, "--team=eng")
		c.expectRunning(before)
		c.Mezzo("up", "-f", idle)
		c.awaitExec("idle/site", "wc -l </posts/log", "2")
		c.moveDatabase(file)
	})
}

// try returns the output of a command that may fail.
func (c *cluster) try(args ...string) string {
	p := c.SpawnMezzo(args...)
	p.Wait()
	return p.Output()
}

// moveDatabase moves the volume of shop/db to another agent.
func (c *cluster) moveDatabase(file string) {
	tasks := c.service("shop", "db").Tasks
	from, to, archive := tasks[len(tasks)-1].Host, "a1", c.Dir+"/db.tar.gz"
	if from == to {
		to = "a2"
	}
	c.Logf("PostgreSQL moves from %s to %s", from, to)
	c.expect(c.SpawnMezzo("volumes", "export", "shop_db", archive), false, "is used by")
	c.Mezzo("down", "shop/db")
	c.Mezzo("volumes", "export", "shop_db", archive)
	whole, err := os.ReadFile(archive)
	if err != nil {
		c.t.Fatal(err)
	}
	c.expect(c.SpawnMezzo("volumes", "import", to, "shop_db", c.Write("short", string(whole[:len(whole)-1]))), false, "damaged")
	c.expect(c.SpawnMezzo("volumes", "import", from, "shop_db", archive), false, "never replaces")
	c.expect(c.SpawnMezzo("volumes", "import", to, "shop_db", archive), true, "copy of shop_db on "+from)
	const list = "cd %s/volumes/named/*/*/shop_db/data; find . -printf '%%p %%y %%m %%U:%%G %%T@\\n' | sort"
	source := c.agent(from).Sh(fmt.Sprintf(list, c.agent(from).WorkDir()))
	if copied := c.agent(to).Sh(fmt.Sprintf(list, c.agent(to).WorkDir())); copied != source || !strings.Contains(source, "PG_VERSION") {
		c.t.Fatalf("the copy has\n%.2000s\nwant\n%.2000s", copied, source)
	}
	c.Mezzo("up", "-f", file)
	c.awaitExec("shop/db", "psql -U postgres -c 'select * from orders'", "precious")
	if tasks := c.service("shop", "db").Tasks; tasks[len(tasks)-1].Host != to {
		c.t.Fatalf("PostgreSQL runs in %+v, want %s", tasks, to)
	}
	c.Mezzo("volumes", "rm", from, "shop_db")
	c.awaitExec("shop/db", "psql -U postgres -c 'select * from orders'", "precious")
}

// TestRotationAfterTheBackup checks that an agent keeps its task although the backup lacks the authority that it trusts.
func TestRotationAfterTheBackup(t *testing.T) {
	testenv.Long(t)
	netns.Run(t, func(n *netns.Network) {
		c := start(t, n, netns.Options{Masters: 1, Agents: 1})
		m, a, backup := c.Masters[0], c.Agents[0], c.Dir+"/mezzo.backup"
		root := m.Run("cat", m.WorkDir()+"/identity/authority.crt")
		c.Mezzo("admin", "backup", "create", backup, "--unencrypted")
		c.Mezzo("run", "-d", "--name=alone", "--image=file://"+c.busybox, "--", "sleep", "3600")
		c.Until("the task runs", func() bool { return len(c.running()) == 1 })
		before := c.running()
		c.Mezzo("admin", "authority", "rotate", "--notice=0s")
		c.Until("the agent trusts only the new authority", func() bool {
			return !strings.Contains(a.Run("cat", a.WorkDir()+"/identity/authority.crt"), root)
		})
		m.Kill()
		m.Sh("rm -r " + m.WorkDir())
		c.expect(c.on(m, "admin", "backup", "restore", backup), true)
		m.Start(withoutToken(c.MasterArgs)...)
		c.Leader()
		c.Until("the agent refuses the master", func() bool { return strings.Contains(a.Log(), "not part of this cluster") })
		a.Kill()
		a.Sh("rm -r " + a.WorkDir() + "/identity")
		a.Start(c.withToken(c.AgentArgs, "agent")...)
		c.Until("the agent is back", func() bool { return c.Active(a) })
		c.expectRunning(before)
	})
}

// TestOpenCluster restores a master without certificates and logins, and restarts it during the pause.
func TestOpenCluster(t *testing.T) {
	testenv.Long(t)
	netns.Run(t, func(n *netns.Network) {
		m, a := n.AddHost("m1", 4096), n.AddHost("a1", 4096)
		c := newCluster(t, &netns.Cluster{Network: n, MasterList: m.IP + ":5050"})
		asRoot := func(args ...string) string {
			return c.expect(m.Spawn(slices.Concat([]string{native.Binary(t)}, args, []string{"--master=" + c.MasterList})...), true)
		}
		m.Start("master", "--insecure")
		a.Start("agent", "--insecure", "--master="+c.MasterList, "--isolation=none", "--containerd=private")
		c.Until("the master leads", func() bool { return strings.Contains(m.Log(), "master leads") })
		backup := c.Dir + "/mezzo.backup"
		asRoot("admin", "backup", "create", backup, "--unencrypted")
		c.expect(c.SpawnMezzo("admin", "backup", "create", c.Dir+"/stolen"), false, "manage_access")
		const blog = `{name: blog, services: {site: {image: "file://%s", command: sleep 3600}}}`
		c.Mezzo("up", "-f", c.Write("blog.yaml", fmt.Sprintf(blog, c.busybox)))
		before := c.service("blog", "site").Tasks

		m.Kill()
		m.Sh("rm -r " + m.WorkDir())
		c.expect(c.on(m, "admin", "backup", "restore", backup), true)
		m.Start()
		c.Until("the task is adopted", func() bool { return c.service("blog", "site").Ready == 1 })
		m.Kill()
		m.Start()
		c.Until("the master is back", func() bool { return c.service("blog", "site").Ready == 1 })
		if out := asRoot("admin", "backup", "resume", "--force"); !strings.Contains(out, "the backup lacks it") {
			t.Fatalf("the restart has ended the pause:\n%s", out)
		}
		c.Until("the service is loaded", func() bool { return c.service("blog", "site").Ready == 1 })
		if after := c.service("blog", "site").Tasks; len(after) != 1 || after[0].ID != before[0].ID {
			t.Fatalf("the tasks are %+v, want %+v", after, before)
		}
	})
}

// TestTeamThatTheBackupLacks restores a backup without any services, while an agent is silent. It may have snapshots of any volume.
func TestTeamThatTheBackupLacks(t *testing.T) {
	testenv.Long(t)
	netns.Run(t, func(n *netns.Network) {
		c := start(t, n, netns.Options{Masters: 1, Agents: 2})
		m, a, silent := c.Masters[0], c.Agents[0], c.Agents[1]
		backup := c.Dir + "/mezzo.backup"
		passphrase := "--passphrase-file=" + c.Write("passphrase", "correct horse battery staple")
		c.Mezzo("admin", "backup", "create", backup, passphrase)
		silent.Kill()
		m.Kill()
		m.Sh("rm -r " + m.WorkDir())
		c.expect(c.on(m, "admin", "backup", "restore", backup, passphrase), true)
		m.Start(withoutToken(c.MasterArgs)...)
		c.Until("the pause has ended", func() bool { return c.SpawnMezzo("admin", "backup", "resume", "--force").Wait() == 0 })
		const project = `{name: %s, volumes: {data: {name: "data-{{.Task.Slot}}"}},
services: {db: {image: "file://%s", command: sleep 3600, volumes: [%s]}}}`
		withVolume := c.Write("shop.yaml", fmt.Sprintf(project, "shop", c.busybox, `"data:/data"`))
		expectQuestion := func() {
			c.Until("the agent is back", func() bool { return c.Active(a) })
			c.expect(c.SpawnMezzo("up", "-d", "-f", withVolume), false, "would start EMPTY", silent.Name+" has not returned")
		}
		expectQuestion()

		c.Logf("the team has a project, and a new term begins")
		c.Mezzo("up", "-d", "-f", c.Write("blog.yaml", fmt.Sprintf(project, "blog", c.busybox, "")))
		m.Kill()
		m.Start()
		expectQuestion()
		c.Mezzo("up", "-d", "-f", withVolume, "--leave-data")
		c.expect(c.SpawnMezzo("scale", "shop/db=2"), false, "would start EMPTY in volume data-2", silent.Name+" has not returned")

		c.Logf("a job from a file starts empty if its user says so")
		other := c.Write("wiki.yaml", strings.Replace(fmt.Sprintf(project, "wiki", c.busybox, `"data:/data"`), "data-", "pages-", 1))
		c.expect(c.SpawnMezzo("-f", other, "run", "db", "true"), false, "would start EMPTY", "--leave-data")
		c.Mezzo("-f", other, "run", "--leave-data", "db", "true")
	})
}

// TestVolumeOfRunMoves moves a volume of `mezzo run` as an operator, who may take neither a backup nor the volumes of others.
func TestVolumeOfRunMoves(t *testing.T) {
	netns.Run(t, func(n *netns.Network) {
		c := start(t, n, netns.Options{Masters: 1, Agents: 2})
		c.Mezzo("image", "push", c.busybox, "tools")
		added := c.Mezzo("user", "add", "ann", "--access=operator", "-o", "json")
		secret := regexp.MustCompile(`"secret": *"([^"]+)"`).FindStringSubmatch(added)[1]
		c.Client.Sh(fmt.Sprintf("echo %s | '%s' login --master=%s --ca_cert=%s/authority.crt ann", secret, native.Binary(t), c.MasterList, c.Dir))
		c.expect(c.SpawnMezzo("admin", "backup", "create", c.Dir+"/stolen"), false, "manage_authority")
		run := func(script string) string {
			return c.Mezzo("run", "-v", "db:/db", "--image=upload://tools", "--", "sh", "-ec", script)
		}
		run("echo precious >/db/row; chown 70:71 /db/row; chmod 640 /db/row")
		from := regexp.MustCompile(`(?m)^a\d`).FindString(c.Mezzo("volumes"))
		to := c.Agents[slices.IndexFunc(c.Agents, func(a *netns.Host) bool { return a.Name != from })].Name
		archive := c.Dir + "/db.tar.gz"
		c.Mezzo("volumes", "export", from, "db", archive)
		c.expect(c.SpawnMezzo("volumes", "import", to, "db", archive, "--kind=docker", "--login=test"), false, "manage_services")
		c.Mezzo("volumes", "rm", "db")

		// As a persistent volume, which is for frameworks, the name is ambiguous.
		c.Mezzo("volumes", "import", to, "db", archive, "--kind=persistent")
		c.expect(c.SpawnMezzo("run", "-v", "db:/db", "upload://tools", "true"), false, "db could mean two volumes")
		c.Mezzo("volumes", "export", to, "db", archive+"2", "--kind=persistent")
		c.Mezzo("volumes", "rm", to, "db", "--login=ann", "--role=ann")
		c.Mezzo("volumes", "import", to, "db", archive+"2")
		if got := run("stat -c '%u:%g %a' /db/row; cat /db/row"); got != "70:71 640\nprecious\n" {
			t.Errorf("the task on %s sees %q", to, got)
		}
	})
}
