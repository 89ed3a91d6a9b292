package certificates

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mezzo/sites"
	"mezzo/api/wire/ingress"
	"mezzo/api/wire/reach"
	"mezzo/internal/testenv"
	"mezzo/orchestrator/certificates/core"
)

const local = "shop.localhost"

// localRoots waits until the leader has loaded its state, and returns the root for local names.
func (c *cluster) localRoots() *x509.CertPool {
	testenv.Until(c.t, "the leader is ready", func() bool { return c.Certificate(local).State != sites.Unknown })
	return poolOf(string(must(c.LocalAuthority(c.t.Context()))))
}

func TestAgents(t *testing.T) {
	c := newCluster(t)
	good, off, refusing, silent, away := c.addAgent(), c.addAgent(), c.addAgent(), c.addAgent(), c.addAgent()
	off.report.Off, refusing.handler = true, http.NotFoundHandler()
	silent.handler = http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	c.lead()
	roots := c.localRoots()
	if c.listings.Load() > 0 || c.current.Load().round() != 0 {
		t.Error("a cluster that never had a site polls")
	}

	c.setNames(Name{Host: local, Team: "ann", InUse: true}, Name{Host: "reserved.localhost", Team: "ann"})
	first := good.verified(local, roots)
	away.verified(local, roots)
	c.addAgent().verified(local, roots)
	address := away.Address
	c.edit(func() { away.Address = "" })
	testenv.Until(t, "each proxy is described", func() bool {
		p := c.Proxies()
		return p[0].Serving && p[1].Off && strings.Contains(p[2].Problem, "send the") && !p[3].Serving && !p[4].Serving && p[4].Problem != ""
	})
	c.edit(func() {
		if len(off.table.Sites) > 0 || len(good.table.Sites) != 1 {
			t.Errorf("the agent without a proxy has %d sites, and the other %d", len(off.table.Sites), len(good.table.Sites))
		}
	})

	c.edit(func() { c.names, c.unknown = nil, true })
	c.lead()
	if err := c.Upload(t.Context(), "ann", local, nil, nil); !errors.Is(err, errs.Unavailable) || c.Certificate(local).State != sites.Unknown {
		t.Errorf("a leader that does not know the names says %v and %+v", err, c.Certificate(local))
	}
	c.edit(func() { c.names, c.unknown = []Name{{Host: local, Team: "ann", InUse: true}}, false })
	if c.await(local, sites.Valid, ""); c.addAgent().verified(local, roots) != first {
		t.Error("the certificate has changed")
	}

	c.setNames()
	c.until("the table is empty", func() bool { return good.table.Version == "" })
	c.lead()
	c.edit(func() { away.Address = address })
	c.until("the agent that was away has the empty table", func() bool { return away.table.Version == "" })
}

func TestRequestsAreSummed(t *testing.T) {
	c := newCluster(t)
	a, b := c.addAgent(), c.addAgent()
	c.setNames(Name{Host: local, Team: "ann", InUse: true})
	c.lead()
	c.localRoots()
	f := c.current.Load().fleet
	report := func(a *fakeAgent, process string, n uint64) {
		c.edit(func() {
			a.report.Process, a.report.Requests = process, map[string]sites.Requests{local: {200: n}, "x": {200: 1}}
		})
	}
	report(a, "first", 10)
	report(b, "first", 5)
	testenv.Until(t, "both proxies are counted", func() bool { return c.Requests(local)[200] == 15 })
	testenv.Until(t, "each proxy has its own count", func() bool {
		counts := c.RequestsByAgent(local)
		return counts[a.ID][200] == 10 && counts[b.ID][200] == 5
	})

	m := &member{}
	for _, r := range []ingress.Report{
		{Process: "p", Requests: map[string]sites.Requests{local: {404: 3}}},
		{}, // the agent has restarted, and not found its proxy yet
		{Process: "p", Requests: map[string]sites.Requests{local: {404: 4, -1: 1}}},
		{Process: "q", Requests: map[string]sites.Requests{local: {404: 7}}},
	} {
		f.take(m, &table{}, r, nil)
	}
	if got := c.Requests(local); !maps.Equal(got, sites.Requests{200: 15, 404: 11}) || c.Requests("x") != nil {
		t.Errorf("got %v, and %v for an unknown name", got, c.Requests("x"))
	}
	c.setNames(Name{Host: local, Team: "bob", InUse: true})
	testenv.Until(t, "the next team starts from zero", func() bool { return len(c.Requests(local)) == 0 })

	away := &member{Agent: Agent{Address: "away"}, serial: 1, report: ingress.Report{Requests: map[string]sites.Requests{local: {200: 1}}}}
	later := &fleet{table: &table{serial: 2}, members: map[string]*member{"away": away}}
	if got := later.requestsByAgent(local); len(got) > 0 {
		t.Errorf("a proxy with an earlier table shows the next team %v", got)
	}
}

