package server

import (
	"net"
	"strings"
	"testing"

	"github.com/miekg/dns"
)

// TestLookupThroughResolved looks up a name of the site in a task. The host's resolv.conf names only 127.0.0.53, which a task in
// the cluster's network can't reach itself.
func TestLookupThroughResolved(t *testing.T) {
	s := setUp(t)
	const name, address = "ldap.site.example.", "192.0.2.77"
	s.serveName(t, name, address)
	s.Sh(t, s.n1, "grep -x 'nameserver 127.0.0.53' /etc/resolv.conf")
	s.Everywhere(t, "resolvectl flush-caches; resolvectl reset-server-features")
	for _, network := range []string{"", "--network host"} {
		// The loop allows for a machine that is too slow for one lookup.
		script := "for try in 1 2 3 4 5; do nslookup -type=a " + name + " && break; done"
		if out := s.Sh(t, s.n1, "mezzo run "+network+" "+busybox+" sh -c '"+script+"'"); !strings.Contains(out, address) {
			t.Errorf("a task with the flags %q did not find %s:\n%s", network, address, out)
		}
	}
}

// serveName is the name server of the machines until the test ends. It knows one name.
func (s *site) serveName(t *testing.T, name, address string) {
	t.Helper()
	conn, err := s.ListenPacket(t.Context(), "udp", net.JoinHostPort(s.PublicHost, "53"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	server := &dns.Server{PacketConn: conn, Handler: dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		reply := new(dns.Msg).SetReply(query)
		reply.RecursionAvailable = true
		if q := query.Question[0]; q.Name != name {
			reply.Rcode = dns.RcodeNameError
		} else if q.Qtype == dns.TypeA {
			reply.Answer = []dns.RR{&dns.A{Hdr: dns.RR_Header{Name: name, Rrtype: dns.TypeA, Class: dns.ClassINET}, A: net.ParseIP(address)}}
		}
		_ = w.WriteMsg(reply) // the client asks again
	})}
	go func() { _ = server.ActivateAndServe() }() // it ends when conn is closed
}
