package join

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
)

// addCards gives a machine Docker's bridge, and a public card with the default route. The test is a stranger on the public segment.
func (m machine) addCards(n *netns.Network, segment string) {
	m.Sh(fmt.Sprintf(`ip link add docker0 up type bridge; ip addr add 172.17.0.1/16 dev docker0
		ip link add pub0 up type veth peer name to-%s; ip addr add %s.2/24 dev pub0; ip route add default via %[2]s.1`, m.Name, segment))
	n.Client.Sh(fmt.Sprintf(`nsenter --net=%s ip link set to-%s netns %d
		ip addr add %s.1/24 dev to-%[2]s; ip link set to-%[2]s up`, m.Path("/proc/1/ns/net"), m.Name, os.Getpid(), segment))
}

// serve starts a web server on a machine. network is the service's line for its network.
func (m machine) serve(n *netns.Network, on machine, network string) {
	m.run("mezzo up -f " + n.Write("compose.yaml", fmt.Sprintf(`{name: site, services: {web: {image: '%s', %s,
  command: 'httpd -f -p 8080 -h /', deploy: {placement: {constraints: [node.hostname == %s]}}}}}`, n.Busybox(), network, on.Name)))
}

func accepts(ip, port string) bool {
	c, err := net.DialTimeout("tcp", net.JoinHostPort(ip, port), time.Second)
	return err == nil && c.Close() == nil
}

// answers reports whether the web server answers at an address. An agent accepts connections also while it has no backend.
func answers(ip string) bool {
	client := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Get("http://" + net.JoinHostPort(ip, "8080"))
	return err == nil && response.Body.Close() == nil
}

// eventually waits until a script succeeds with a text in its output.
func (m machine) eventually(n *netns.Network, script, want string) {
	m.t.Helper()
	n.Until(fmt.Sprintf("%s prints %q on %s", script, want, m), func() bool {
		p := m.Spawn("sh", "-ec", m.env+script)
		return p.Wait() == 0 && strings.Contains(p.Output(), want)
	})
}

// TestAddresses follows two machines, each with a private card, a public one and Docker's bridge, from `mezzo init` to `mezzo admin cleanup`.
func TestAddresses(t *testing.T) {
	netns.Run(t, func(n *netns.Network) {
		h1, h2 := newMachine(t, n, "h1"), newMachine(t, n, "h2")
		h1.addCards(n, "203.0.113")
		h2.addCards(n, "198.51.100")
		h2.Sh("ip link del docker0; sysctl -w net.ipv4.ip_forward=0") // a new namespace inherits the value of the real machine
		before, mounts := h2.hostState(), h2.mounts()

		out := h1.says("mezzo init", 0, "Other machines reach this one at 203.0.113.2 (pub0).")
		n.Expect("the output of init", out, `^  --address `+h1.IP+` +# eth0; private`)
		if strings.Contains(out, "172.17.0.1") {
			t.Errorf("init offers Docker's bridge:\n%s", out)
		}
		line := joinLine(t, h1.says("mezzo init --address "+h1.IP, 0, "listen only there and on loopback"))
		h1.repeats("mezzo init")
		h2.says(line, 0, "Other machines reach this one at "+h2.IP+" (eth0). The agent follows")
		h1.says("mezzo init --address 203.0.113.2", 1, "other machines know this master as "+h1.IP)
		h1.serve(n, h2, "ports: ['8080:8080']")
		n.Until("h1 passes the port on to h2", func() bool { return answers(h1.IP) })
		checkPublicCard(t, n, h1)

		h2.ChangeAddress()
		n.Until("the service answers after h2 has got a new address", func() bool { return answers(h1.IP) })
		h1.eventually(n, "mezzo exec site/web echo inside", "inside")

		// The private card of h1 comes up after its daemons.
		h1.run("systemctl stop mezzo-agent.service; systemctl stop mezzo-master.service; ip addr flush dev eth0")
		h1.run("systemctl start mezzo-master.service; systemctl start mezzo-agent.service")
		h1.eventually(n, "ss -Htln", h1.IP+":5050")
		h1.eventually(n, "ss -Htln", h1.IP+":5051")
		report := h1.says("mezzo doctor", 2, "the master's settings name the address "+h1.IP+", which this machine does not have")
		if strings.Contains(report, "port.blocked") {
			t.Errorf("the doctor blames a firewall:\n%s", report)
		}
		h1.Sh("ip addr add " + h1.IP + "/24 dev eth0")
		h1.eventually(n, "mezzo agents | grep -cw ACTIVE", "2")
		n.Until("the service answers again", func() bool { return answers(h1.IP) })

		h2.says("mezzo admin cleanup", 1, "stop it first")
		h2.run("systemctl stop mezzo-agent.service")
		h2.says("mezzo admin cleanup", 1, "add --stop-tasks")
		h2.says("mezzo admin cleanup --stop-tasks", 0, "stopped the agent's tasks")
		n.Until("mezzo's processes have ended", func() bool { return h2.Processes("mezzo|containerd|httpd") == "" })
		if after := h2.hostState(); after != before {
			t.Errorf("before mezzo, h2 had\n%s\nand now it has\n%s", before, after)
		}
		if left := slices.DeleteFunc(h2.mounts(), func(m string) bool { return slices.Contains(mounts, m) }); len(left) > 0 {
			t.Errorf("h2 still has the mounts %q", left)
		}
		h2.says("mezzo admin cleanup", 0, "Nothing was changed.")
	})
}

