package evidence

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
)

// shop has a database that begins to crash when the file /crash appears and exits after /end, and a service on each machine.
const shop = `
name: shop
services:
  db:
    image: %[1]s
    restart: always
    entrypoint:
      - sh
      - -c
      - |
        until [ -s /crash ]; do sleep 0.2; done; echo trace$$(cat /crash) >&2
        until [ -s /end ]; do sleep 0.2; done; sleep 1; echo bye$$(cat /crash); exit 3
    stop_grace_period: 0s
    volumes: ["data:/data"]
    deploy: {placement: {constraints: ["node.hostname == %[2]s"]}, update_config: {monitor: 200ms, failure_action: continue}}
  web:
    image: %[1]s
    entrypoint: [sh, -c, 'echo serving; exec sleep 999']
    environment: {RELEASE: "%[3]d"}
    stop_grace_period: 0s
    deploy: {mode: global, update_config: {monitor: 200ms}}
volumes:
  data: {x-mezzo: {snapshots: "off"}}
`

// awaiter returns a function that repeats a command line until it prints a text.
func awaiter(c *netns.Cluster, user netns.Shell) func(what, line, text string) {
	return func(what, line, text string) {
		c.Until(what, func() bool {
			out, _ := user.Run(line)
			return strings.Contains(out, text)
		})
	}
}

// crashDatabase lets the database crash exactly once. Its last line waits until the log has the one before, which fixes their order.
func crashDatabase(await func(what, line, text string), number int) {
	await("the database runs", fmt.Sprintf("mezzo exec db sh -c 'echo %d >/crash; echo told' </dev/null", number), "told")
	await("the log has the trace", "mezzo logs db", fmt.Sprintf("trace%d", number))
	const end = "mezzo exec db sh -c '[ -s /crash ] && echo >/end' </dev/null; " // It does nothing to the next task.
	await("the masters have the output", end+"mezzo services events shop", fmt.Sprintf("| bye%d", number))
}

// TestCrash checks that a crash outlasts the master's process and its project, and who sees its output.
func TestCrash(t *testing.T) {
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		c := netns.StartCluster(n, netns.Options{Masters: 1, Agents: 1})
		ann, bob := c.AddTeam(c.Client, "ann"), c.AddTeam(c.Client, "bob")
		viewer, await := c.AddUser(c.Client, "viewer", "--access=viewer", "--team=ann"), awaiter(c, ann)
		c.Mezzo("acl", "allow", "ann", "use_host", "archives")
		ann.Succeeds("mezzo up -f " + c.Write("compose.yaml", fmt.Sprintf(shop, n.Busybox(), "a1", 1)))
		crashDatabase(await, 1)
		for _, line := range []string{"services events shop", "services events shop -o json", "describe shop/db", "services -o json"} {
			if out := viewer.Succeeds("mezzo "+line, "status 3"); strings.Contains(out, "trace1") || strings.Contains(out, "bye1") {
				t.Errorf("a viewer sees output in `mezzo %s`:\n%s", line, out)
			}
		}
		bob.Fails("mezzo --team ann services events shop")

		c.Masters[0].Kill()
		c.Masters[0].Start()
		await("the agent's record names its service", "mezzo ps --since 1h db", "FAILED")
		ann.Succeeds("mezzo logs --since 1h db", "db.1 | bye1")
		ann.Succeeds("mezzo scale shop/db=0")
		await("a stopped service stands for its last task", "mezzo cp db:stdout "+n.Dir+" && echo arrived", "arrived")
		ann.Succeeds("mezzo down shop")
		c.Expect("the story", ann.Succeeds("mezzo services events shop"), `status 3\n +\| trace1\n +\| bye1\n(?s:.*)gap: (?s:.*)removed by ann`)
	})
}

// TestTwoSilentMachines checks that commands and events name two machines that fall silent together, whose tasks are not replaced.
func TestTwoSilentMachines(t *testing.T) {
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		// The agents do not become unreachable, so only the verdict that they are cut off can end a wait.
		c := netns.StartCluster(n, netns.Options{
			Masters: 1, Agents: 2, MasterFlags: []string{"--agent_ping_timeout=5mins", "--agent_lost_timeout=8secs"},
		})
		ann := c.AddTeam(c.Client, "ann")
		c.Mezzo("acl", "allow", "ann", "use_host", "archives")
		ann.Succeeds("mezzo up -f " + c.Write("compose.yaml", fmt.Sprintf(shop, n.Busybox(), "a1", 1)))
		for _, a := range c.Agents {
			a.Freeze()
		}
		for _, a := range c.Agents {
			awaiter(c, ann)("the events name the machine", "mezzo services events shop", "machine "+a.Name+" does not answer; its tasks")
		}
		for _, line := range []string{"logs db", "exec db true </dev/null", "cp db:/etc/hosts ."} {
			ann.Fails("mezzo "+line, "a1 does not answer")
		}
		if out := ann.Succeeds("mezzo services events shop") + ann.Succeeds("mezzo agents -o json"); strings.Contains(out, "lost") {
			t.Errorf("a machine is called lost:\n%s", out)
		}
	})
}

