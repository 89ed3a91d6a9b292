// Package proxy is the reverse proxy that serves public sites on ports 443 and 80 of an agent. It runs as a sidecar, an unprivileged
// process that outlives the agent. docs/design/https.md#the-proxy gives the reasons.
//
//	the agent                                    the proxy's process
//	Keeper ── listening sockets, at the start ─▶ server ─▶ exchange ─▶ backends
//	       ── an order: table and routes ──────▶    │
//	       ◀─ a status: request counts ─────────  budget
//
// The Keeper stores the table of sites, opens the ports, and starts, adopts and replaces the process. In the process, the server
// ends TLS and finds the site, an exchange forwards one request, and the budget shares the memory among all connections.
// balancer.go finds the visitor behind a trusted proxy, and log.go records what each site's visitors get.
// metrics.go counts the requests for Prometheus.
package proxy

import (
	"net/netip"
	"time"

	"mezzo/api/mezzo/sites"
	"mezzo/api/wire/ingress"
	"mezzo/network/proxy/trust"
)

// Route lists the backends of one host name.
type Route struct {
	Principal string                    `json:"principal"` // of the backends' tasks
	Backends  []netip.AddrPort          `json:"backends"`
	Tasks     map[netip.AddrPort]string `json:"tasks,omitempty"` // the task ID of each backend
}

// order is the agent's message to a process, as one line of JSON. After an upgrade, the previous release's process gets orders too.
type order struct {
	Table   *ingress.Table    `json:"table,omitempty"`   // nil leaves the table unchanged
	Routes  map[string]Route  `json:"routes"`            // by host name; nil leaves the routes unchanged
	Trusted *trust.List       `json:"trusted,omitempty"` // nil leaves the trusted proxies unchanged
	Log     *ingress.LogQuery `json:"log,omitempty"`     // asks for status.Log instead of the counts
	Peers   []netip.AddrPort  `json:"peers,omitempty"`   // as in Network; nil leaves them unchanged
	// Period is the longest pause between two rounds of the agent.
	Period time.Duration `json:"period,omitempty"`
	// Drain makes the process close its listening sockets, and exit after its last connection.
	Drain bool `json:"drain,omitempty"`
}

// status is the answer to an order that the process has applied.
type status struct {
	Process   string                    `json:"process"` // as in ingress.Report
	Requests  map[string]sites.Requests `json:"requests,omitempty"`
	Traffic   map[string]*traffic       `json:"traffic,omitempty"`   // by host name, for the sites that have had a request
	Evictions uint64                    `json:"evictions,omitempty"` // since the process began
	Notices   []notice                  `json:"notices,omitempty"`   // since the last status
	Log       *sites.Log                `json:"log,omitempty"`
}
