package certificates

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"mezzo/access/authority"
	"mezzo/api/mezzo/sites"
	"mezzo/api/wire/ingress"
	"mezzo/api/wire/reach"
	"mezzo/internal/agentcall"
	"mezzo/internal/liveness"
	"mezzo/internal/testenv"
	"mezzo/replog"
	"mezzo/replog/state"
	"mezzo/test/harness/pebble"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// cluster is a real replicated log with one master, and fake agents.
type cluster struct {
	t        *testing.T
	cfg      Config
	sealKey  *authority.SealKey
	httpPort int            // stands for port 80
	pebble   *pebble.Server // nil unless the test needs it
	state    *state.State
	term     *state.Term
	log      testenv.Output

	*Server        // the current leader
	stop    func() // ends it

	isBlind  atomic.Bool  // the leader's resolver knows no name
	listings atomic.Int32 // counts the calls of Deps.Agents

	mu      sync.Mutex
	names   []Name
	unknown bool
	agents  []*fakeAgent
}

func (c *cluster) State() *state.State { return c.state }
func (c *cluster) Term() *state.Term   { return c.term }

func newCluster(t *testing.T) *cluster {
	t.Parallel()
	log := must(replog.Open(replog.Config{Dir: t.TempDir(), Addr: "127.0.0.1:5050", Bootstrap: true},
		replog.Deps{Log: slog.New(slog.DiscardHandler), Fatal: func(err error) { t.Error(err) }}))
	c := &cluster{t: t, cfg: Default(), sealKey: new(must(authority.NewSealKey())), state: state.Open(log, state.Config{}), stop: func() {}}
	c.cfg.Server = "https://127.0.0.1:1/"
	c.httpPort = must(strconv.Atoi(testenv.FreePort()))
	c.term = must(c.state.Lead(t.Context(), must(log.Elect(t.Context()))))
	t.Cleanup(func() {
		c.stop()
		c.state.Close()
		log.Close()
		if t.Failed() {
			t.Logf("the leader's log:\n%s", &c.log)
		}
	})
	return c
}

func (c *cluster) usePebble(o pebble.Options) *pebble.Server {
	o.HTTPPort = c.httpPort
	c.pebble = pebble.Start(c.t, o)
	c.cfg.Server, c.cfg.CAFile, c.cfg.Binding = c.pebble.URL, c.pebble.CAFile, o.Binding
	return c.pebble
}

// lead replaces the leader with one that knows only the log.
func (c *cluster) lead() {
	c.stop()
	s, p := New(c.cfg, Deps{
		Log: slog.New(slog.NewTextHandler(&c.log, nil)), Ensemble: c, Prefix: "certificates/", SealKey: c.sealKey,
		Client:   agentcall.New(liveness.Transport(nil)),
		Restored: func() bool { return false },
		Reach:    func(string) (reach.Rules, []netip.Prefix, error) { return reach.Rules{}, nil, nil },
		Names: func() ([]Name, bool) {
			c.mu.Lock()
			defer c.mu.Unlock()
			return c.names, !c.unknown
		},
		Agents: func() (all []Agent, _ error) {
			c.listings.Add(1)
			c.mu.Lock()
			defer c.mu.Unlock()
			for _, a := range c.agents {
				all = append(all, a.Agent)
			}
			return all, nil
		},
	}), c.pebble
	s.httpPort = uint16(c.httpPort)
	s.lookup = func(_ context.Context, host string) ([]string, error) {
		if p == nil || c.isBlind.Load() || len(p.Records(host)) == 0 {
			return nil, &net.DNSError{IsNotFound: true}
		}
		return p.Records(host), nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := s.Run(ctx, nil); ctx.Err() == nil {
			c.t.Errorf("the leader has ended: %v", err)
		}
	}()
	c.Server, c.stop = s, func() { cancel(); <-done }
}

// edit changes what the leader learns from its Deps, or the state of agents.
func (c *cluster) edit(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
	if c.Server != nil {
		c.Wake()
	}
}

func (c *cluster) setNames(names ...Name) { c.edit(func() { c.names = names }) }

func (c *cluster) until(what string, ok func() bool) {
	c.t.Helper()
	testenv.Until(c.t, what, func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return ok()
	})
}

