package site

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
)

// site is a closed cluster of one master and one agent, with the tenant ann. She may use no part of the host
// but image archives.
type site struct {
	*netns.Cluster
	t      *testing.T
	agent  *netns.Host
	image  string
	tenant netns.Shell // of ann
}

// TestSite runs all stories on one cluster.
func TestSite(t *testing.T) {
	testenv.Story(t)
	testenv.NeedProgram(t, "iptables", "/usr/lib/cni/bridge")
	netns.Run(t, func(n *netns.Network) {
		s := &site{t: t, Cluster: &netns.Cluster{Network: n}, image: n.Busybox()}
		s.describeDevices()
		s.describeNetworks()
		s.Cluster = netns.StartCluster(n, netns.Options{
			Masters: 1, Agents: 1, MasterFlags: []string{"--allocation_interval=50ms"},
			AgentFlags: []string{
				"--user_namespaces=required", "--cdi_spec_dirs=" + n.Dir + "/cdi",
				"--network_cni_config_dir=" + n.Dir + "/cni", "--network_cni_plugins_dir=" + n.Dir + "/bin:/usr/lib/cni",
			},
		})
		s.agent = s.Agents[0]
		s.tenant = s.AddTeam(s.Client, "ann")
		s.Mezzo("acl", "allow", "ann", "use_host", "archives")
		s.checkDevices()
		s.checkNetworks()
		s.checkNames()
	})
}

// write writes a file below the shared directory, with that directory in place of DIR.
func (s *site) write(name, text string) string {
	path := s.Write(name, strings.ReplaceAll(text, "DIR", s.Dir))
	if err := os.Chmod(path, 0o755); err != nil {
		s.t.Fatal(err)
	}
	return path
}

// ann runs `mezzo args…` as ann, and returns its output and its exit code.
func (s *site) ann(args ...string) string {
	p := s.tenant.SpawnMezzo(args...)
	code := p.Wait()
	return fmt.Sprintf("%sexit %d\n", p.Output(), code)
}

// restartAgent kills the agent with SIGKILL, and waits until a new one has registered.
func (s *site) restartAgent() {
	s.agent.Kill()
	s.Until("the master misses the agent", func() bool { return !s.Active(s.agent) })
	s.agent.Start()
	s.Until("the agent is back", func() bool { return s.Active(s.agent) })
}

// loopDevice returns a block device that only root may open, and whose first line is name. Containers can't
// open such a device by default.
func (s *site) loopDevice(name string) string {
	out, err := exec.Command("losetup", "--find", "--show", s.write("disks/"+name, name+"\n"+strings.Repeat(" ", 4096))).Output()
	if err != nil {
		s.t.Fatal(err)
	}
	path := strings.TrimSpace(string(out))
	held, err := os.Open(path)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { held.Close() })
	s.Client.Run("losetup", "--detach", path) // takes effect when it is closed, even if the test is killed
	return path
}
