package scripts

import (
	"testing"

	"mezzo/test/harness/netns"
	"mezzo/test/harness/workloads"
)

// company is a cluster with an account of each access level. Only shop is in a team, which is also called shop.
type company struct {
	*netns.Cluster
	t                     *testing.T
	admin, operator, shop netns.Shell
}

func TestScripts(t *testing.T) {
	netns.Run(t, func(n *netns.Network) {
		c := company{t: t}
		c.Cluster = netns.StartCluster(n, netns.Options{Agents: 1, Resources: "cpus:4;mem:2048;disk:1000;licences:2"})
		c.shop = c.AddTeam(n.Client, "shop")
		c.admin = c.AddUser(n.Client, "ada", "--access=admin", "--team=default")
		c.operator = c.AddUser(n.Client, "olga", "--access=operator", "--no-team")
		c.Mezzo("acl", "allow", "shop", "use_host", "archives")

		c.refusesUnknownNames()
		c.repeatsSafely()
		c.givesReasons()
		c.losesMasters()
	})
}

// refusesUnknownNames mistypes each kind of name, and then gives the names that only look unknown.
func (c company) refusesUnknownNames() {
	c.admin.Fails("mezzo roles quota set shop --limit='cpu:1;memory:1000'", `resource "cpu"`, "cpus, mem, disk, gpus, licences", "--force")
	c.operator.Fails("mezzo roles quota set shop --guarantee=licence:0", `resource "licence"`)
	c.operator.Fails("mezzo roles quota set shpo --limit=cpus:1", `no team or role "shpo"`, "--force")
	c.admin.Fails("mezzo roles weights set shop=2 shpo=3", `no team or role "shpo"`, "--force")
	c.shop.Fails("mezzo roles quota set default --limit=cpus:1", "may not update_quotas") // not "no team", only because shop can't see it
	c.Expect("the quotas and weights", c.admin.Succeeds("mezzo roles quota ls; mezzo roles weights ls"), `\AROLE.*\nROLE.*\s*\z`)

	for _, line := range []string{
		"agents", "roles", "ps --all", "secret ls", "secret put x <&-", "image ls", "queue defaults --preemptible", "team webhooks ls",
		"team usage", "team usage --oversized", "user add eve", "volumes", "sites", "services events", "admin repository key",
		"run -d " + c.Busybox() + " true", "exec x true",
	} {
		c.admin.Fails("mezzo --team=shpo "+line, "no team")
	}
	c.admin.Fails("echo "+c.admin.Secret+" | mezzo login --team=shpo ada", "logged in as ada", "no team shpo")
	c.admin.Succeeds("mezzo secret ls && echo "+c.admin.Secret+" | mezzo login --team=shop ada && mezzo whoami && mezzo team use default",
		"commands are about the team shop")
	c.admin.Fails("mezzo acl deny olga view_services shpo", `no team "shpo"`)
	c.admin.Fails("mezzo acl allow team:shop use_secrets team:shpo/%", `no team "shpo"`)

	c.Mezzo("user", "add", "spark", "--access=framework")
	c.admin.Succeeds("mezzo roles quota set spark --limit='licences:1;gpus:0' && mezzo roles weights set '*'=2 shop=3")
	c.operator.Succeeds("mezzo roles quota set eng/web --limit=fpgas:1 --force && mezzo roles weights set hadoop=2 --force")
	c.operator.Succeeds("mezzo roles quota set eng/web --limit='fpgas:1;cpus:2' && mezzo roles weights set eng=2")
	c.operator.Fails("mezzo roles quota set eng/web --limit=fpgas:2", `resource "fpgas"`)
	c.admin.With("MEZZO_TEAM=lab").Succeeds("mezzo team add lab && mezzo roles quota set lab --limit=cpus:1")
	c.admin.Succeeds("mezzo roles quota rm spark eng/web lab")
}

// repeatsSafely runs commands twice, as a configuration manager does.
func (c company) repeatsSafely() {
	// The first secret is a generated one, whose hash is of another kind than that of a chosen one.
	c.admin.Succeeds("echo "+c.shop.Secret+" | mezzo user passwd shop --secret-stdin", "nothing has changed")
	c.shop.Succeeds("mezzo whoami")
	c.admin.Succeeds("echo chosen | mezzo user passwd shop --secret-stdin", "changed the secret")
	c.Until("the old token has ended", func() bool { _, ok := c.shop.Run("mezzo whoami"); return !ok })
	c.shop.Succeeds("echo chosen | mezzo login shop")
	c.admin.Succeeds("echo chosen | mezzo user passwd shop --secret-stdin -o json", `"unchanged": true`)
	c.shop.Succeeds(`for i in 1 2 3 4 5 6; do printf 'chosen\nchosen\n' | mezzo user passwd --secret-stdin || exit; done; mezzo whoami`)

	chat := workloads.StartChat(c.Network)
	c.shop.Succeeds("mezzo team webhooks add "+chat.Address, "accepted a test")
	c.shop.Succeeds("mezzo team webhooks add "+chat.Address, "nothing has changed")
	c.admin.Succeeds("mezzo team webhooks add --team=shop -o json "+chat.Address, `"unchanged": true`, `"user": "shop"`)
	if got := chat.Messages(); len(got) != 1 {
		c.t.Errorf("the chat has %v, want only the first test", got)
	}
	c.shop.Succeeds("mezzo team webhooks rm chat")
}
