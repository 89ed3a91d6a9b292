package scripts

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"

	"mezzo/test/harness/netns"
)

// failing is a command line that must fail. It runs as `mezzo -o json LINE`, with the input "x".
type failing struct {
	who    netns.Shell
	line   string
	reason string
	code   int // the exit code; 0 stands for 1
}

// expect runs the commands side by side, and checks their exit codes and reasons.
func (c company) expect(commands ...failing) {
	c.t.Helper()
	var running []*netns.Process
	for _, f := range commands {
		running = append(running, f.who.Spawn("echo x | mezzo -o json "+f.line))
	}
	for i, f := range commands {
		code := running[i].Wait()
		stdout, stderr := running[i].Stdout.String(), strings.TrimSpace(running[i].Stderr.String())
		var got struct{ Error, Reason string }
		err := json.Unmarshal([]byte(stderr[strings.LastIndexByte(stderr, '\n')+1:]), &got)
		if err != nil || got.Reason != f.reason || got.Error == "" || code != cmp.Or(f.code, 1) {
			c.t.Errorf("mezzo %s: want the exit code %d and the reason %s, got %d and:\n%s", f.line, cmp.Or(f.code, 1), f.reason, code, stderr)
		}
		if stdout != "" && !json.Valid([]byte(stdout)) || strings.Contains(stdout, `"error"`) {
			c.t.Errorf("mezzo %s: stdout has more than a result:\n%s", f.line, stdout)
		}
	}
}

// each returns the commands of one user that fail for one reason, with the exit code 1.
func each(who netns.Shell, reason string, lines ...string) (all []failing) {
	for _, line := range lines {
		all = append(all, failing{who: who, line: line, reason: reason})
	}
	return all
}

// compose writes the file of a project with the one service web, and returns the flag that names it.
func (c company) compose(project, keys string) string {
	return "-f " + c.Write(project+"/compose.yaml", fmt.Sprintf("services:\n  web: {image: %q, init: true, %s}\nvolumes: {data: {}}\n",
		c.Busybox(), keys))
}