// await waits until a name's certificate is in a state, with a problem that contains a text.
func (c *cluster) await(host string, state sites.CertificateState, problem string) (d sites.Certificate) {
	c.t.Helper()
	testenv.Until(c.t, fmt.Sprintf("%s is %s with %q", host, state, problem), func() bool {
		previous := d
		if d = c.Certificate(host); d != previous {
			fmt.Fprintf(&c.log, "%s: %+v\n", host, d)
		}
		return d.State == state && strings.Contains(d.Problem, problem) && (problem != "" || d.Problem == "")
	})
	return d
}

// stored returns the values of all variables.
func (c *cluster) stored() (text string) {
	for _, v := range c.state.All("") {
		text += string(v.Value())
	}
	return text
}

// fakeAgent answers the leader and challenges as package ingress describes. cluster.mu protects its fields.
type fakeAgent struct {
	Agent
	c         *cluster
	table     ingress.Table
	report    ingress.Report // Version and Serving are ignored
	isBlocked bool           // its proxy does not serve
	handler   http.Handler   // replaces its API
}

// addAgent adds an agent with the address 127.0.0.N, where N counts from 1.
func (c *cluster) addAgent() *fakeAgent {
	n := len(c.agents) + 1
	a := &fakeAgent{c: c, Agent: Agent{ID: fmt.Sprint("id", n), Host: fmt.Sprint("a", n), IP: netip.AddrFrom4([4]byte{127, 0, 0, byte(n)})}}
	api := httptest.NewServer(a)
	c.t.Cleanup(func() { c.stop(); api.Close() })
	a.Address = api.Listener.Addr().String()
	c.serveHTTP(a.IP.String(), func(w http.ResponseWriter, r *http.Request) {
		c.mu.Lock()
		defer c.mu.Unlock()
		host, _, _ := strings.Cut(r.Host, ":")
		if token, ok := strings.CutPrefix(r.URL.Path, "/.well-known/acme-challenge/"); ok && a.site(host).Name != "" {
			fmt.Fprint(w, token, ".", a.table.Thumbprint)
		}
	})
	c.edit(func() { c.agents = append(c.agents, a) })
	return a
}

// serveHTTP serves "port 80" of an address until the test ends.
func (c *cluster) serveHTTP(ip string, handler http.HandlerFunc) {
	server, l := &http.Server{Handler: handler}, must(net.Listen("tcp", net.JoinHostPort(ip, strconv.Itoa(c.httpPort))))
	go func() { _ = server.Serve(l) }()
	c.t.Cleanup(func() { server.Close() })
}

func (a *fakeAgent) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	a.c.mu.Lock()
	if h := a.handler; h != nil {
		a.c.mu.Unlock()
		h.ServeHTTP(w, r)
		return
	}
	defer a.c.mu.Unlock()
	var call ingress.Sync
	if json.Unmarshal(body, &call) == nil && call.Table != nil {
		a.table = *call.Table
	}
	report := a.report
	report.Version, report.Serving = a.table.Version, len(a.table.Sites) > 0 && !report.Off && !a.isBlocked
	_ = json.NewEncoder(w).Encode(report)
}

func (a *fakeAgent) site(host string) ingress.Site {
	if i := slices.IndexFunc(a.table.Sites, func(s ingress.Site) bool { return s.Name == host }); i >= 0 {
		return a.table.Sites[i]
	}
	return ingress.Site{}
}

// verified waits until the agent has a certificate for a name, with its key, that a visitor with these roots accepts.
func (a *fakeAgent) verified(host string, roots *x509.CertPool) (site ingress.Site) {
	a.c.t.Helper()
	a.c.until(a.Host+" has a good certificate for "+host, func() bool {
		site = a.site(host)
		pair, err := tls.X509KeyPair([]byte(site.Chain), []byte(site.Key))
		if err == nil {
			_, err = pair.Leaf.Verify(x509.VerifyOptions{DNSName: host, Roots: roots, Intermediates: poolOf(site.Chain)})
		}
		return err == nil
	})
	return site
}

func poolOf(text string) *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM([]byte(text))
	return pool
}
