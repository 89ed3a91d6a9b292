package proxy

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/internal/liveness"
)

// This file lets a proxy step aside: it stops listening while its agent is down and its old routes lead nowhere, so that load
// balancers and browsers choose another machine. See docs/design/https.md#a-machine-that-cant-serve.

const (
	// An agent counts as down once its connection has ended, or after periodsAway periods without an order.
	periodsAway = 3
	// judgeInterval is the pause between two judgements while the agent is down.
	judgeInterval = time.Second
	// judgeTimeout bounds each attempt to connect to a backend, and each question to a peer.
	judgeTimeout = 2 * time.Second
	maxDials     = 32 // the sites whose backends are tried at the same time
	maxStale     = 64 // the sites that one question names
	// MaxPeers limits Network.Peers.
	MaxPeers = 16
)

// staleParameter in the query of healthPath makes a request a question of a peer. Each value is a host name.
const staleParameter = "stale"

// presence is what a proxy knows about its agent, and about the other machines. It is safe for concurrent use.
type presence struct {
	awayFrom atomic.Int64                     // when the agent counts as down, in nanoseconds since processStart
	peers    atomic.Pointer[[]netip.AddrPort] // port 80 of some other agents; nil until an order has them
	isAside  atomic.Bool                      // the proxy does not listen
}

// expectOrder notes that the agent is down unless it sends an order within d.
func (p *presence) expectOrder(d time.Duration) {
	p.awayFrom.Store(int64(time.Since(processStart) + d))
}

func (p *presence) agentIsDown() bool { return int64(time.Since(processStart)) >= p.awayFrom.Load() }

// leadsNowhere reports whether visitors are better off at another machine. That is so if a site has no backend that accepts
// connections, and either no other site has one, or a peer has one for that site. Otherwise the site's own service is
// broken, which must not cost the other sites a machine.
func (s *server) leadsNowhere() bool {
	var all []*site
	for _, each := range s.table.Load().sites { // in a random order, so that each dead site gets its turn in a question
		if each.options.Load().RedirectTo == "" {
			all = append(all, each)
		}
	}
	dead := deadSites(all)
	if len(dead) == 0 || len(dead) == len(all) {
		return len(dead) > 0
	}
	dead = dead[:min(len(dead), maxStale)]
	// The peer may have reached one of this proxy's own backends, which has just begun to listen again.
	return s.peerKnowsBetter(dead) && len(deadSites(dead)) == len(dead)
}

// deadSites returns the sites that have no backend that accepts connections.
func deadSites(all []*site) (dead []*site) {
	var mu sync.Mutex
	var dials sync.WaitGroup
	slots := make(chan struct{}, maxDials)
	for _, each := range all {
		slots <- struct{}{}
		dials.Go(func() {
			defer func() { <-slots }()
			if !slices.ContainsFunc(each.allBackends(), func(b *backend) bool { return b.accepts(judgeTimeout) }) {
				mu.Lock()
				defer mu.Unlock()
				dead = append(dead, each)
			}
		})
	}
	dials.Wait()
	return dead
}

func (b *backend) accepts(timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	c, err := liveness.Dial(ctx, "tcp", b.address)
	if err == nil {
		_ = c.Close()
	}
	return err == nil
}

func (s *site) allBackends() []*backend {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.backends
}

// trial is an attempt to connect to some backends of a site, for the questions of peers.
type trial struct {
	began time.Time
	works func() bool // waits for the result
}

// try returns the site's latest trial, or begins one. Anybody can ask a question, so a site gets at most one in each judgeInterval.
func (s *site) try() trial {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.trial.began) < judgeInterval {
		return s.trial
	}
	backends := slices.Clone(s.backends)
	slices.SortStableFunc(backends, func(a, b *backend) int { return a.rank() - b.rank() })
	backends = backends[:min(len(backends), maxAttempts)]
	s.trial = trial{began: time.Now(), works: sync.OnceValue(func() bool {
		return slices.ContainsFunc(backends, func(b *backend) bool { return b.accepts(shortDial) })
	})}
	go s.trial.works()
	return s.trial
}

// peerKnowsBetter asks the peers whether they can serve one of some sites.
func (s *server) peerKnowsBetter(dead []*site) bool {
	peers := s.peers.Load()
	if peers == nil {
		return false
	}
	var names []string
	for _, each := range dead {
		names = append(names, each.name)
	}
	ctx, cancel := context.WithTimeout(context.Background(), maxAttempts*shortDial+judgeTimeout) // the first part is for a trial
	defer cancel()
	transport := liveness.Transport(nil)
	transport.DisableKeepAlives, transport.MaxResponseHeaderBytes = true, maxHeaderBytes
	var knows atomic.Bool
	var questions sync.WaitGroup
	for _, peer := range *peers {
		questions.Go(func() {
			target := "http://" + peer.String() + healthPath + "?" + url.Values{staleParameter: names}.Encode()
			request, _ := http.NewRequestWithContext(ctx, http.MethodGet, target, nil) // the URL is valid
			if response, err := transport.RoundTrip(request); err == nil {
				_ = response.Body.Close()
				if response.StatusCode == statusKnowsBetter {
					knows.Store(true)
				}
			}
		})
	}
	questions.Wait()
	return knows.Load()
}

// statusKnowsBetter answers a peer's question with yes. It is not 200, which another web server on an agent may give for any path.
const statusKnowsBetter = http.StatusAlreadyReported

// knowsBetter answers the question of a peer. A proxy whose own agent is down says no, so two machines never step aside for each other.
func (s *server) knowsBetter(names []string) bool {
	if s.agentIsDown() {
		return false
	}
	var trials []trial
	for _, name := range names[:min(len(names), maxStale)] {
		if own := s.table.Load().sites[name]; own != nil {
			trials = append(trials, own.try())
		}
	}
	return slices.ContainsFunc(trials, func(t trial) bool { return t.works() })
}

// watchAgent makes the process step aside when that is due, and return when it no longer is.
func (p *process) watchAgent() {
	for {
		time.Sleep(judgeInterval)
		if p.agentIsDown() && !p.draining.Load() {
			aside := p.leadsNowhere()
			p.ports.Lock()
			if p.agentIsDown() { // otherwise an order has arrived meanwhile
				p.setAside(aside)
			}
			p.ports.Unlock()
		}
	}
}

// setAside stops listening on both ports, or begins again. The sockets stay bound, because the process lacks the privilege to bind
// them again. The caller holds p.ports.
func (p *process) setAside(aside bool) {
	if p.draining.Load() { // the sockets belong to its successor
		return
	}
	p.isAside.Store(aside)
	if aside {
		p.sockets.suspend()
	} else if err := p.sockets.listen(); err != nil {
		panic(err) // the agent opens the ports for the next process, or reports why it can't
	}
}

// suspend makes the sockets refuse connections until listen.
func (l *listeners) suspend() {
	for _, fd := range l {
		// A second shutdown would outlast listen, and all later connections would inherit it.
		if listens, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_ACCEPTCONN); listens != 1 {
			continue
		}
		// Without SO_REUSEADDR, no other program can take the port meanwhile. Neither call fails for a socket that listens.
		_, _ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 0), unix.Shutdown(fd, unix.SHUT_RD)
	}
}

// patientListener waits while its socket is suspended.
type patientListener struct{ net.Listener }

// Accept implements net.Listener.
func (l patientListener) Accept() (net.Conn, error) {
	for {
		if c, err := l.Listener.Accept(); !errors.Is(err, unix.EINVAL) {
			return c, err
		}
		time.Sleep(50 * time.Millisecond)
	}
}
