package firewall

import (
	"slices"
	"strings"
)

// Opening returns where iptables must get the rules that let tasks through a built-in chain, given the output of `iptables -S`.
// That is just before the chain gives up on a packet, so the operator's own rules still apply. position counts from 1, and is 0
// if the chain accepts by default. before has the chain's rules that come earlier.
func Opening(listing, chain string) (position int, before []string) {
	lines := strings.Split(listing, "\n")
	for _, line := range lines {
		rule, inChain := strings.CutPrefix(line, "-A "+chain+" ")
		if !inChain {
			continue
		}
		if rule == "-j DROP" || strings.HasPrefix(rule, "-j REJECT") || isEndOfUFW(lines, rule, chain) {
			return len(before) + 1, before
		}
		before = append(before, line)
	}
	if slices.Contains(lines, "-P "+chain+" DROP") {
		return len(before) + 1, before
	}
	return 0, before
}

// isEndOfUFW reports whether a rule leads to where ufw logs a packet as blocked, and then may reject it. A disabled ufw leaves such
// rules behind, with the policy ACCEPT.
//
//mezzo:readstext iptables lists its rules only as text
func isEndOfUFW(lines []string, rule, chain string) bool {
	return strings.HasPrefix(rule, "-j ufw-after-logging-") && slices.Contains(lines, "-P "+chain+" DROP")
}
