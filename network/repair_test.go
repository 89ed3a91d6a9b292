package network

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"mezzo/internal/testenv"
)

var (
	damageRounds = flag.Int("damages", 16, "the number of rounds of TestRandomDamage")
	damageSeed   = flag.Uint64("damage_seed", 1, "the seed of TestRandomDamage")
)

// vandal damages whatever has appeared in a machine's kernel since the agent started. It learns all of that from ip, bridge and nft,
// and knows nothing of the agent's plan.
type vandal struct {
	*host
	*rand.Rand
	foreign string // the picture from before the agent
	count   int    // makes names and addresses unique
}

// withWireGuard calls f for each WireGuard device.
func (n *node) withWireGuard(f func(*wgctrl.Client, *wgtypes.Device)) {
	check(n.t, n.Do(func() error {
		client := must(wgctrl.New())
		defer client.Close()
		devices, _ := client.Devices() // the kernel may lack WireGuard
		for _, d := range devices {
			f(client, d)
		}
		return nil
	}))
}

// picture returns the kernel's objects, one in each line, without the numbers that the kernel assigns.
func (h *host) picture() string {
	text, _ := h.Shell(`ip -o -d link | sed -E 's/^[0-9]+: /link /; s/@if[0-9]+//; s/(link-netnsid|_timer|qdisc|addrgenmode) +[^ ]+//g'
		ip -o -4 addr | sed -E 's/^[0-9]+: /addr /'; ip -4 route show table all | sed 's/^/route /'; ip rule
		ip -4 neigh show nud permanent | sed 's/^/neigh /'; bridge fdb | sed -n '/ dst /s/^/fdb /p'
		for d in $(ip -br link | cut -d' ' -f1 | cut -d@ -f1); do tc filter show dev $d egress | sed -E "s/ id [0-9]+//; s/^/filter $d /"; done
		nft list ruleset | sed '/set \(called\|[a-z]*_rates\)/,/^\t}/{/elements/,/}/d}' | tr -s ',\t{}' '\n' | sed 's/^ *//; s/ *$//'`)
	h.withWireGuard(func(_ *wgctrl.Client, d *wgtypes.Device) {
		text += fmt.Sprintln("\nwireguard", d.PublicKey, d.ListenPort, d.FirewallMark)
		for _, p := range d.Peers {
			text += fmt.Sprintln("peer", p.PublicKey, p.PresharedKey, p.Endpoint, p.AllowedIPs)
		}
	})
	return text + "\n"
}

// any returns the words of a random new object of a kind, or nil.
func (v *vandal) any(picture, kind string) []string {
	var all [][]string
	for line := range strings.Lines(picture) {
		if rest, ok := strings.CutPrefix(line, kind+" "); ok && !strings.Contains(v.foreign, line) {
			all = append(all, strings.Fields(rest))
		}
	}
	if all == nil {
		return nil
	}
	return all[v.IntN(len(all))]
}

func (v *vandal) pick(choices ...string) string { return choices[v.IntN(len(choices))] }

// script returns a random damage, or nothing if the machine lacks the object for it.
func (v *vandal) script(picture string) string {
	v.count++
	device := strings.TrimSuffix(v.any(picture, "link")[0], ":")
	address, mac := fmt.Sprint("198.51.100.", v.count%250+1), fmt.Sprintf("06:00:00:00:00:%02x", v.count%256)
	switch v.IntN(8) {
	case 0, 1:
		return "ip link " + v.pick("delete "+device, "set "+device+" "+v.pick("down", "mtu 600", "mtu 9000", "address "+mac,
			"master theirs", "arp "+v.pick("on", "off"), "type vxlan ttl 1", fmt.Sprintf("down; ip link set %s name renamed%d", device, v.count)))
	case 2:
		route := strings.Join(v.any(picture, "route"), " ")
		return "ip route " + v.pick("delete "+route, "replace "+route+" mtu lock 300", "flush dev "+device,
			"add "+address+" dev "+device, "add "+strings.Fields(route)[0]+" dev "+device+" metric 7")
	case 3:
		n := v.any(picture, "neigh")
		return "ip neigh " + v.pick("delete "+strings.Join(n[:3], " "), "replace "+strings.Join(n[:3], " ")+" lladdr "+mac,
			"flush nud all dev "+device, "add "+address+" lladdr "+mac+" dev "+device)
	case 4:
		e := v.any(picture, "fdb")
		if e == nil {
			return ""
		}
		return "bridge fdb " + v.pick("delete "+strings.Join(e[:5], " "), "replace "+strings.Join(e[:4], " ")+" "+address,
			"replace "+strings.Join(e[:5], " ")+" port 9", "append 00:00:00:00:00:00 dev "+e[2]+" dst "+address)
	case 5:
		return v.pick("ip addr add "+address+"/24 dev "+device, "tc qdisc delete dev "+device+" clsact", "tc filter delete dev "+device+" egress")
	case 6:
		setting := v.pick(strings.Fields(v.sh("find /proc/sys/net/ipv4/conf/%s -perm -200 -type f", device))...)
		return v.pick(fmt.Sprintf("echo $((! $(cat %s))) >%[1]s", setting), "echo 0 >/proc/sys/net/ipv4/conf/"+device+"/forwarding",
			"sysctl -qw net.ipv4.ip_forward=1 net.ipv4.ip_forward=0")
	}
	return "nft '" + v.nftCommand() + "'"
}

