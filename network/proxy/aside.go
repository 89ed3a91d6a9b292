package proxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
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

// staleParameter in the query of healthPath makes a request a question of a peer. Each value is a result of site.fingerprint.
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
// connections, and either no other site has one, or a peer has newer backends for the site. Otherwise the site's own service is
// broken, which must not cost the other sites a machine.
func (s *server) leadsNowhere() bool {
	var mu sync.Mutex
	var dead []string // fingerprints
	var dials sync.WaitGroup
	slots, total := make(chan struct{}, maxDials), 0
	for _, each := range s.table.Load().sites { // in a random order, so that each dead site gets its turn in a question
		if each.options.Load().RedirectTo != "" {
			continue
		}
		total++
		slots <- struct{}{}
		dials.Go(func() {
			defer func() { <-slots }()
			if !slices.ContainsFunc(each.allBackends(), accepts) {
				mu.Lock()
				defer mu.Unlock()
				dead = append(dead, each.fingerprint())
			}
		})
	}
	dials.Wait()
	return len(dead) > 0 && (len(dead) == total || s.peerKnowsBetter(dead[:min(len(dead), maxStale)]))
}

func accepts(b *backend) bool {
	ctx, cancel := context.WithTimeout(context.Background(), judgeTimeout)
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

// fingerprint identifies the site and its backends, as "NAME HASH".
func (s *site) fingerprint() string {
	var sum uint64
	for _, b := range s.allBackends() {
		sum += b.id
	}
	return fmt.Sprintf("%s %x", s.name, sum)
}

// peerKnowsBetter asks the peers whether they have other backends for one of some sites.
func (s *server) peerKnowsBetter(fingerprints []string) bool {
	peers := s.peers.Load()
	if peers == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), judgeTimeout)
	defer cancel()
	transport := liveness.Transport(nil)
	transport.DisableKeepAlives, transport.MaxResponseHeaderBytes = true, maxHeaderBytes
	var knows atomic.Bool
	var questions sync.WaitGroup
	for _, peer := range *peers {
		questions.Go(func() {
			target := "http://" + peer.String() + healthPath + "?" + url.Values{staleParameter: fingerprints}.Encode()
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
func (s *server) knowsBetter(fingerprints []string) bool {
	current := s.table.Load()
	return !s.agentIsDown() && slices.ContainsFunc(fingerprints[:min(len(fingerprints), maxStale)], func(theirs string) bool {
		name, _, _ := strings.Cut(theirs, " ")
		own := current.sites[name]
		return own != nil && len(own.allBackends()) > 0 && own.fingerprint() != theirs
	})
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