// givesReasons makes commands of every kind fail on a working cluster.
func (c company) givesReasons() {
	image, ada, shop := c.Busybox(), c.admin, c.shop
	shop.Succeeds("echo x | mezzo secret put key && mezzo image push " + strings.TrimPrefix(image, "file://") + " box")
	shop.Succeeds("mezzo run -d --name held --hold --secret key " + image + " true")
	shop.Succeeds("mezzo up " + c.compose("app",
		`command: [sleep, "9999"], ports: ["8080:80"], volumes: ["data:/data"], deploy: {update_config: {monitor: 1s}}`))

	c.expect(each(ada, "exists", "team add shop", "user add shop --no-team")...)
	c.expect(each(ada, "not_found",
		"team rm nope", "team join nope shop", "team use nope", "agents --team=nope", "user rm nope", "user set nope --access=viewer",
		"user passwd nope", "acl rm nope use_host", "roles quota get shop", "roles quota rm shop", "roles quota set nope --limit=cpus:1",
		"roles weights set nope=2", "agents rm nope", "admin authority revoke nope", "admin repository forget s3://nope",
		"sites release nope.example.org", "drain nope", "agents deactivate nope", "frameworks explain nope", "frameworks teardown nope",
		"recover nope --yes", "restart app")...) // only another team has app
	c.expect(each(shop, "not_found",
		"secret rm nope", "image registry rm nope.example.org", "team webhooks rm nope", "team webhooks test nope", "cp app/web:/nope .",
		"queue nope", "queue kill nope", "queue retry nope", "queue hold nope", "volumes snapshot nope", "volumes protect nope",
		"volumes undelete nope", "volumes move nope a1", "volumes rm nope", "volumes export nope x.tar", "image rm nope", "logs nope",
		"kill nope", "describe nope", "cp nope:/x .", "port-forward nope 80", "services nope", "releases nope", "restart nope",
		"restart app/nope", "rollback nope", "scale nope/web=2", "stop nope", "down nope", "variables rm -p app NOPE")...)
	c.expect(each(shop, "forbidden",
		"team add lab2", "user ls", "acl ls", "drain a1", "roles weights set shop=2", "roles quota set default --limit=cpus:1",
		"secret ls --team=default", "admin authority", "admin backup create b.tar --unencrypted", "admin repository key",
		"queue defaults --preemptible", "up "+c.compose("host", "privileged: true"))...)
	c.expect(each(shop, "conflict", "volumes rm app_data", "rollback app", "queue retry held", "up "+c.compose("twin", `ports: ["8080:80"]`))...)
	c.expect(each(shop, "conflict", "secret rm key", "logs held")...)
	c.expect(each(ada, "conflict", "team rm shop", "roles quota set shop --guarantee=cpus:99", "agents rm a1 --yes")...)
	c.expect(each(shop, "invalid",
		"scale app/web=many", "team webhooks add ftp://x", "secret put 'a b'", "up "+c.compose("typo", "nope: 1"), "team usage --from=then")...)
	c.expect(each(ada, "invalid", "team add UPPER", "acl allow shop nope", "roles weights set shop=0", "user add eve --access=king --no-team")...)

	stranger := c.AddUser(c.Client, "sam", "--team=shop")
	c.Mezzo("user", "lock", "sam")
	c.Until("sam is locked out", func() bool { _, ok := stranger.Run("mezzo whoami"); return !ok })
	nobody := shop.With("HOME=" + c.Dir + "/nobody").With("XDG_CONFIG_HOME=" + c.Dir + "/nobody").With("MEZZO_MASTER=" + c.MasterList)
	c.expect(each(stranger, "unauthenticated", "ps", "secret put x", "image push busybox.tar x", "admin replog status", "login sam")...)
	c.expect(each(nobody, "unauthenticated", "ps", "up -f app/compose.yaml", "team add x")...)

	c.expect(
		failing{shop, "run -d --name held " + image + " true", "exists", 125},
		failing{shop, "run --secret nope " + image + " true", "not_found", 125},
		failing{shop, "run --network host " + image + " true", "forbidden", 125},
		failing{stranger, "run " + image + " true", "unauthenticated", 125},
		failing{shop, "run " + image + " sh -c 'printf half >&2; exit 3'", "failed", 3},
		failing{shop, "exec nope true", "not_found", 125},
		failing{shop, "exec app/web nope", "failed", 127},
		failing{shop, "exec app/web sh -c 'printf half >&2; exit 3'", "failed", 3},
		failing{shop, "queue wait nope", "not_found", 125},
		failing{shop, "up " + c.compose("bad", `command: ["false"], restart: "no"`), "failed", 1},
		failing{shop, "up --timeout=1s " + c.compose("slow", `command: [sleep, "9999"], healthcheck: {test: "false", start_period: 1h}`), "timeout", 1},
		failing{ada, "apply " + c.Write("typo.yaml", "teams: {shop: {wieght: 2}}"), "invalid", 1},
		failing{shop, "export", "forbidden", 1},
		failing{ada, "drain a1", "unconfirmed", 1},
	)

	// An exit code that answers a question is no error.
	for _, line := range []string{"acl test shop drain_agents", "up --dry-run --exit-code " + c.compose("new", "command: [sleep, '1']")} {
		if p := shop.Spawn("mezzo -o json " + line); p.Wait() == 0 || strings.Contains(p.Stderr.String(), `"reason"`) {
			c.t.Errorf("mezzo %s should only answer with its exit code, but has printed:\n%s", line, p.Output())
		}
	}
}

// losesMasters tells a cluster without a leader from one without any master.
func (c company) losesMasters() {
	commands := func(reason string) []failing {
		return append(each(c.admin, reason, "ps", "team add x", "secret put x", "up -f app/compose.yaml", "logs web", "image push busybox.tar x"),
			failing{c.shop, "run " + c.Busybox() + " true", reason, 125}, failing{c.shop, "exec app/web true", reason, 125})
	}
	leader := c.Leader()
	followers := netns.Without(c.Masters, leader)
	followers[0].Kill()
	leader.Kill()
	c.expect(commands("no_leader")...)
	followers[1].Kill()
	c.expect(commands("no_master")...)
}