func TestLocalRootVouchesOnlyForLocalNames(t *testing.T) {
	root := must(newLocalRoot(time.Now()))
	for host, want := range map[string]bool{"localhost": true, "a.b.localhost": true, "example.com": false, "notlocalhost": false} {
		block, _ := pem.Decode([]byte(must(issueLocal(time.Now(), root, host)).Chain))
		_, err := must(x509.ParseCertificate(block.Bytes)).Verify(x509.VerifyOptions{DNSName: host, Roots: poolOf(root.Chain)})
		if (err == nil) != want || core.IsLocal(host) != want {
			t.Errorf("%s: %v", host, err)
		}
	}
}

func TestUnsecuredCluster(t *testing.T) {
	c := newCluster(t)
	a, key := c.addAgent(), c.sealKey
	c.sealKey = nil
	c.setNames(Name{Host: local, Team: "ann", InUse: true}, Name{Host: shop, Team: "ann", InUse: true})
	c.lead()
	roots := c.localRoots()
	a.verified(local, roots)
	c.await(shop, sites.Failed, "unsecured")
	if err := c.Upload(t.Context(), "ann", shop, []byte("chain"), nil); !errors.Is(err, errs.Unsupported) {
		t.Errorf("an upload returns %v", err)
	}

	c.sealKey = key
	c.lead()
	if !c.localRoots().Equal(roots) || strings.Contains(c.stored(), "PRIVATE KEY") {
		t.Error("after the cluster was secured, its root has changed, or a key is readable")
	}
	c.await(shop, sites.Failed, "shop.example.com has no DNS record; the leading master can't log in at the ACME server")
}

// selfSigned returns a certificate for *.example.com and its key, in PEM.
func selfSigned(key crypto.Signer, edit func(*x509.Certificate)) (chain, keyPEM []byte) {
	c := &x509.Certificate{DNSNames: []string{"*.example.com"}, NotAfter: time.Now().Add(1000 * time.Hour)}
	c.Subject.CommonName = "Own\x1b[2J"
	edit(c)
	return []byte(encodeChain(must(x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)))), []byte(encodeKey(key))
}