func (v *vandal) nftCommand() string {
	var listing struct {
		Nftables []map[string]struct {
			Family, Table, Chain, Name string
			Handle                     int
		}
	}
	check(v.t, json.Unmarshal([]byte(v.sh("nft -j -t list ruleset")), &listing))
	byKind := map[string][]string{"all": {"flush ruleset"}}
	for _, object := range listing.Nftables {
		for kind, o := range object {
			in := o.Family + " " + o.Table + " "
			switch rule := fmt.Sprint("rule ", in, o.Chain, " handle ", o.Handle); kind {
			case "rule":
				byKind[kind] = append(byKind[kind], "delete "+rule, "replace "+rule+" "+v.pick("accept", "drop"))
			case "chain":
				byKind[kind] = append(byKind[kind], "flush chain "+in+o.Name, "delete chain "+in+o.Name, "insert rule "+in+o.Name+" drop")
			case "set", "map":
				byKind["set"] = append(byKind["set"], "flush "+kind+" "+in+o.Name,
					"delete element "+in+o.Name+" { "+v.lab.hosts[1].String()+" }",
					"add element "+in+o.Name+" { 198.51.100.1 }")
			case "table":
				byKind["all"] = append(byKind["all"], "add table "+o.Family+" "+o.Name+" { flags dormant; }", "flush table "+o.Family+" "+o.Name)
			}
		}
	}
	return v.pick(byKind[v.pick("all", "rule", "rule", "chain", "set")]...)
}

// damageWireGuard changes one thing of each WireGuard device.
func (v *vandal) damageWireGuard() (what string) {
	v.withWireGuard(func(client *wgctrl.Client, d *wgtypes.Device) {
		key, number, peer := must(wgtypes.GeneratePrivateKey()), 9, d.Peers[0].PublicKey
		ofPeer := func(p wgtypes.PeerConfig) wgtypes.Config { return wgtypes.Config{Peers: []wgtypes.PeerConfig{p}} }
		all := []wgtypes.Config{
			{PrivateKey: &key}, {ListenPort: &number}, {FirewallMark: &number}, {ReplacePeers: true},
			ofPeer(wgtypes.PeerConfig{PublicKey: key.PublicKey(), AllowedIPs: d.Peers[0].AllowedIPs}),
			ofPeer(wgtypes.PeerConfig{PublicKey: peer, ReplaceAllowedIPs: true}),
			ofPeer(wgtypes.PeerConfig{PublicKey: peer, PresharedKey: &key}),
			ofPeer(wgtypes.PeerConfig{PublicKey: peer, Endpoint: &net.UDPAddr{IP: net.IPv4(192, 0, 2, 99), Port: number}}),
		}
		i := v.IntN(len(all))
		what = fmt.Sprint("WireGuard's change number ", i)
		check(v.t, client.ConfigureDevice(d.Name, all[i]))
	})
	return what
}

func (h *host) repairs() (count int64) {
	check(h.t, h.client.Call("Agent.Repairs", 0, &count))
	return count
}

// TestRandomDamage damages up to three random objects at a time. The agent must restore the whole picture, which includes the objects of
// other programs. All connections must survive, and another team's packets must never arrive unless a firewall rule was damaged.
func TestRandomDamage(t *testing.T) { damageRandomly(t, false, *damageRounds) }

// TestEncryptedDamage has fewer rounds, because it runs in a VM.
func TestEncryptedDamage(t *testing.T) {
	needWireGuard(t)
	damageRandomly(t, true, *damageRounds/4)
}

func damageRandomly(t *testing.T, encrypted bool, rounds int) {
	testenv.NeedProgram(t, "bridge", "tc")
	l := newLab(t, 2, unowned, withoutForwarding, func(h *host) {
		h.place.Encrypted, h.cfg.Period = encrypted, 100*time.Millisecond
		h.sh(`ip link add theirs up type bridge; ip link add port up master theirs address 06:00:00:00:01:01 type veth peer end
					ip link set end up; ip addr add 172.16.0.1/24 dev theirs; ip route add 172.17.0.0/16 via 172.16.0.2
					ip link set theirs address 06:00:00:00:01:01 mtu 1400
					ip route add default via 192.0.2.99; ip route add 172.18.0.0/16 dev theirs table 52; ip rule add to 172.18.0.0/16 lookup 52
					ip neigh add 172.16.0.2 lladdr 06:00:00:00:01:02 dev theirs`)
	})
	h := l.hosts[0]
	testenv.Until(t, "the bridge has a carrier", func() bool { return !strings.Contains(h.picture(), "NO-CARRIER") })
	v := &vandal{host: h, Rand: rand.New(rand.NewPCG(*damageSeed, 0)), foreign: h.picture()}
	v.run(l.links(), h.task("intruder", "bob", "a"), rounds)
}

