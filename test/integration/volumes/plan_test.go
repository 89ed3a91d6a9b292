package volumes

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"mezzo/test/harness/netns"
)

// TestDrainPlan compares the plan of a drain with the drain, and reads what the list and the doctor say of the volumes.
func TestDrainPlan(t *testing.T) {
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		s := startSite(t, n, netns.Options{})
		c := s.startLedger("{}")
		from := c.home()
		here := fmt.Sprintf(`{image: %q, stop_grace_period: 1ms, command: sleep 9999, restart: "no",
  deploy: {update_config: {monitor: 100ms}, placement: {constraints: ["node.hostname == %s"]}}}`, s.Busybox(), from.Name)
		s.up("side", "services: {once: "+here+"}")
		s.up("idle", "{services: {gone: "+strings.Replace(here, "restart:", "volumes: [\"data:/v\"], restart:", 1)+"}, volumes: {data: {}}}")
		s.member.Succeeds("mezzo down idle")
		admin := s.Client.Shell()

		drain := "mezzo drain " + from.Name
		s.Until("the size is known", func() bool { return strings.Contains(admin.Succeeds(drain+" --dry-run"), "shop_data of team shop (") })
		n.Expect("the plan", admin.Fails(drain, "1 service would be down"), `side/once.1 +shop +\S+ +- +WILL BE DOWN +its restart policy`,
			`shop/db.1 +shop +\S+ +h\d +moves with its data`, `Volume shop_data of team shop \(\d+KiB\) moves from `+from.Name,
			`Volume idle_data .* moves from`)
		s.member.Fails(drain+" --dry-run", "drain_agents")
		stranger := s.AddTeam(n.Client, "ops")
		s.Mezzo("acl", "allow", "ops", "drain_agents")
		out := stranger.Succeeds(drain+" --dry-run -o json", `"hidden": 2`, `"hidden_down": 1`, `"hidden_moves": 2`)
		if strings.Contains(out, "shop") {
			t.Errorf("another team sees the names in the plan:\n%s", out)
		}

		admin.Succeeds(drain+" --yes", "shop/db.1 is ready on", "volume idle_data is on", "still down: side/once.1")
		// The command has returned, so nothing may need the machine any more.
		n.Expect("the volumes", s.member.Succeeds("mezzo volumes"), `^`+c.home().Name+` +shop_data .* off `)
		if list := s.member.Succeeds("mezzo volumes"); regexp.MustCompile(`(?m)^` + from.Name + ` +(idle|shop)_data `).MatchString(list) {
			t.Errorf("a volume is still on %s:\n%s", from, list)
		}
		c.keepsRows("the drain")
		s.await("mezzo volumes", "shop_data@", "old copy")

		s.member.Succeeds("mezzo volumes protect --all")
		s.Until("both volumes are protected", func() bool {
			return strings.Count(s.member.Succeeds("mezzo volumes -o json"), `"protection": "protected"`) == 2
		})
		store := netns.Without(netns.Without(s.Agents, from), c.home())[0]
		admin.Succeeds("mezzo drain --dry-run "+store.Name, "The snapshots of volume shop_data of team shop stay on "+store.Name)
		out, _ = admin.Run("mezzo doctor cluster")
		n.Expect("the doctor", out, `volume +ok +2 of 2 protected`, `^tunnel +ok +6 paths`) // two agents are idle

		// With another machine to take them, the snapshots leave their store, and can be restored while that is off.
		first := s.snapshots("shop_data").Snapshots[0]
		admin.Succeeds("mezzo agents reactivate " + from.Name)
		admin.Succeeds("mezzo drain --yes "+store.Name, "The snapshots of volume shop_data of team shop move from "+store.Name+" to "+from.Name)
		store.PowerOff()
		s.member.Succeeds("mezzo volumes restore shop_data --as copy_data --snapshot " + first.ID)
	})
}

// TestDrainOfHiddenVolume checks that `mezzo drain` returns only when the unused volume of a team that its user may not see has left.
func TestDrainOfHiddenVolume(t *testing.T) {
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		s := startSite(t, n, netns.Options{})
		from := s.startLedger("{}").home()
		s.member.Succeeds("mezzo down shop")
		stranger := s.AddTeam(n.Client, "ops")
		s.Mezzo("acl", "allow", "ops", "drain_agents")
		stranger.Succeeds("mezzo drain --yes " + from.Name)
		if list := s.member.Succeeds("mezzo volumes"); regexp.MustCompile(`(?m)^` + from.Name + ` +shop_data `).MatchString(list) {
			t.Errorf("the volume is still on %s:\n%s", from, list)
		}
	})
}
