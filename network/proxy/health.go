package proxy

import "net/http"

// healthPath is where a load balancer checks a machine. The proxy answers it on both ports, with any host name or none.
const healthPath = "/.well-known/mezzo/health"

// isHealthy reports whether a load balancer should send visitors to this machine.
func (s *server) isHealthy() bool { return true }

func (x *exchange) answerHealth() {
	x.site = nil // a check is no request to a site
	x.w.Header().Set("Cache-Control", "no-store")
	if x.server.isHealthy() {
		x.answer(http.StatusOK)
	} else {
		x.answer(http.StatusServiceUnavailable)
	}
}
