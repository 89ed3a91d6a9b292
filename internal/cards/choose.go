package cards

//mezzo:pure file

import (
	"net/netip"
	"slices"
)

// Address is a global unicast address of a card that is up.
type Address struct {
	IP        netip.Addr `json:"ip"`
	Card      string     `json:"card"`
	ForGuests bool       `json:"-"` // the card is a bridge that leads only to this machine's guests, as docker0 and virbr0
	Transient bool       `json:"-"` // an IPv6 address that will not last, such as one for privacy
}

// String returns a text such as "10.0.0.1 (eth1)".
func (a Address) String() string {
	if a.Card == "" {
		return a.IP.String()
	}
	return a.IP.String() + " (" + a.Card + ")"
}

// Machine has the addresses of a machine.
type Machine struct {
	Addresses          []Address  // in the kernel's order
	Default4, Default6 netip.Addr // the sources of the default routes; zero without such a route
}

// Find returns the Address with an IP, or the zero value.
func (m Machine) Find(ip netip.Addr) Address {
	return m.first(func(a Address) bool { return a.IP == ip })
}

func (m Machine) first(fits func(Address) bool) Address {
	if i := slices.IndexFunc(m.Addresses, fits); i >= 0 {
		return m.Addresses[i]
	}
	return Address{}
}

// Reaching returns the address to advertise on the card that sends from source, or the zero value if no card has that. It is
// source itself, unless that is IPv6 and the card has a better one: the cluster network needs IPv4.
func (m Machine) Reaching(source netip.Addr) Address {
	found := m.Find(source)
	if !found.IP.Is6() {
		return found
	}
	if v4 := m.first(func(a Address) bool { return a.Card == found.Card && a.IP.Is4() }); v4.IP.IsValid() {
		return v4
	}
	if stable := m.first(func(a Address) bool { return a.Card == found.Card && !a.Transient }); found.Transient && stable.IP.IsValid() {
		return stable
	}
	return found
}

// Choose returns the address to advertise, or the zero value if the machine has none. sources are those of the routes to the
// masters. If no card has one of them, as with a master on loopback, Choose guesses: IPv4 before IPv6, and the default route
// before other cards. It never guesses a bridge for guests.
func (m Machine) Choose(sources ...netip.Addr) Address {
	usable := m.Usable()
	candidates := append(slices.Clone(sources), m.Default4)
	for _, a := range usable {
		if a.IP.Is4() {
			candidates = append(candidates, a.IP)
		}
	}
	candidates = append(candidates, m.Default6)
	for _, a := range usable {
		candidates = append(candidates, a.IP)
	}
	for _, source := range candidates {
		if a := m.Reaching(source); a.IP.IsValid() {
			return a
		}
	}
	return Address{}
}

// Usable returns the addresses that other machines may be able to reach for long.
func (m Machine) Usable() []Address {
	return slices.DeleteFunc(slices.Clone(m.Addresses), func(a Address) bool { return a.ForGuests || a.Transient })
}

// IsPrivate reports whether the internet does not route ip: RFC 1918, RFC 4193, and RFC 6598, which VPNs such as Tailscale use.
func IsPrivate(ip netip.Addr) bool {
	return ip.IsPrivate() || netip.MustParsePrefix("100.64.0.0/10").Contains(ip)
}
