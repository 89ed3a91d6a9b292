package volumes

import (
	"slices"
	"strings"
	"testing"

	"mezzo/test/harness/netns"
)

// site is three machines, each a master and an agent, with the team shop.
type site struct {
	*netns.Cluster // its method Mezzo runs commands as an admin
	t              *testing.T
	member         netns.Shell // of the team shop, on no machine of the cluster
}

func startSite(t *testing.T, n *netns.Network, o netns.Options) *site {
	o.Combined = true
	s := &site{Cluster: netns.StartCluster(n, o), t: t}
	s.addShop()
	return s
}

// addShop adds the team without default snapshots, so that a test knows which snapshots exist.
func (s *site) addShop() {
	s.member = s.AddTeam(s.Client, "shop")
	s.Mezzo("acl", "allow", "shop", "use_host", "archives") // the images are files
	s.member.Succeeds("mezzo volumes protect --all --off")
}

// up deploys a Compose file as the member, and waits until it runs.
func (s *site) up(project, compose string) {
	s.t.Helper()
	s.member.Succeeds("mezzo up -f " + s.Write(project+"/compose.yaml", compose))
}

// running returns the machines that have a process whose command line matches a pattern.
func (s *site) running(pattern string) []*netns.Host {
	return slices.DeleteFunc(slices.Clone(s.Agents), func(h *netns.Host) bool { return !h.HasPower() || h.Processes(pattern) == "" })
}

// await repeats a command of the member until it succeeds and its output has each of the wanted texts.
func (s *site) await(line string, want ...string) (output string) {
	s.t.Helper()
	defer func() {
		if s.t.Failed() {
			s.Logf("the last output of %s:\n%s", line, output)
		}
	}()
	s.Until(line+" prints "+strings.Join(want, " and "), func() (ok bool) {
		output, ok = s.member.Run(line)
		return ok && !slices.ContainsFunc(want, func(text string) bool { return !strings.Contains(output, text) })
	})
	return output
}

// powerOn boots a machine, and starts its daemons.
func (s *site) powerOn(h *netns.Host) {
	h.Boot()
	h.StartMaster()
	h.Start()
}
