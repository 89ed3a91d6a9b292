package cards

import (
	"net/netip"
	"strings"
	"testing"
)

func TestChoose(t *testing.T) {
	// A machine is a list of CARD=IP. After the IP, * marks the source of a default route, ! a bridge for guests, and ~ a transient one.
	for _, c := range []struct{ name, machine, source, want string }{
		{"the card that reaches the master", "eth0=203.0.113.5* eth1=10.0.0.5", "10.0.0.5", "10.0.0.5 (eth1)"},
		{"a secondary address", "eth0=10.0.0.5* eth0=10.1.0.5", "10.1.0.5", "10.1.0.5 (eth0)"},
		{"a master on loopback", "docker0=172.17.0.1! eth0=10.0.0.5 eth1=203.0.113.5*", "127.0.0.1", "203.0.113.5 (eth1)"},
		{"no default route", "docker0=172.17.0.1! eth0=10.0.0.5", "", "10.0.0.5 (eth0)"},
		{"before DHCP has answered", "virbr0=192.168.122.1!", "", "invalid IP"},
		{"a master in a guest", "eth0=10.0.0.5* virbr0=192.168.122.1!", "192.168.122.1", "192.168.122.1 (virbr0)"},
		{"both families", "eth0=10.0.0.5 eth0=fd00::5*", "fd00::5", "10.0.0.5 (eth0)"},
		{"IPv4 without a default route", "eth0=fd00::5* eth1=10.0.0.5", "", "10.0.0.5 (eth1)"},
		{"only IPv6, and Docker", "docker0=172.17.0.1! eth0=fd00::5", "", "fd00::5 (eth0)"},
		{"privacy addresses", "eth0=2001:db8::99*~ eth0=2001:db8::5", "", "2001:db8::5 (eth0)"},
	} {
		var m Machine
		for field := range strings.FieldsSeq(c.machine) {
			card, text, _ := strings.Cut(field, "=")
			ip := netip.MustParseAddr(strings.TrimRight(text, "*!~"))
			m.Addresses = append(m.Addresses, Address{ip, card, strings.Contains(text, "!"), strings.Contains(text, "~")})
			if isDefault := strings.Contains(text, "*"); isDefault && ip.Is4() {
				m.Default4 = ip
			} else if isDefault {
				m.Default6 = ip
			}
		}
		source, _ := netip.ParseAddr(c.source)
		if got := m.Choose(source).String(); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}
