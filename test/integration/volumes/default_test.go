package volumes

import (
	"strings"
	"testing"

	"mezzo/test/harness/netns"
)

// TestDefaultSnapshots follows the snapshots that nobody has asked for, from the first plan to a reset of the data.
func TestDefaultSnapshots(t *testing.T) {
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		s := &site{Cluster: netns.StartCluster(n, netns.Options{Masters: 1, Agents: 2}), t: t}
		s.addShop()
		s.member.Succeeds("mezzo volumes protect --all --reset", "default snapshots")
		file := " -f " + s.Write("ci/compose.yaml", `{name: ci, volumes: {data: {}}, services: {db: {image: `+s.Busybox()+`,
  command: [sh, -c, "echo row >>/data/rows; exec sleep 9999"], stop_grace_period: 0s, volumes: ["data:/data"]}}}`)
		s.member.Succeeds("mezzo up"+file, "hourly snapshots of ci_data")
		s.await("mezzo volumes snapshots", "ci_data  protected", "default")
		if out := s.member.Succeeds("mezzo up --dry-run --exit-code" + file); strings.Contains(out, "snapshots") {
			t.Errorf("the second plan repeats the note:\n%s", out)
		}

		s.member.Succeeds("mezzo down --volumes" + file)
		s.member.Succeeds("mezzo up" + file)
		s.member.Succeeds(`test "$(mezzo exec ci/db cat /data/rows)" = row`)
		s.member.Succeeds("mezzo volumes snapshots ci_data", "ends with its deleted volume")

		s.member.Succeeds("mezzo down --volumes --purge" + file + " && mezzo volumes purge --all --yes")
		s.Until("the team owns nothing", func() bool { return !strings.Contains(s.member.Succeeds("mezzo volumes snapshots"), "ci_data") })
	})
}
