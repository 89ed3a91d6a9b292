package proxy

import "net/http"

// healthPath is where a load balancer checks a machine. The proxy answers it on both ports, with any host name or none.
const healthPath = "/.well-known/mezzo/health"

// isHealthy reports whether a load balancer should send visitors to this machine.
func (s *server) isHealthy() bool { return !s.isAside.Load() }

func (x *exchange) answerHealth() {
	x.site = nil // a check is no request to a site
	x.w.Header().Set("Cache-Control", "no-store")
	switch {
	case x.server.knowsBetter(x.in.URL.Query()[staleParameter]):
		x.answer(statusKnowsBetter)
	case x.server.isHealthy():
		x.answer(http.StatusOK)
	default:
		x.answer(http.StatusServiceUnavailable)
	}
}
