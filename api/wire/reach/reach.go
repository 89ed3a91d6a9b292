// Package reach decides which addresses outside the cluster network the tasks of a tenant may connect to. Package access
// derives the Rules from the action reach_addresses. The agent's kernel, its fetcher and its pulls follow them.
//
// There are four kinds of destinations:
//
//	the task's own machine   closed; only "host", one of its addresses, or a rule without an object opens it
//	metadata services        closed; only a range within theirs, or a rule without an object opens them
//	the ports of NFS         closed; only a rule with that port or for one address, or a rule without an object opens them
//	all others               open
//
// So `allow 10.0.0.0/8` never opens the machine by accident, and `allow 0.0.0.0/0` gives away no cloud's credentials.
//
//mezzo:pure package
package reach

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"mezzo/api/errs"
	"mezzo/api/wire/grant"
)

// Action is the name of the action in rules.
const Action = "reach_addresses"

// Host is the object that stands for all addresses of a task's own machine.
const Host = "host"

// metadata lists the link-local ranges, and the other addresses at which clouds serve a machine's credentials: those of
// Alibaba Cloud, Azure, AWS and Google Cloud.
var metadata = []netip.Prefix{
	netip.MustParsePrefix("169.254.0.0/16"), netip.MustParsePrefix("fe80::/10"),
	netip.MustParsePrefix("100.100.100.200/32"), netip.MustParsePrefix("168.63.129.16/32"),
	netip.MustParsePrefix("fd00:ec2::/64"), netip.MustParsePrefix("fd20:ce::254/128"),
}

// Target is the object of a rule. The zero value stands for all destinations.
type Target struct {
	Host  bool         // the task's own machine; Range is then not set
	Range netip.Prefix // not set: any address
	Port  uint16       // of TCP and UDP; 0: all ports and protocols
}

// Parse reads a target: host, an address or a range, each with an optional port. Each target has only one spelling, so that
// a new rule replaces the old one.
//
// Errors: errs.Invalid; the text says what to write instead.
func Parse(text string) (Target, error) {
	t, ok := parse(text)
	var why string
	switch addr := t.Range.Addr(); {
	case !ok:
		why = "is not an address, a range or host, with or without a port: write 10.1.2.3, 10.0.0.0/8:443, [fd00::/8]:443 or host:5432"
	case addr.IsLoopback(), addr.IsUnspecified() && t.Range.IsSingleIP():
		why = "is the task's own loopback: write host for the other addresses of its machine"
	case addr.Is4In6():
		why = "is an IPv4 address in disguise: write it as one"
	case t.String() != text:
		why = "has another spelling in rules: write " + t.String()
	default:
		return t, nil
	}
	return Target{}, fmt.Errorf("%.100q %s: %w", text, why, errs.Invalid)
}

// CheckOutside returns errs.Invalid if one of the objects of a rule lies within the addresses that the cluster network uses,
// where no rule has an effect.
func CheckOutside(used []netip.Prefix, objects []string) error {
	for _, object := range objects {
		t, _ := parse(object)
		if i := slices.IndexFunc(used, t.Range.Overlaps); i >= 0 && t.Range.Bits() >= used[i].Bits() {
			return fmt.Errorf("%s lies in the cluster network %s, where these rules have no effect: "+
				"tasks reach each other if they share a network: %w", t, used[i], errs.Invalid)
		}
	}
	return nil
}

func parse(text string) (t Target, ok bool) {
	if i := strings.LastIndexByte(text, ':'); i > 0 && (text[i-1] == ']' || strings.Count(text, ":") == 1) {
		port, err := strconv.ParseUint(text[i+1:], 10, 16)
		if err != nil || port == 0 {
			return t, false
		}
		t.Port = uint16(port)
		text = strings.Trim(text[:i], "[]")
	}
	if text == Host {
		t.Host = true
		return t, true
	}
	if addr, err := netip.ParseAddr(text); err == nil {
		t.Range = netip.PrefixFrom(addr, addr.BitLen())
		return t, true
	}
	addresses, err := netip.ParsePrefix(text)
	t.Range = addresses.Masked()
	return t, err == nil
}

// String returns what Parse reads.
func (t Target) String() string {
	text := t.Range.String()
	switch {
	case t.Host:
		text = Host
	case t.Range.IsSingleIP():
		text = t.Range.Addr().String()
	}
	switch {
	case t.Port == 0:
		return text
	case t.Range.Addr().Is6():
		return fmt.Sprintf("[%s]:%d", text, t.Port)
	}
	return fmt.Sprintf("%s:%d", text, t.Port)
}

