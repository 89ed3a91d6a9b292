package httpapi

import (
	"net/http"
	"regexp"
	"time"

	"mezzo/access/guard"
	"mezzo/internal/httpserve"
	"mezzo/master/httpapi/overview"
)

// page serves the HTML overview of the cluster at GET /. Server.route sends only browsers here; other
// clients get a 404, as in Mesos.
func (h *endpoints) page(w http.ResponseWriter, r *http.Request) {
	s, err := h.reader.read(r.Context())
	if err != nil {
		fail(w, err)
		return
	}
	p := overview.New(s, time.Now())
	p.Cluster = h.cfg.Cluster
	p.Address = h.cfg.Advertised
	p.Warning = h.cfg.Warning
	p.Login = guard.Caller(r.Context()).Principal != "" // a trusted user of this machine has none
	p.Masters = h.masters()                             // only the leader serves this page
	if hostPort.MatchString(r.Host) {
		p.Address = r.Host // the address by which the browser reached this master
	}
	body, err := p.HTML()
	if err != nil {
		fail(w, err)
		return
	}
	w.Header().Set("Content-Security-Policy", overview.Policy)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Referrer-Policy", "no-referrer")
	w.Header().Set("Cache-Control", "no-store")
	httpserve.Respond(w, r, "text/html; charset=utf-8", body)
}

// hostPort matches Host headers of the form host:port. The page shows the address in example
// commands, so it must be a valid value for --master.
var hostPort = regexp.MustCompile(`^[A-Za-z0-9.\[\]:-]+:[0-9]+$`)
