package soak

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"mezzo/test/harness/netns"
	"mezzo/test/harness/pebble"
	"mezzo/test/harness/workloads"
)

// The host names of the sites in the month, and in the search for leaks. They belong to different teams.
const monthHost, leaksHost = "shop.example.com", "leaks.example.com"

// certificateLifetime is so short that each half of a full run renews its certificate.
const certificateLifetime = 24 * time.Minute

// internet stands for all that a public site needs outside the cluster: DNS, a certificate authority and browsers.
// It is safe for concurrent use.
type internet struct {
	acme    *pebble.Server
	serials sync.Map // the serial numbers of all certificates that a browser has accepted
}

// startInternet starts the ACME server and the name server. Call it before the machines start.
func startInternet(t *testing.T, n *netns.Network) *internet {
	n.Client.Sh("mount --bind " + n.Write("resolv.conf", "nameserver "+netns.ObserverIP) + " /etc/resolv.conf")
	return &internet{acme: pebble.Start(t, pebble.Options{IP: netns.ObserverIP, DNSPort: 53, Lifetime: certificateLifetime})}
}

// pointTo points the DNS records of both sites to these machines.
func (i *internet) pointTo(machines []*netns.Host) {
	var ips []string
	for _, h := range machines {
		ips = append(ips, h.IP)
	}
	i.acme.SetRecords(monthHost, ips...)
	i.acme.SetRecords(leaksHost, ips...)
}

// ask is like workloads.Ask for a site. The request goes through the reverse proxy of the machine with that IP address.
func (i *internet) ask(ctx context.Context, ip, method, url string) ([]byte, error) {
	return workloads.AskWith(ctx, &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, ip+":443")
		},
		TLSClientConfig: &tls.Config{RootCAs: i.acme.Roots(), VerifyConnection: func(s tls.ConnectionState) error {
			i.serials.Store(s.PeerCertificates[0].SerialNumber.String(), true)
			return nil
		}},
	}, method, url, nil)
}

// certificates returns how many different certificates the browsers have accepted.
func (i *internet) certificates() (n int) {
	for range i.serials.Range {
		n++
	}
	return n
}

// addHTTPS makes the shop a public site. From then on, every second page and order goes through a reverse proxy.
func (m *month) addHTTPS() {
	m.do(m.admin, "acl", "allow", "team:shop", "publish_hosts", monthHost)
	r := m.release()
	r.https = true
	m.deploy(r)
	for _, h := range m.Agents {
		m.insist(h.Name+" serves the site", func() error {
			ctx, cancel := context.WithTimeout(m.t.Context(), requestPatience)
			defer cancel()
			_, err := m.internet.ask(ctx, h.IP, http.MethodGet, "https://"+monthHost)
			return err
		})
	}
	m.users.internet.Store(m.internet)
}

// visit loads the site ten times through one machine's reverse proxy.
func (s *soak) visit(n int) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), 20*time.Second)
	defer cancel()
	for range 10 {
		if _, err := s.internet.ask(ctx, s.Agents[n%len(s.Agents)].IP, http.MethodGet, "https://"+leaksHost); err != nil {
			return err
		}
	}
	return nil
}
