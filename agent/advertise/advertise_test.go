package advertise

import (
	"net/netip"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/internal/cards"
)

// TestStories plays what happens to a machine. Each card has a /24, and the first card has the default route.
//
//	cards CARD=IP…    the machine has these addresses now
//	start [ip=IP] [advertise_ip=IP], connect IP, check
//	want IP [missing]
func TestStories(t *testing.T) {
	for name, story := range map[string]string{
		"the private card comes up late": `cards eth0=203.0.113.5; start; want 203.0.113.5
			cards eth0=203.0.113.5 eth1=10.0.0.5; connect 10.0.0.1; want 10.0.0.5`,
		"a failover changes nothing": `cards eth0=10.1.0.5 eth1=10.0.0.5; start; connect 10.0.0.1; connect 10.1.0.1; want 10.0.0.5`,
		"a new address":              `cards eth0=10.0.0.5; start; connect 10.0.0.1; cards eth0=10.0.0.6; connect 10.0.0.1; want 10.0.0.6`,
		"a master on loopback, and late DHCP": `cards; start; connect 127.0.0.1; want 127.0.0.1
			cards eth0=10.0.0.5; check; want 10.0.0.5; cards eth0=10.0.0.6; check; want 10.0.0.6`,
		"a gap": `cards eth0=10.0.0.5; start; connect 10.0.0.1; cards; check; want 10.0.0.5`,
		"NAT":   `cards eth0=10.0.0.5; start advertise_ip=203.0.113.5; connect 10.0.0.1; check; want 203.0.113.5`,
		"an address from DHCP in the settings": `cards eth0=10.0.0.5; start advertise_ip=10.0.0.5
			cards eth0=10.0.0.6; start advertise_ip=10.0.0.5; connect 10.0.0.1; want 10.0.0.6
			cards eth0=10.0.0.6 eth0=10.0.0.5; check; want 10.0.0.5
			start advertise_ip=203.0.113.5; connect 10.0.0.1; want 203.0.113.5`,
		"a given address never moves to another card": `cards eth0=203.0.113.5 eth1=10.0.0.5; start advertise_ip=10.0.0.5
			cards eth0=203.0.113.5; connect 10.0.0.1; want 10.0.0.5 missing`,
		"the agent listens on one address": `cards eth0=10.0.0.6; start ip=10.0.0.5; connect 10.0.0.1; want 10.0.0.5 missing
			cards eth0=10.0.0.5; check; want 10.0.0.5`,
	} {
		var m cards.Machine
		var a *Address
		kernel := Kernel{
			Read:  func() cards.Machine { return m },
			Lacks: func(ip netip.Addr) bool { return !ip.IsLoopback() && !m.Find(ip).IP.IsValid() },
			Source: func(to netip.Addr) netip.Addr {
				for _, own := range m.Addresses {
					if netip.PrefixFrom(own.IP, 24).Contains(to) {
						return own.IP
					}
				}
				if !to.IsGlobalUnicast() {
					return to
				}
				return m.Default4
			},
		}
		file := filepath.Join(t.TempDir(), "address.json")
		for step := range strings.FieldsFuncSeq(story, func(r rune) bool { return r == ';' || r == '\n' }) {
			words := strings.Fields(step)
			var pairs []cards.Address
			for _, word := range words {
				if key, ip, ok := strings.Cut(word, "="); ok {
					pairs = append(pairs, cards.Address{Card: key, IP: netip.MustParseAddr(ip)})
				}
			}
			first := append(pairs, cards.Address{})[0]
			switch words[0] {
			case "cards":
				m = cards.Machine{Addresses: pairs, Default4: first.IP}
			case "start":
				flags := map[string]netip.Addr{first.Card: first.IP}
				a = New(Config{Bound: flags["ip"], Given: flags["advertise_ip"], File: file}, kernel)
			case "connect":
				a.Connected(netip.MustParseAddr(words[1]))
			case "check":
				a.Check()
			case "want":
				if a.IP() != words[1] || a.Missing().IsValid() != (len(words) > 2) {
					t.Errorf("%s: got %s, and %s is missing;%s", name, a.IP(), a.Missing(), step)
				}
			}
		}
	}
}
