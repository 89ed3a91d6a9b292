package setup

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"mezzo/access/authority"
	"mezzo/api/errs"
	"mezzo/internal/cards"
	"mezzo/internal/flags"
	"mezzo/internal/liveness"
)

// Advertised returns the "host:port" under which other machines reach a master whose flags name its IP address.
func Advertised(set *flags.Set) string {
	v := set.Values()
	port := v["advertise_port"]
	if port == "0" {
		port = v["port"]
	}
	return net.JoinHostPort(cmp.Or(configuredIP(set), v["hostname"]), port)
}

// configuredIP returns the IP address that a daemon's flags make it advertise, or "" if it detects one.
func configuredIP(set *flags.Set) string {
	v := set.Values()
	if ip := cmp.Or(v["advertise_ip"], v["ip"]); !net.ParseIP(ip).IsUnspecified() {
		return ip
	}
	return ""
}

// AutoAddress is the value of Options.Address with which an agent finds its address by itself again.
const AutoAddress = "auto"

// planAddress adds a daemon's address to its drop-in, if it needs one. A master always does, so that it stays the same. An agent
// needs one only if the operator has chosen it: otherwise it advertises the address from which it reaches the masters.
func (r *run) planAddress(ctx context.Context, d *daemon) error {
	if d == r.master {
		return r.planMasterAddress(ctx, d)
	}
	master, isNew := configuredIP(r.master.flags), d.stored == nil && configuredIP(d.flags) == ""
	switch {
	case r.Address == AutoAddress:
		d.unpin()
	case r.Address != "":
		r.pin(d, r.Address, true)
	case isNew && master != "", r.movedFrom != "" && configuredIP(d.flags) == hostOf(r.movedFrom):
		r.pin(d, master, r.master.flag("ip") == master) // one machine, one address
	}
	return nil
}

func (r *run) planMasterAddress(ctx context.Context, d *daemon) error {
	current, seat := configuredIP(d.flags), d.seat()
	if _, err := netip.ParseAddrPort(seat); err == nil { // and not a host name
		current = cmp.Or(current, hostOf(seat))
	}
	ip := cmp.Or(r.Address, current, configuredIP(r.agent.flags), AutoAddress)
	if ip == AutoAddress {
		detected := r.detect(ctx)
		if !detected.IsValid() {
			return fmt.Errorf("this machine has no address that others can reach: bring a network interface up, or name one with --address: %w",
				errs.Invalid)
		}
		ip = detected.String()
	}
	if d.machine != nil && current != "" && ip != current {
		if !r.isAlone(ctx) {
			return fmt.Errorf("other machines know this master as %s: leave --address out. If the machine has moved, "+
				"change its address in %s, restart the master, and run `mezzo join` with the new one on each agent: %w",
				current, d.dropIn, errs.Conflict)
		}
		r.movedFrom = Advertised(d.flags)
	}
	if r.Address != "" || ip != configuredIP(d.flags) {
		r.pin(d, ip, ip == r.Address)
	}
	return nil
}

// isAlone reports whether this machine is surely the only one of its cluster, so that its master may move. The master must run.
func (r *run) isAlone(ctx context.Context) bool {
	a, _, err := r.master.machine.Authority()
	if err != nil || r.token != nil || len(a.Seats()) > 1 {
		return false
	}
	type agent struct{ Hostname string }
	var list struct {
		Registered []agent `json:"slaves"`
		Recovered  []agent `json:"recovered_slaves"`
	}
	var metrics map[string]float64
	if askAsRoot(ctx, r.master, "/metrics/snapshot", &metrics) != nil || askAsRoot(ctx, r.master, "/slaves", &list) != nil {
		return false
	}
	own := 0
	if r.agent.machine != nil && slices.Contains(r.wanted, r.agent) {
		own = 1
	}
	agents := slices.Concat(list.Registered, list.Recovered)
	hasOther := slices.ContainsFunc(agents, func(a agent) bool { return a.Hostname != r.agent.flag("hostname") })
	return metrics["master/elected"] == 1 && !hasOther && len(agents)+int(metrics["master/slaves_unreachable"]) <= own
}