// TestNight lets a database crash three times on the leader's machine, which then loses power.
func TestNight(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		// The dead agent does not become unreachable, so each command that waits for it runs into its limit.
		c := netns.StartCluster(n, netns.Options{Combined: true, MasterFlags: []string{"--agent_ping_timeout=5mins"}})
		dead, image := c.Leader(), n.Busybox()
		ann := c.AddTeam(c.Client, "ann")
		c.Mezzo("acl", "allow", "ann", "use_host", "archives")
		await := awaiter(c, ann)
		up := func(release int) {
			ann.Succeeds("mezzo up -f " + c.Write("compose.yaml", fmt.Sprintf(shop, image, dead.Name, release)))
		}
		up(1)
		up(2)
		ann.Succeeds("mezzo rollback shop/web")
		for i := 1; i <= 3; i++ {
			crashDatabase(await, i)
		}
		await("the database runs again", "mezzo describe db", "READY")
		dead.PowerOff()
		if c.Leader().Name == dead.Name {
			t.Fatal("the dead machine leads")
		}
		await("the machine is lost", "mezzo services events shop", "is lost")

		story := ann.Succeeds("mezzo services events --since 12h shop")
		t.Log("\n" + story)
		crash := `shop/db: task on ` + dead.Name + ` failed: .*status 3.*\n +\| trace%d\n +\| bye%[1]d\n`
		c.Expect("the story", story, `(?s)created in release 1 by ann.*rolled back to release \d by ann.*`+
			fmt.Sprintf(crash, 1)+`.*`+fmt.Sprintf(crash, 2)+`.*`+fmt.Sprintf(crash, 3)+
			`.*gap: the leader has changed.*machine `+dead.Name+` is lost: it does not answer; it had tasks of db, web`)

		// A command that waits for an agent says so.
		away := dead.Name + " does not answer"
		outputs := []string{
			ann.Fails("mezzo logs db", "db.1", away),
			ann.Succeeds("mezzo logs --previous db", "trace3", "bye3"),
			ann.Fails("mezzo logs --since 1h db", "db.1 | trace1", "db.1 | bye2", "left out", dead.Name),
			ann.Fails("mezzo logs --since 1h web", "| serving", dead.Name),
			ann.Fails("mezzo ps --since 1h web", "KILLED", dead.Name),
			ann.Succeeds("mezzo describe db", "Last failures", "bye3"),
			ann.Fails("mezzo exec db true </dev/null", "does not answer", dead.Name),
			ann.Fails("mezzo cp db:/crash .", "does not answer", dead.Name),
			ann.Succeeds("mezzo volumes", dead.Name),
			ann.Succeeds("mezzo top"),
			ann.Fails("mezzo volumes export "+dead.Name+" shop_data data.tar.gz", "does not answer"),
		}
		doctor, _ := c.Client.Shell().With("MEZZO_MASTER=" + c.MasterList).Run("mezzo doctor")
		c.Expect("the doctor", doctor, dead.Name+".*(not yet registered|silent)")
		if i := slices.IndexFunc(outputs, func(out string) bool { return strings.Contains(out, "waiting: ") }); i >= 0 {
			t.Errorf("a command has waited:\n%s", outputs[i])
		}
		c.Expect("earlier replicas have their numbers", outputs[3], `\A(?:[^w].*\n|web\.[1-9].*\n)*\z`)

		// The leader knows the address of an agent that dies during its term.
		second := netns.Without(netns.Without(c.Agents, dead), c.Leader())[0]
		dead.Boot()
		dead.StartMaster()
		dead.Start()
		await("the machine is back", "mezzo services events shop", "machine "+dead.Name+" answers again")
		second.Freeze()
		await("the second machine is lost", "mezzo services events shop", "machine "+second.Name+" is lost")
		t.Log(ann.Fails("mezzo logs web", "| serving", "left out", second.Name))
	})
}
