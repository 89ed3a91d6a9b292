// Package advertise decides under which IP address an agent is known to the masters, and so to clients and other agents.
//
//	neither --ip nor --advertise_ip      the address from which the agent reaches the master
//	--ip                                 that address; it is missing while the machine lacks it
//	--advertise_ip, never on a card      that address, which belongs to a NAT
//	--advertise_ip, once on a card       that address. After the card has lost it: the card's new address if that reaches
//	                                     the master, and otherwise it is missing
//
// The last line is for a machine whose settings name an address that it has got from DHCP.
package advertise

import (
	"cmp"
	"encoding/json"
	"net/netip"
	"os"
	"sync"

	"mezzo/internal/atomicfile"
	"mezzo/internal/cards"
)

// Config has an agent's settings.
type Config struct {
	Bound, Given netip.Addr // --ip and --advertise_ip; zero if they name no address
	Masters      []string   // "host:port" of the listed masters
	File         string     // keeps the card of Given across restarts
}

// Kernel answers questions about the machine. Its functions are those of package cards, except in tests.
type Kernel struct {
	Read   func() cards.Machine
	Source func(to netip.Addr) netip.Addr
	Lacks  func(netip.Addr) bool
}

// Host is the kernel of this machine.
var Host = Kernel{cards.Read, cards.Source, cards.Lacks}

var loopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// Address is the address of one agent. It is safe for concurrent use.
type Address struct {
	cfg    Config
	kernel Kernel
	listed []netip.Addr // those of cfg.Masters that need no name server

	mu      sync.Mutex
	ip      netip.Addr    // the address to advertise; always valid
	missing netip.Addr    // the configured address that the machine should have, but lacks; otherwise zero
	master  netip.Addr    // the master to which the agent has last connected; zero before that
	via     netip.Addr    // the master whose route has given ip; zero if ip is configured or a guess
	seen    cards.Address // cfg.Given on the card that last had it, as in cfg.File; zero if none ever did
}

// New returns the address of an agent that has not connected yet.
func New(cfg Config, k Kernel) *Address {
	a := &Address{cfg: cfg, kernel: k}
	for _, master := range cfg.Masters {
		if addr, err := netip.ParseAddrPort(master); err == nil {
			a.listed = append(a.listed, addr.Addr())
		}
	}
	if data, err := os.ReadFile(cfg.File); err != nil || json.Unmarshal(data, &a.seen) != nil || a.seen.IP != cfg.Given {
		a.seen = cards.Address{}
	}
	a.choose()
	return a
}

// IP returns the address to advertise.
func (a *Address) IP() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.ip.String()
}

// Missing returns the configured address that the machine lacks, or the zero value.
func (a *Address) Missing() netip.Addr {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.missing
}

// Connected chooses again, after the agent has connected to a master. The address stays while it reaches the master for which it
// was chosen, so a failover changes none.
func (a *Address) Connected(master netip.Addr) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.master = master.Unmap()
	if !a.via.IsValid() || a.kernel.Source(a.via) != a.ip {
		a.choose()
	}
}

// Check chooses again if the machine has lost the address, or may have got a better one. Otherwise it is cheap.
func (a *Address) Check() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.cfg.Bound.IsValid() || a.cfg.Given.IsValid() || a.ip == loopback || a.kernel.Lacks(a.ip) {
		a.choose()
	}
}

func (a *Address) choose() {
	bound, given := a.cfg.Bound, a.cfg.Given
	old := a.ip
	a.ip = cmp.Or(given, bound)
	a.missing, a.via = netip.Addr{}, netip.Addr{}
	switch {
	case bound.IsValid():
		if a.kernel.Lacks(bound) {
			a.missing = bound
		}
	case !given.IsValid():
		m := a.kernel.Read()
		var found cards.Address
		found, a.via = a.reaching(m)
		if a.master.IsLoopback() { // otherwise a machine without an address keeps its old one, which may return
			old = loopback
		}
		a.ip = cmp.Or(found.IP, m.Choose().IP, old, loopback)
	case !a.kernel.Lacks(given):
		a.noteCard()
	case a.seen.Card != "":
		if found, _ := a.reaching(a.kernel.Read()); found.Card == a.seen.Card && found.IP.Is4() == given.Is4() {
			a.ip = found.IP
		} else {
			a.missing = given
		}
	}
}

// reaching returns the address that reaches a master, and that master. Both are zero if no card does.
func (a *Address) reaching(m cards.Machine) (found cards.Address, master netip.Addr) {
	for _, master := range append([]netip.Addr{a.master}, a.listed...) {
		if found := m.Reaching(a.kernel.Source(master)); found.IP.IsValid() {
			return found, master
		}
	}
	return found, master
}

// noteCard records the card that has cfg.Given.
func (a *Address) noteCard() {
	if a.seen.IP.IsValid() || a.cfg.Given.IsLoopback() {
		return
	}
	seen := cards.Address{IP: a.cfg.Given, Card: a.kernel.Read().Find(a.cfg.Given).Card}
	data, _ := json.Marshal(seen) // it has only strings

	// This fails before the work_dir exists, and on a full disk. The next call tries again.
	if atomicfile.WriteUnsynced(a.cfg.File, data, 0o600) == nil {
		a.seen = seen
	}
}