func (v *vandal) run(all []link, intruder *node, rounds int) {
	t, client, near := v.t, all[0].nodes[0], all[0].nodes[1]
	far := all[slices.IndexFunc(all, func(k link) bool { return k.nodes[1].name == "far" })].nodes[1]
	var word atomic.Value // what the intruder sends all the time
	word.Store("before")
	var turns atomic.Int64
	awaitTurn := func() { // until the intruder has noticed a new word
		begun := turns.Load()
		testenv.Until(t, "the intruder sends", func() bool { return turns.Load() > begun+1 })
	}
	var sending sync.WaitGroup
	defer sending.Wait()
	defer word.Store("")
	sending.Go(func() {
		_ = intruder.Do(func() error {
			c := must(net.ListenUDP("udp4", nil))
			for text := word.Load(); text != ""; text = word.Load() {
				for _, to := range []*node{near, far} {
					_, _ = c.WriteToUDP([]byte(text.(string)), &net.UDPAddr{IP: to.address.AsSlice(), Port: 80})
				}
				turns.Add(1)
				<-time.After(time.Millisecond)
			}
			return c.Close()
		})
	})
	want := v.picture()
	allWork(t, all, "at first")
	if n := v.repairs(); n != 0 {
		t.Errorf("the agent has counted %d repairs of its own changes", n)
	}
	for round := range rounds {
		scripts := []string{v.script(want), v.script(want), v.script(want)}[:1+v.IntN(3)]
		secret := fmt.Sprint("round ", round)
		if strings.Contains(strings.Join(scripts, " "), "nft ") {
			word.Store("may pass a damaged rule")
		} else {
			word.Store(secret)
		}
		awaitTurn()
		t.Logf("round %d: %q %s", round, scripts, v.damageWireGuard())
		_, _ = v.Shell("set +e; " + strings.Join(scripts, "; ")) // not each damage suits each object
		var left []string
		func() {
			defer func() {
				if left != nil {
					t.Logf("left: %q\nproblems: %s", left, v.problems())
				}
			}()
			testenv.Until(t, "the kernel is as before", func() bool {
				left = differences(want, v.picture())
				return left == nil
			})
		}()
		for _, server := range []*node{near, far} {
			client.reaches(server)
			intruder.cannotReach(server, server)
			if server.hasGot(secret) {
				t.Fatalf("another team has reached %s during the repair", server.name)
			}
		}
		allWork(t, all, "after "+secret)
	}
	if v.repairs() == 0 {
		t.Error("the agent has counted no repair")
	}
	v.awaitNoProblem()
}

// TestForeignRoutes has routes and rules of other programs in the way. The agent names them, and leaves them alone.
func TestForeignRoutes(t *testing.T) {
	l := newLab(t, 2)
	h := l.hosts[0]
	client, far := h.task("client", "ann", "a"), l.hosts[1].task("far", "ann", "a")
	for _, rule := range []string{"to 10.42.2.0/24 blackhole", "from " + client.String() + " lookup 52"} {
		h.sh("ip route replace default via 192.0.2.99 table 52; ip rule add pref 100 %s", rule)
		h.awaitProblem("put `to 10.42.0.0/15 lookup main` before it")
		h.sh("ip rule add pref 99 to 10.42.0.0/15 lookup main")
		h.awaitNoProblem()
		client.reaches(far)
		h.sh("ip rule delete pref 100; ip rule delete pref 99")
	}
	h.sh("ip route replace %s via 192.0.2.99", client)
	h.awaitProblem("overlaps the route to " + client.String())
	far.reaches(client)
	h.sh("ip route delete %s via 192.0.2.99", client)
	h.awaitNoProblem()
}

// TestRepairOfOneTaskFails has a task that has replaced its device, so the agent can't create it again. Other tasks must not notice.
func TestRepairOfOneTaskFails(t *testing.T) {
	l := newLab(t, 1)
	h := l.hosts[0]
	hostile, server := h.task("hostile", "bob", "a"), h.task("server", "ann", "a")
	h.kill()
	hostile.sh("ip link delete eth0; ip link add eth0 type bridge")
	h.start()
	h.awaitProblem("is missing")
	h.task("next", "ann", "a").reaches(server)
	h.end(hostile)
	h.awaitNoProblem()
}

// TestEmptyFence empties the table of a machine that has no network yet.
func TestEmptyFence(t *testing.T) {
	h := newLab(t, 1).hosts[0]
	h.sh("nft flush table inet mezzo")
	testenv.Until(t, "the rule is back", func() bool { return strings.Contains(h.sh("nft list ruleset"), "drop") })
}
