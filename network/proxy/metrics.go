package proxy

import (
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"mezzo/api/mezzo/sites"
	"mezzo/api/mezzo/teams"
	"mezzo/api/wire/ingress"
	"mezzo/internal/prom"
)

// Only the proxy's process counts, and its agent exports the counts unchanged. So a counter rises, or starts again at zero with a new
// process, and no restart of an agent or a master changes it.

// latencyBounds are the upper bounds of the histogram's buckets, in seconds. MezzoSiteSlow is exact because its limit is one of them.
var latencyBounds = [...]float64{0.005, 0.025, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30}

// traffic counts the requests of one site for its metrics.
type traffic struct {
	Requests sites.Requests `json:"requests"` // nil until the first one
	Seconds  float64        `json:"seconds"`  // the sum of their latencies
	// Buckets counts each request at the first of latencyBounds that its latency does not exceed. Slower ones are only in Requests.
	Buckets [len(latencyBounds)]uint64 `json:"buckets"`
}

func (t *traffic) add(status int, latency time.Duration) {
	if t.Requests == nil {
		// Prometheus's rate() misses the requests with which a series begins, so the usual errors start at zero.
		t.Requests = sites.Requests{http.StatusInternalServerError: 0, http.StatusBadGateway: 0, http.StatusServiceUnavailable: 0}
	}
	t.Requests[status]++
	t.Seconds += latency.Seconds()
	if i, _ := slices.BinarySearch(latencyBounds[:], latency.Seconds()); i < len(t.Buckets) {
		t.Buckets[i]++
	}
}

// latency returns how long the visitor has waited since its request arrived. It leaves out the upload, and is taken before the
// download, so that neither a slow visitor nor a WebSocket makes a site look slow.
func (x *exchange) latency() time.Duration {
	waited := time.Since(x.cost.began)
	if x.upload == nil {
		return waited
	}
	return min(waited, time.Since(processStart)-time.Duration(x.upload.arrived.Load()))
}

// setService starts the site's metrics again if it leads to another service, because they then have other labels.
func (s *site) setService(service string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if service != s.service {
		s.service, s.traffic = service, traffic{}
	}
}

// measure returns a copy of the site's traffic, or nil if it has had none. Most sites get visitors on only a few agents.
func (s *site) measure() *traffic {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.traffic.Requests == nil {
		return nil
	}
	t := s.traffic
	t.Requests = maps.Clone(t.Requests)
	return &t
}

// measured has the counts of one status, with the sites that the process served then. It never changes.
type measured struct {
	sites     []ingress.Site
	traffic   map[string]*traffic // by host name
	evictions uint64
}

// Metrics returns the proxy's counters as of the latest round. The Owner of a site's series is its principal.
func (k *Keeper) Metrics() []prom.Series {
	m := k.metrics.Load()
	if m == nil {
		return nil
	}
	series := []prom.Series{{
		Name: "mezzo_site_proxy_evictions_total", Kind: prom.Counter, Value: float64(m.evictions),
		Help: "connections that the agent's proxy has closed for lack of memory or file descriptors",
	}}
	for _, s := range m.sites {
		if t := m.traffic[s.Name]; t != nil {
			series = append(series, t.series(s)...)
		}
	}
	return series
}

func (t *traffic) series(s ingress.Site) (series []prom.Series) {
	project, service, _ := strings.Cut(s.Service, "/")
	labels := prom.Labels{"team": teams.Of(s.Principal), "project": project, "service": service, "host": s.Name}
	latency := prom.Series{
		Name: "mezzo_site_request_duration_seconds", Kind: prom.Histogram, Labels: labels, Owner: s.Principal,
		Help:  "time from the end of a request to the start of its response",
		Value: t.Seconds, Buckets: map[float64]uint64{},
	}
	var within uint64
	for i, bound := range latencyBounds {
		within += t.Buckets[i]
		latency.Buckets[bound] = within
	}
	for code, n := range t.Requests {
		latency.Count += n
		withCode := maps.Clone(labels)
		withCode["code"] = strconv.Itoa(code)
		// The sites and the codes are limited. If some series were omitted, the share of errors would be wrong.
		series = append(series, prom.Series{
			Name: "mezzo_site_requests_total", Kind: prom.Counter, Help: "HTTPS requests, by the status of their response",
			Labels: withCode, Value: float64(n), Owner: s.Principal, Bounded: true,
		})
	}
	return append(series, latency)
}
