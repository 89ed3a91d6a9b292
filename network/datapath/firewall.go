package datapath

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/vishvananda/netlink"

	"mezzo/api/routes"
	"mezzo/network/firewall"
	"mezzo/network/wiring"
)

// firewallTimeout bounds all runs of iptables together. They wait for a lock that other programs hold.
const firewallTimeout = 20 * time.Second

// OpenFirewall lets our devices through iptables chains whose policy is DROP, as Docker and ufw set it. A packet
// must pass all tables, so an accept in ours would not help, and these accepts don't weaken ours. They come
// last in their chains, so the operator's own rules still apply.
//
// It runs the iptables programs, if there are any: only they can write rules that they can read again. It may run
// concurrently with anything else.
func OpenFirewall(ctx context.Context, gateway netip.Addr) error {
	ctx, cancel := context.WithTimeout(ctx, firewallTimeout)
	defer cancel()
	const accept = " -m comment --comment mezzo -j ACCEPT"
	wanted := map[string][]string{
		"FORWARD": {"-i " + devicePrefix + "+" + accept, "-o " + devicePrefix + "+" + accept},
		"INPUT": {
			fmt.Sprintf("-d %s/32 -i %s+%s", gateway, wiring.TaskDevicePrefix, accept), // the name server
			"-i " + tunnelDevice + " -p icmp" + accept,                                 // probes
		},
	}
	var all error
	for _, program := range iptablesPrograms() {
		for chain, rules := range wanted {
			all = errors.Join(all, openChain(ctx, program, chain, rules))
		}
	}
	return all
}

// ClosedPorts returns the ports that the machine's firewall closes to strangers, as far as the programs iptables and nft
// show. After an error, it returns those of the rules that it could read. It may run concurrently with anything else.
func ClosedPorts(ctx context.Context) (closed []*routes.PortRange, all error) {
	ctx, cancel := context.WithTimeout(ctx, firewallTimeout)
	defer cancel()
	f, skip := firewall.New(outerDevice()), []firewall.Table{{Family: "inet", Name: tableName}}
	for _, program := range iptablesPrograms() {
		listing, err := exec.CommandContext(ctx, program, "-w", "-S").Output()
		if err != nil { // the table may be one of nft
			continue
		}
		f.AddIPTables(string(listing))
		if strings.HasSuffix(program, "-nft") && strings.Contains(string(listing), "-P INPUT") { // nft can't show its conditions
			skip = append(skip, firewall.Table{Family: "ip", Name: "filter"})
		}
	}
	if nft := findProgram("nft"); nft != "" {
		all = f.AddNFTables(func(arguments ...string) ([]byte, error) {
			return exec.CommandContext(ctx, nft, append([]string{"--json"}, arguments...)...).Output()
		}, skip...)
	}
	return f.Closed(), cmp.Or(ctx.Err(), all)
}

// outerDevice returns the name of the device with the default route, or "" if there is none.
func outerDevice() string {
	found, err := netlink.RouteGet(net.IPv4(198, 51, 100, 1)) // an address for documentation (RFC 5737); nothing is sent
	if err != nil || len(found) == 0 {
		return ""
	}
	link, err := netlink.LinkByIndex(found[0].LinkIndex)
	if err != nil {
		return ""
	}
	return link.Attrs().Name
}

// findProgram returns the path of the first of some programs that the machine has, or "".
func findProgram(names ...string) string {
	for _, name := range names {
		for _, dir := range []string{"", "/usr/sbin/", "/sbin/"} {
			if path, err := exec.LookPath(dir + name); err == nil {
				return path
			}
		}
	}
	return ""
}

// iptablesPrograms returns a program for each of the two kinds of iptables that may have rules.
func iptablesPrograms() (found []string) {
	add := func(names ...string) {
		if path := findProgram(names...); path != "" {
			found = append(found, path)
		}
	}
	add("iptables-nft")
	// Listing the old kind would load its modules.
	if tables, _ := os.ReadFile("/proc/net/ip_tables_names"); slices.Contains(strings.Fields(string(tables)), "filter") {
		add("iptables-legacy", "iptables")
	}
	return found
}

func openChain(ctx context.Context, program, chain string, rules []string) error {
	listing, err := exec.CommandContext(ctx, program, "-w", "-S", chain).Output()
	present := strings.Split(string(listing), "\n")
	if err != nil || !slices.Contains(present, "-P "+chain+" DROP") {
		return nil // a chain that iptables can't list is not its own
	}
	for _, rule := range rules {
		rule = "-A " + chain + " " + rule
		if slices.Contains(present, rule) {
			continue
		}
		if out, err := exec.CommandContext(ctx, program, strings.Fields("-w "+rule)...).CombinedOutput(); err != nil {
			return fmt.Errorf("the firewall drops the packets of tasks: run `%s %s` on this agent (%w: %.200s)", program, rule, err, out)
		}
	}
	return nil
}