// hostState returns what mezzo may change on a machine without cgroups, apart from mounts and its files in /etc and /var.
func (m machine) hostState() string {
	return m.Sh(`ip -br link | cut -d' ' -f1; ip route show table all proto 109; nft list tables; ls -d /run/mezzo* 2>/dev/null || true
		grep -r . /proc/sys/net/ipv4/ip_forward /proc/sys/net/ipv4/conf/*/forwarding`)
}

// mounts returns the IDs and paths of a machine's mounts. It has inherited some from other tests, which may end at any time.
func (m machine) mounts() []string {
	return strings.Split(m.Sh("cut -d' ' -f1,5 /proc/self/mountinfo"), "\n")
}

// checkPublicCard checks that a stranger reaches none of mezzo's own ports, and that the machine's commands still do.
func checkPublicCard(t *testing.T, n *netns.Network, h machine) {
	for _, port := range []string{"5050", "5051"} {
		if accepts("203.0.113.2", port) {
			t.Errorf("port %s is open on the public card", port)
		}
		h.eventually(n, "ss -Htln", "127.0.0.1:"+port)
	}
	h.Sh(`nft 'add table ip t; add chain ip t c { type filter hook input priority 0; }
		add rule ip t c iifname pub0 udp dport 4789 counter; add rule ip t c iifname pub0 udp dport 4790 counter'`)
	n.Until("the stranger's packets arrive", func() bool {
		for _, port := range []string{"4789", "4790"} {
			if c, err := net.Dial("udp", "203.0.113.2:"+port); err == nil {
				_, _ = c.Write([]byte{8, 0, 0, 0, 0, 0x6d, 0x7b, 0, 0, 0, 0, 0, 0, 0, 0, 0}) // the doctor's trial, which passes otherwise
				c.Close()
			}
		}
		return !strings.Contains(h.Sh("nft list table ip t"), "4790 counter packets 0")
	})
	n.Expect("the counter of the tunnel's port", h.Sh("nft list table ip t"), "4789 counter packets 0 ")
}

// TestLostAddress checks what an agent does when its machine loses the address in its settings.
func TestLostAddress(t *testing.T) {
	testenv.Long(t)
	netns.Run(t, func(n *netns.Network) {
		h1, h2 := newMachine(t, n, "h1"), newMachine(t, n, "h2")
		h2.addCards(n, "198.51.100")
		line := joinLine(t, h1.run("mezzo init"))
		h2.run(line)
		h2.run("systemctl stop mezzo-agent.service; echo advertise_ip=" + h2.IP + " >>/etc/mezzo/agent.conf.d/50-cluster.conf")
		h2.run(line)
		h1.serve(n, h2, "ports: ['8080:8080']")
		h2.run("systemctl stop mezzo-agent.service")
		h2.ChangeAddress()
		h2.run("systemctl start mezzo-agent.service")
		n.Until("the service answers at the new address", func() bool { return answers(h1.IP) })
		h1.eventually(n, "mezzo exec site/web echo inside", "inside")

		h2.says(line+" --address "+h2.IP, 0, "listen only there")
		h2.ChangeAddress()
		h1.eventually(n, "mezzo agents", "ADDRESS_MISSING")
		if report := h1.says("mezzo doctor", 2, "which its machine does not have"); strings.Contains(report, "port.blocked") {
			t.Errorf("the doctor blames a firewall:\n%s", report)
		}
		h2.says(line+" --address auto", 0, "removed advertise_ip, removed ip")
		n.Until("the service answers again", func() bool { return answers(h1.IP) })
	})
}

// TestOnlyIPv6 checks that init, join and the doctor say what will not work, and that the rest does.
func TestOnlyIPv6(t *testing.T) {
	netns.Run(t, func(n *netns.Network) {
		h1, h2 := newMachine(t, n, "h1"), newMachine(t, n, "h2")
		for i, h := range []*netns.Host{h1.Host, h2.Host} {
			h.Sh(fmt.Sprintf("ip -4 addr flush dev eth0; ip addr add fd07::%d/64 dev eth0 nodad", i+1))
		}
		n.Client.Sh("ip addr add fd07::fe/64 dev eth0 nodad")
		const warning = "is an IPv6 address, but the cluster network needs IPv4"
		h2.says(joinLine(t, h1.says("mezzo init", 0, "fd07::1 "+warning)), 0, "fd07::2 "+warning)
		h1.says("mezzo doctor || true", 0, "the agent has only the IPv6 address fd07::2")
		h1.serve(n, h2, "network_mode: host")
		n.Until("the service answers on the host's network", func() bool { return answers("fd07::2") })
		h1.eventually(n, "mezzo exec site/web echo inside", "inside")
	})
}
