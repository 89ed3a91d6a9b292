package firewall

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/network/nettest"
)

// show returns the closed ports as text.
func show(f *Firewall) string {
	var words []string
	for _, r := range f.Closed() {
		words = append(words, fmt.Sprintf("%s%d-%d", map[bool]string{true: "udp:"}[r.GetUdp()], r.GetFirst(), r.GetLast()))
	}
	return strings.Join(words, " ")
}

func TestIPTables(t *testing.T) {
	for name, c := range map[string]struct{ rules, want string }{
		"none":      {"-P INPUT ACCEPT\n-P FORWARD DROP", ""},
		"bans only": {"-A INPUT -p tcp -j bans\n-A bans -s 192.0.2.7/32 -j REJECT\n-A bans -j RETURN", ""},
		"one port":  {"-A INPUT ! -s 10.0.0.0/8 -p tcp -m tcp --dport 5432 -j DROP", "5432-5432"},
		"a final rule": {`-A INPUT -i lo -j ACCEPT
			-A INPUT -i eth+ -p udp -m comment --comment "not \" -j DROP" -j ACCEPT
			-A INPUT -p tcp -m tcp --dport 22 --tcp-flags FIN,SYN,RST,ACK SYN -m state --state NEW -j ACCEPT
			-A INPUT -j REJECT --reject-with icmp-host-prohibited`, "1-21 23-65535"},
		"nested chains, as with ufw": {`-P INPUT DROP
			-A INPUT -j before
			-A INPUT -m limit --limit 3/min -j LOG --log-prefix "[BLOCK] "
			-A before -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
			-A before -m conntrack --ctstate INVALID -j DROP
			-A before -j foreign
			-A before -g user
			-A before -j ACCEPT
			-A foreign -m addrtype --dst-type LOCAL -j RETURN
			-A foreign -j DROP
			-A user -p tcp -m multiport --dports 80,8000:8080 -j ACCEPT
			-A user -s 10.0.0.0/8 -p tcp -m tcp --dport 5432 -j ACCEPT
			-A user -p udp -m udp --dport 53 -j ACCEPT`, "1-79 81-7999 8081-65535 udp:1-52 udp:54-65535"},
	} {
		f := New("eth0")
		f.AddIPTables(c.rules)
		if got := show(f); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// TestNFTables reads what the real program prints. The first table has zones, as with firewalld.
func TestNFTables(t *testing.T) {
	testenv.NeedRoot(t, "creates a network namespace")
	testenv.NeedProgram(t, "nft")
	space, err := nettest.New()
	if err != nil {
		t.Fatal(err)
	}
	defer space.Close()
	if _, err := space.Shell(`nft -f - <<'END'
		table inet wall {
			set web { type inet_service; flags interval; elements = { 80, 8000-8080 }; }
			set banned { type ipv4_addr; elements = { 192.0.2.7 }; }
			chain public {
				tcp dport 22 ct state { new, untracked } counter accept
				tcp dport @web accept
				ip saddr 10.0.0.0/8 tcp dport 5432 accept
				ip6 saddr != ::1 accept
				meta l4proto udp accept
			}
			chain trusted { accept; }
			chain input {
				type filter hook input priority 10
				ct state vmap { established : accept, invalid : drop }
				ip saddr @banned drop
				iifname vmap { "eth0" : jump public, "eth1" : goto trusted }
				log reject with icmpx admin-prohibited
			}
		}
		table ip second { chain input { type filter hook input priority 0; policy drop; udp dport != 53 accept; ip protocol tcp accept; }; }
		table ip skipped { chain input { type filter hook input priority 0; policy drop; }; }
		table ip6 other { chain input { type filter hook input priority 0; policy drop; }; }
END`); err != nil {
		t.Fatal(err)
	}
	f := New("eth0")
	err = f.AddNFTables(func(arguments ...string) (out []byte, err error) {
		err = space.Do(func() (err error) {
			out, err = exec.Command("nft", append([]string{"--json"}, arguments...)...).Output()
			return err
		})
		return out, err
	}, Table{"ip", "skipped"})
	if got, want := show(f), "1-21 23-79 81-7999 8081-65535 udp:53-53"; got != want || err != nil {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}
