package main

import (
	"fmt"
	"net/netip"
	"strings"

	"mezzo/master/routing"
	"mezzo/network/sitenet"
)

// This file has what `mezzo init` and `mezzo join` print about the site's network.

// firstRange is setup.Machine.FirstRange.
func firstRange() netip.Prefix {
	networks, _ := sitenet.Networks() // the master also goes on with those that it has found
	return routing.FirstChoice(networks)
}

// rangeText describes a setup.Result.Range.
func rangeText(r netip.Prefix) string {
	if !r.IsValid() {
		return "`sudo mezzo network subnets` shows the range from which tasks get their addresses.\n"
	}
	return fmt.Sprintf("Tasks get their addresses from %v. mezzo routes only the part of that range that it uses.\n"+
		"Until the first task starts, mezzo may choose another range to avoid a conflict with a machine that joins.\n"+
		"If your own network uses that range, repeat this command with --set master.network_range=RANGE.\n", r)
}

// firewallText returns the commands that open some ports in firewalld or ufw, or "" for a machine that has neither. mezzo does not
// run them, because only the operator knows who may connect.
func firewallText(program string, ports []string) string {
	var commands []string
	for _, p := range ports {
		number, protocol, _ := strings.Cut(p, "/")
		switch program {
		case "firewalld":
			commands = append(commands, "sudo firewall-cmd --add-port="+p+" && sudo firewall-cmd --permanent --add-port="+p)
		case "ufw":
			commands = append(commands, "sudo ufw allow from NETWORK to any port "+number+" proto "+protocol)
		}
	}
	if commands == nil {
		return ""
	}
	return fmt.Sprintf("This machine runs %s. mezzo lets its tasks through, but opens no port. Unless you have done so, let the cluster's\n"+
		"other machines in:\n  %s\n", program, strings.Join(commands, "\n  "))
}