// pin makes a daemon advertise an address. If the operator has chosen a private one of this machine, the daemon also listens only
// there, unless the operator has set the flag ip.
func (r *run) pin(d *daemon, address string, isChosen bool) {
	ownsIP := !d.flags.Given("ip") || d.values["ip"] != "" && d.values["ip"] == d.values["advertise_ip"]
	ip, _ := netip.ParseAddr(address)
	// A card may be down while the command is repeated.
	isOwn := r.cards.Find(ip).IP.IsValid() || d.values["ip"] == address
	d.unpin()
	if address != d.flag("ip") || ownsIP {
		d.values["advertise_ip"] = address
	}
	if ownsIP && isChosen && isOwn && cards.IsPrivate(ip) {
		d.values["ip"] = address
	}
}

// unpin removes what pin has set.
func (d *daemon) unpin() {
	if d.values["ip"] == d.values["advertise_ip"] {
		delete(d.values, "ip")
	}
	delete(d.values, "advertise_ip")
}

func hostOf(addr string) string {
	host, _, _ := net.SplitHostPort(addr)
	return host
}

// detect returns the address from which this machine reaches the masters, or else its best one. It is zero if there is none.
func (r *run) detect(ctx context.Context) netip.Addr {
	var sources []netip.Addr
	for _, master := range r.masters {
		ips, _ := liveness.LookupHost(ctx, hostOf(master)) // a master may be gone
		for _, text := range ips {
			ip, _ := netip.ParseAddr(text)
			sources = append(sources, cards.Source(ip))
		}
	}
	return r.cards.Choose(sources...).IP
}

// Address describes the address that Init or Join has chosen for this machine.
type Address struct {
	cards.Address                 // Card is empty if the machine lacks IP; IP is zero if it has no address at all
	Follows       bool            `json:"follows"`   // the agent finds its address at each connection to a master
	OnlyHere      bool            `json:"only_here"` // the daemons listen only there and on loopback
	Others        []cards.Address `json:"others"`    // those that --address could choose instead
}

// describeAddress sets Result.Address from the planned flags of the first daemon, and warns of what will not work.
func (r *run) describeAddress(ctx context.Context) {
	d := r.wanted[0]
	ip, err := netip.ParseAddr(configuredIP(d.flags))
	a := Address{Follows: err != nil, OnlyHere: d.flag("ip") == ip.String(), Others: []cards.Address{}}
	if a.Follows {
		ip = r.detect(ctx)
	}
	a.IP, a.Card = ip, r.cards.Find(ip).Card
	for _, other := range r.cards.Usable() {
		if other.IP != ip && (other.IP.Is4() || ip.Is6()) {
			a.Others = append(a.Others, other)
		}
	}
	r.result.Address = a
	if ip.IsValid() && cards.Lacks(ip) {
		fmt.Fprintf(r.Progress, "warning: this machine does not have the address %s. That is right only behind NAT; "+
			"otherwise choose another with --address\n", ip)
	}
	if ip.Is6() && !ip.IsLoopback() {
		fmt.Fprintf(r.Progress, "warning: %s is an IPv6 address, but the cluster network needs IPv4 between the machines. Without it, "+
			"services get no addresses and no names, and ports can't be published. Only tasks on the host's network will run here: "+
			"`network_mode: host`, or `mezzo run --network host`. A private IPv4 address is enough for the rest\n", ip)
	}
}

// seat returns the "host:port" that the cluster has recorded for a master. It is "" for an agent, and for a master that has never run.
func (d *daemon) seat() (addr string) {
	if d.kind != authority.Master || d.machine == nil {
		return ""
	}
	a, _, err := d.machine.Authority()
	if err != nil {
		return ""
	}
	for _, s := range a.Seats() {
		if s.ID == d.machine.Identity().Machine.ID {
			addr = s.Address
		}
	}
	return addr
}
