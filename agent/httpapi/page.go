package httpapi

import (
	"cmp"
	"fmt"
	"html"
	"net"
	"net/http"
	"strconv"

	v1 "mezzo/api/mesos/v1"
)

// page answers a browser at the agent's address with a link to the master's page.
func (s *Server) page(w http.ResponseWriter, r *http.Request) error {
	snap, err := s.visible(r.Context()) // the agent's state, as far as the caller may see it
	if err != nil {
		return err
	}
	aboutMaster := "It is not connected to a master."
	if snap.Master != nil {
		aboutMaster = fmt.Sprintf(`For an overview of the cluster, see the master: <a href="http://%s/">%s</a>.`,
			html.EscapeString(addressOf(snap.Master)), html.EscapeString(snap.Master.GetHostname()))
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Content-Security-Policy", "default-src 'none'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	_, _ = fmt.Fprintf(w, "<!DOCTYPE html>\n<html lang=\"en\"><meta charset=\"utf-8\"><title>mezzo agent</title>\n"+
		"<p>This is the mezzo agent on %s. %s</p>\n"+
		"<p>For programs: <a href=\"/help\">the paths of the API</a>.</p>\n</html>\n",
		html.EscapeString(snap.Agent.GetHostname()), aboutMaster) // an error only means that the browser is gone
	return nil
}

// addressOf returns the "host:port" at which browsers reach a master.
func addressOf(m *v1.MasterInfo) string {
	port := m.GetAddress().GetPort()
	if port == 0 { // fall back to the older, top-level field
		port = int32(m.GetPort())
	}
	// Use its IP address: the host name may resolve to another address, on which the master does not listen.
	return net.JoinHostPort(cmp.Or(m.GetAddress().GetIp(), m.GetHostname()), strconv.Itoa(int(port)))
}
