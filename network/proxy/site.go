package proxy

import (
	"crypto/tls"
	"maps"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"mezzo/api/mezzo/sites"
	"mezzo/api/wire/ingress"
	"mezzo/network/proxy/sitelog"
)

// avoidFor is how long a backend comes last after it has failed to respond. While the agent is down, nothing else removes it.
const avoidFor = 5 * time.Second

// site is a host name of one owner. A name that changes its owner becomes another site.
type site struct {
	name, principal string                          // as in ingress.Site; they never change
	source          ingress.Site                    // what certificate was parsed from; only server.apply uses it
	certificate     atomic.Pointer[tls.Certificate] // nil until the site has one
	options         atomic.Pointer[sites.Options]   // never nil
	log             sitelog.Log

	mu       sync.Mutex     // guards the rest
	backends []*backend     // replaced, never changed
	turn     int            // the position of the last backend that was picked
	requests sites.Requests // never nil
	service  string         // as in ingress.Site
	traffic  traffic        // since the site has led to service
	trial    trial          // the latest; see try
}

type backend struct {
	vigil
	id         uint64                 // a hash of address
	address    string                 // "ip:port"
	task       atomic.Pointer[string] // the ID, for the log; never nil
	avoidUntil atomic.Int64           // in nanoseconds since processStart
}

var processStart = time.Now()

func (b *backend) avoid()          { b.avoidUntil.Store(int64(time.Since(processStart) + avoidFor)) }
func (b *backend) isAvoided() bool { return b.avoidUntil.Load() > int64(time.Since(processStart)) }

// setCertificate replaces the certificate. If the new one is damaged, the site keeps its old one, and other sites are not affected.
func (s *site) setCertificate(from ingress.Site) {
	if from == s.source {
		return
	}
	s.source = from
	if parsed, err := tls.X509KeyPair([]byte(from.Chain), []byte(from.Key)); err == nil {
		s.certificate.Store(&parsed)
	} else if from.Chain == "" {
		s.certificate.Store(nil)
	}
}

// setRoute replaces the backends. It ignores those of another principal, because the table and the routes arrive separately.
func (s *site) setRoute(r Route) {
	s.mu.Lock()
	defer s.mu.Unlock()
	known := map[string]*backend{}
	for _, b := range s.backends {
		known[b.address] = b
	}
	s.backends = nil
	if r.Principal != s.principal {
		return
	}
	for _, a := range r.Backends {
		b := known[a.String()]
		if b == nil {
			b = &backend{address: a.String(), id: hashOf([]byte(a.String()))}
			b.timer = time.AfterFunc(time.Hour, func() { s.examine(b) })
			b.timer.Stop()
		}
		b.task.Store(new(r.Tasks[a]))
		s.backends = append(s.backends, b)
	}
}

// pick returns a backend that a request has not tried yet, or nil. isLast is true if there is no other. Among the backends of the
// best rank, it takes the next in turn, or the one that a visitor's affinity prefers. a may be nil.
func (s *site) pick(tried []*backend, a *affinity) (picked *backend, isLast bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	first, best := s.turn+1, 0
	for i := range s.backends {
		at := (first + i) % len(s.backends)
		b := s.backends[at]
		if slices.Contains(tried, b) {
			continue
		}
		rank := b.rank()
		if picked == nil || rank < best || rank == best && a.prefers(b, picked) {
			picked, best, s.turn = b, rank, at
		}
		if a == nil && best == 0 {
			break
		}
	}
	return picked, !slices.ContainsFunc(s.backends, func(other *backend) bool { return other != picked && !slices.Contains(tried, other) })
}

// redirectTarget returns the name to which the site redirects now, or "". The options arrive when an update begins, and that update
// may fail. So the site keeps serving its visitors while the target lacks the certificate or the backends that the site has.
func (t *table) redirectTarget(from *site) string {
	to := t.sites[from.options.Load().RedirectTo]
	switch {
	case to == nil || to.principal != from.principal:
		return ""
	case len(from.allBackends()) == 0:
		return to.name
	case len(to.allBackends()) == 0, to.certificate.Load() == nil && from.certificate.Load() != nil:
		return ""
	}
	return to.name
}

// rank is 0 for a backend that works. One that hangs comes last, because a request that it gets can't go to another.
func (b *backend) rank() int {
	switch {
	case b.hangs.Load():
		return 2
	case b.isAvoided():
		return 1
	}
	return 0
}

// count counts a response. An unknown status counts as the first of its class, so that a backend can't invent hundreds of metrics.
func (s *site) count(status int, latency time.Duration) {
	if http.StatusText(status) == "" && status != statusVisitorGone {
		status -= status % 100
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests[status]++
	s.traffic.add(status, latency)
}

func (s *site) counts() sites.Requests {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.requests)
}
