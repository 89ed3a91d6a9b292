package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"mezzo/internal/testenv"
)

// TestWireGuard runs the tests of package network on the node, because the machine that builds mezzo may have no WireGuard.
// They capture packets and forge them, in network namespaces of their own.
func TestWireGuard(t *testing.T) {
	testenv.Long(t)
	s := setup(t)
	program := filepath.Join(t.TempDir(), "network.test")
	build := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-c", "-o", program, "mezzo/network")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if err := s.node.Push(t.Context(), program, installDir+"/network.test"); err != nil {
		t.Fatal(err)
	}
	const tests = "^Test(Encrypted.*|NoPacketPassesTheTunnel|WhoReachesWhat|FurtherBlocks|EndedTaskResets|RebootResets|TunnelProblems|Stale.*Routes)$"
	r, err := s.node.Run(t.Context(), installDir+"/network.test", "-encrypted", "-test.v", "-test.timeout=20m", "-test.run="+tests)
	if output := fmt.Sprintf("%s%s", r.Stdout, r.Stderr); err != nil || r.Code != 0 || strings.Contains(output, "--- SKIP") {
		t.Errorf("exit code %d, %v:\n%s", r.Code, err, output)
	}
}

// TestEncryptedCluster has a client on one node ask a server on another, and captures what their machines exchange. The cluster
// switches to clear text and back, its agents restart, and the client's agent is revoked.
func TestEncryptedCluster(t *testing.T) {
	testenv.Long(t)
	c := &closedCluster{suite: setup(t).secondCluster(t, "encrypted"), t: t}
	if len(c.Nodes) < 2 {
		testenv.Skip(t, "needs two nodes: `go run ./test/e2e/vm up -n 2`")
	}
	other := &closedCluster{suite: c.secondCluster(t, "encrypted"), t: t}
	other.node = c.Nodes[1]
	t.Cleanup(c.removeWithNetwork)
	t.Cleanup(other.removeWithNetwork)
	if err := other.install(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.startUnit("master", "--port=5060")
	c.awaitOutput("--join=", "mezzo token --work_dir=master")
	flags := fmt.Sprintf("--master=%s --port=5061 --containerd=private ", c.master)
	agents := map[*closedCluster]string{c: flags + "--hostname=servers", other: flags + "--hostname=clients --resources='cpus:100'"}
	c.startUnit("agent", agents[c]+" "+c.joinFlag())
	c.awaitOutput("ACTIVE", "mezzo agents")
	const run, secret = "mezzo run -d --wait=1h --mem=32 --network=mezzo ", "attack-at-dawn"
	c.do(run + "--cpus=0.5 --name=server --service=server -p 8080:80 " + plainImage +
		" sh -c 'echo " + secret + " >/tmp/index.html; httpd -fh /tmp'")
	other.startUnit("agent", agents[other]+" "+c.joinFlag())
	c.do(run + "--cpus=50 --name=client " + plainImage + " sleep 3600") // only the other agent has room for it
	const askPort = "timeout 9 busybox wget -qO- http://127.0.0.1:8080/"
	fromClient := "nsenter -n -t $(pgrep -fx 'sleep 3600') timeout 9 busybox wget -qO- http://"
	askService := fromClient + c.do("mezzo network services | awk '$1 == \"server\" { print $2 }'")
	askForwardedPort := strings.Replace(askPort, "127.0.0.1", other.node.Address, 1)
	device := other.do("ip -o address show to " + other.node.Address + " | awk '{ print $2 }'") // Vagrant's machines have two

	// expect checks the kind of both tunnels, and whether a capture on the client's machine shows the server's answers.
	expect := func(kind string, readable bool) {
		t.Helper()
		for _, machine := range []*closedCluster{c, other} {
			machine.awaitOutput(kind, "ip -d link show mzvx")
		}
		other.awaitOutput(secret, askService)
		other.do("rm -f capture*; tcpdump -Z root --immediate-mode -U -i " + device + " -w capture udp >capture.log 2>&1 & echo $! >capture.pid")
		other.awaitOutput("listening", "cat capture.log")
		for _, ask := range []string{askService, askPort, askForwardedPort} {
			other.awaitOutput(secret, ask)
		}
		other.awaitOutput("enough", "[ $(tcpdump -nr capture src "+c.node.Address+" | wc -l) -ge 9 ] && echo enough")
		if got := other.do("kill $(cat capture.pid); grep -ac "+secret+" capture || true") != "0"; got != readable {
			t.Errorf("with %s, the capture shows the answer: %t", kind, got)
		}
	}
	restartMaster := func(flags string) {
		c.do("systemctl stop mezzo-closed-master")
		c.startUnit("master", "--port=5060 "+flags)
	}
	t.Log("a new cluster encrypts")
	expect("wireguard", false)
	const doctor = "mezzo doctor cluster | tr -s ' '"
	c.awaitOutput("tunnel ok 2 paths\nmtu ok ports, tunnel\nnetwork ok tried from inside, encrypted", doctor)

	t.Log("the doctor finds a closed port and a narrow path")
	const wall = "nft 'add table ip wall; add chain ip wall c { type filter hook input priority 0; }; " +
		"add rule ip wall c udp dport 4789 %s drop'"
	for match, finding := range map[string]string{"": "tunnel.blocked", "meta length gt 1492": "packets of 1500 bytes"} {
		other.do(fmt.Sprintf(wall, match))
		c.awaitOutput(finding, doctor)
		other.do("nft delete table ip wall")
	}

	t.Log("the cluster switches to clear text, and back")
	restartMaster("--network_encryption=off")
	expect("vxlan", true)
	c.awaitOutput("network.clear", doctor)
	restartMaster("--network_encryption=on")
	expect("wireguard", false)

	t.Log("traffic goes on without agents and masters, and the agents return with their keys")
	const state = "sha256sum agent/network/wireguard.key; cat /sys/class/net/mzvx/ifindex"
	before := other.do(state)
	c.do("systemctl stop mezzo-closed-master mezzo-closed-agent")
	other.do("systemctl kill -s KILL --kill-whom=main mezzo-closed-agent; systemctl stop mezzo-closed-agent || true")
	other.awaitOutput(secret, askService)
	for machine, flags := range agents {
		machine.startUnit("agent", flags)
	}
	other.awaitOutput(secret, askPort) // the agent relays this port
	c.startUnit("master", "--port=5060")
	c.awaitOutput("2 of 2 connected", doctor)
	expect("wireguard", false)
	if after := other.do(state); after != before {
		t.Errorf("the key and the device were %q, and are now %q", before, after)
	}

	const listTasks, noTask = "ip link | grep mzt || echo no task", "no task"
	t.Log("a revoked machine is cut off, although it keeps its tunnel")
	c.do("mezzo kill client")
	other.awaitOutput(noTask, listTasks)
	other.do("systemctl stop mezzo-closed-agent") // the published port keeps the tunnel
	server := c.do("mezzo network addresses | awk '/server/ { print $1 }'")
	askAsRoot := "timeout 9 busybox wget -qO- http://" + server + "/ || echo cut off"
	other.awaitOutput(secret, askAsRoot)
	c.do("mezzo admin authority revoke clients")
	other.awaitOutput("cut off", askAsRoot)
	c.awaitOutput(secret, askAsRoot)
	c.do("mezzo kill server")
	c.awaitOutput(noTask, listTasks)
}

// removeWithNetwork is like remove, and also removes what a stopped agent leaves of the cluster network.
func (c *closedCluster) removeWithNetwork() {
	ctx, cancel := context.WithTimeout(context.Background(), c.ScaleTimeout(2*time.Minute))
	defer cancel()
	_, _ = c.node.Output(ctx, "sh", "-c", c.script("systemctl stop mezzo-closed-agent; "+ // some of these may be gone
		"ip link delete mzvx; ip route flush proto 109; nft delete table inet mezzo; nft delete table ip wall"))
	c.remove()
}