func TestUpload(t *testing.T) {
	c := newCluster(t)
	a := c.addAgent()
	c.lead()
	c.localRoots()
	c.setNames(Name{Host: shop, Team: "ann", InUse: true})
	key, _ := newKey()
	chain, keyPEM := selfSigned(key, func(*x509.Certificate) {})
	refuses := func(want string, chain, keyPEM []byte) {
		t.Helper()
		if err := c.Upload(t.Context(), "ann", shop, chain, keyPEM); !errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	for want, edit := range map[string]func(*x509.Certificate){
		"not valid for":    func(c *x509.Certificate) { c.DNSNames = []string{"example.com"} },
		"has expired":      func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Minute) },
		"not valid before": func(c *x509.Certificate) { c.NotBefore = time.Now().Add(time.Hour) },
		"not meant for":    func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth} },
		"at most":          func(c *x509.Certificate) { c.Subject.CommonName = strings.Repeat("x", ingress.MaxChainBytes/2) },
	} {
		chain, keyPEM := selfSigned(key, edit)
		refuses(want, chain, keyPEM)
	}
	for _, key := range []crypto.Signer{must(ecdsa.GenerateKey(elliptic.P521(), rand.Reader)), must(rsa.GenerateKey(rand.Reader, 1024))} {
		chain, keyPEM := selfSigned(key, func(*x509.Certificate) {})
		refuses("the key must be", chain, keyPEM)
	}
	_, otherKey := newKey()
	refuses("does not match", chain, []byte(otherKey))
	refuses("the key must be", chain, pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: make([]byte, 5000)}))
	refuses("expecting a chain", []byte{}, keyPEM)
	if err := c.Upload(t.Context(), "eve", shop, chain, keyPEM); !errors.Is(err, errs.NotFound) {
		t.Errorf("another team's upload returns %v", err)
	}

	both := append(chain, keyPEM...)
	if err := c.Upload(t.Context(), "ann", shop, both, both); err != nil {
		t.Fatal(err)
	}
	c.lead()
	if d := c.await(shop, sites.Valid, ""); d.Source != sites.Uploaded || d.Issuer != "Own [2J" {
		t.Errorf("got %+v", d)
	}
	if site := a.verified(shop, poolOf(string(chain))); site.Chain != string(chain) {
		t.Errorf("the agent has the chain %s", site.Chain)
	}
	if err := c.Upload(t.Context(), "ann", shop, nil, nil); err != nil || c.Certificate(shop).Source != sites.ACME {
		t.Errorf("the removal returns %v, and leaves %+v", err, c.Certificate(shop))
	}

	impatient, cancel := context.WithCancel(t.Context())
	cancel()
	testenv.Until(t, "a loop of uploads is refused", func() bool {
		return errors.Is(c.Upload(impatient, "ann", shop, chain, keyPEM), errs.Exhausted)
	})
}

func TestCheck(t *testing.T) {
	c := newCluster(t)
	a := c.addAgent()
	a.table = ingress.Table{Thumbprint: "thumb", Sites: []ingress.Site{{Name: shop}}}
	c.serveHTTP("127.0.0.2", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "confidential") })
	c.serveHTTP("127.0.0.3", func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "/inside", http.StatusFound) })
	c.serveHTTP("127.0.0.5", func(http.ResponseWriter, *http.Request) { t.Error("the leader has called its own loopback") })
	denied := reach.Rules{List: []reach.Rule{{Target: must(reach.Parse("192.0.2.0/24")), Name: "rule 1"}}}
	s := New(c.cfg, Deps{Log: slog.New(slog.DiscardHandler), Reach: func(string) (reach.Rules, []netip.Prefix, error) {
		return denied, []netip.Prefix{netip.MustParsePrefix("10.64.0.0/10")}, nil
	}})
	s.httpPort = uint16(c.httpPort)
	leader := &term{Server: s, ctx: t.Context(), fleet: newFleet(s)}
	for i := range byte(4) {
		leader.fleet.members[fmt.Sprint(i)] = &member{Agent: Agent{IP: netip.AddrFrom4([4]byte{127, 0, 0, i + 1})}}
	}
	for records, want := range map[string]string{
		"127.0.0.1":                  "",
		"127.0.0.1 127.0.0.2":        "the A record of shop.example.com points to 127.0.0.2, which is another web server, not this cluster's proxy",
		"127.0.0.3":                  "127.0.0.3, which is another web server, not this cluster's proxy",
		"127.0.0.4":                  "127.0.0.4, which refuses connections on port 80",
		"127.0.0.1 fe80::1":          "the AAAA record of shop.example.com points to fe80::1, which is not a public address",
		"::ffff:127.0.0.5 127.0.0.6": "127.0.0.5, which is not a public address (2 of its 2 addresses fail)",
	} {
		s.lookup = func(context.Context, string) ([]string, error) { return strings.Fields(records), nil }
		if got := leader.check(&core.Job{Host: shop}, "thumb").Text; !strings.HasSuffix(got, want) || want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", records, got, want)
		}
	}
	for addr, want := range map[string]bool{"198.51.100.1": true, "169.254.169.254": false, "10.64.0.7": false, "192.0.2.1": false} {
		if leader.mayProbe("ann", netip.MustParseAddrPort(addr+":80")) != want {
			t.Errorf("may the leader probe %s? want %t", addr, want)
		}
	}
}