// Breadth returns a number from 0 to 259 for sorting the targets that Parse returns. A narrower target has a lower number.
func (t Target) Breadth() int {
	n := 0
	switch {
	case t.Host:
		n = 1
	case !t.Range.IsSingleIP():
		n = 1 + t.Range.Addr().BitLen() - t.Range.Bits()
	}
	if t.Port == 0 {
		return 2*n + 1
	}
	return 2 * n
}

func (t Target) isEverything() bool { return t == Target{} }

// Rule opens or closes a target.
type Rule struct {
	Target
	Allow bool
	Name  string // for messages, such as "rule 2 of reach_addresses"; empty for a default
}

// Explain says why r closes a destination, as the rest of a sentence about it. It also returns the target that opens it.
func (r Rule) Explain(to netip.AddrPort) (why string, opens Target) {
	opens = Target{Range: netip.PrefixFrom(to.Addr(), to.Addr().BitLen()), Port: to.Port()}
	switch {
	case r.Name != "":
		return "is denied by " + r.Name, opens
	case r.Port != 0:
		return "is the port of an NFS server", opens
	case r.Range.IsValid():
		return "is a link-local address or a metadata service", opens
	}
	return "belongs to the agent's machine", Target{Host: true, Port: to.Port()}
}

// Rules are those of one tenant. The zero value has only the defaults of a closed cluster.
type Rules struct {
	Subject string // the principal that rules must name to apply to the tenant; may be empty
	List    []Rule // the first that matches decides
	Open    bool   // the cluster is open, so everything is allowed that no rule denies
	// NFS lists the NFS servers that are known to use another port than the standard one. Each has one address and a port.
	NFS []Target
}

// Machine returns the rules for the task's own machine. The first that matches decides, and the last matches everything. A
// machine can serve a metadata service itself, as a proxy.
func (r Rules) Machine() []Rule {
	own := slices.DeleteFunc(slices.Clone(r.List), func(rule Rule) bool { return rule.Range.IsValid() && !rule.Range.IsSingleIP() })
	return slices.Concat(r.forMetadata(), own, []Rule{{Allow: r.Open}})
}

// Outside is like Machine for all other destinations.
func (r Rules) Outside() []Rule { return r.outside(r.forNFS()) }

func (r Rules) outside(forNFS []Rule) []Rule {
	others := slices.DeleteFunc(slices.Clone(r.List), func(rule Rule) bool { return rule.Host })
	return slices.Concat(r.forMetadata(), forNFS, others, []Rule{{Allow: true}})
}

// forMetadata returns rules that decide about all addresses of metadata services, and about no others.
func (r Rules) forMetadata() (all []Rule) {
	if r.Open {
		return nil
	}
	for _, closed := range metadata {
		for _, rule := range r.List {
			switch overlaps := rule.Range.Overlaps(closed); {
			case overlaps && rule.Range.Bits() >= closed.Bits():
				all = append(all, rule)
			case overlaps && !rule.Allow, rule.isEverything():
				rule.Range = closed
				all = append(all, rule)
			}
		}
		all = append(all, Rule{Target: Target{Range: closed}})
	}
	return all
}

// Decide returns the rule that decides about a destination. isOwn is true for an address of the task's own machine, which may
// then be unknown. The port is 0 if it is unknown.
func (r Rules) Decide(to netip.AddrPort, isOwn bool) Rule {
	addr := to.Addr().WithZone("").Unmap()
	var list []Rule
	switch {
	case isOwn:
		list = r.Machine()
	case to.Port() == 0: // the default for NFS does not close a whole machine
		list = r.outside(nil)
	default:
		list = r.Outside()
	}
	return list[slices.IndexFunc(list, func(rule Rule) bool {
		// A denial for one port holds if the port is unknown.
		hasPort := rule.Port == 0 || rule.Port == to.Port() || to.Port() == 0 && !rule.Allow
		return hasPort && (!rule.Range.IsValid() || rule.Range.Contains(addr))
	})]
}

// OpensMachine reports whether the tenant may reach any port of its own machine.
func (r Rules) OpensMachine() bool {
	return slices.ContainsFunc(r.Machine(), func(rule Rule) bool {
		return rule.Allow && !rule.Range.IsValid() && r.Decide(netip.AddrPortFrom(netip.Addr{}, rule.Port), true).Allow
	})
}

// Fix returns a suffix for an error message, with the command that allows an object. It is empty if no rule can name the tenant.
func (r Rules) Fix(object string) string {
	if r.Subject == "" {
		return ""
	}
	if strings.Contains(object, "[") {
		object = "'" + object + "'"
	}
	return fmt.Sprintf("; to allow it, an admin runs: mezzo acl allow %s %s %s", grant.ShellWord(r.Subject), Action, object)
}
