// Package ingress defines the exchange between the leader and the reverse proxy of an agent. The leader sends the certificates of
// all sites, and the agent answers with the proxy's state. The backends of a site travel separately, as routes of published ports.
//
// While any site exists, the leader repeats the call every few seconds for each agent. It sends the Table only if the agent's
// last Report had another version. See docs/design/https.md#certificates.
//
//mezzo:pure package
package ingress

import (
	"time"

	"mezzo/api/mezzo/sites"
)

// Path is the path of the call in an agent's HTTP API. A POST takes a Sync in JSON, and returns a Report. Only masters may call it:
// an agent with a certificate requires a master's, and any other agent requires an admin. An agent refuses a Table with keys unless
// the connection uses TLS or stays on its machine. It answers once the proxy uses the Table, or after three seconds.
const Path = "/ingress"

// VisitPath is the path at which a master has an agent request "/" from a site's replica. A POST takes a Visit, and returns an Answer.
const VisitPath = Path + "/visit"

// VisitTimeout is how long the agent waits for the replica.
const VisitTimeout = 5 * time.Second

// Visit names a replica, and the host name to ask it for.
type Visit struct {
	Address string      `json:"address"` // the replica's IP address in the cluster network
	Route   sites.Route `json:"route"`
}

// Answer is the result of a Visit.
type Answer struct {
	Status int `json:"status,omitempty"` // the HTTP status; 0 if the replica has not answered
}

// MaxChainBytes limits Site.Chain and Site.Key together.
const MaxChainBytes = 16 << 10

// MaxReportBytes limits a Report in JSON. It allows for all statuses of all sites, or for a whole log.
const MaxReportBytes = 12 << 20

// Sync asks an agent for its Report, and may first replace its Table.
type Sync struct {
	Table *Table    `json:"table,omitempty"` // nil leaves the agent's table as it is
	Log   *LogQuery `json:"log,omitempty"`   // asks for a Report that has only Log; the agent then ignores Table
}

// LogQuery asks for a site's log. The log is empty unless the proxy serves the name for Principal.
type LogQuery struct {
	sites.LogQuery
	Principal string `json:"principal"`
}

// Table lists all sites that agents serve. An agent stores it before it answers. A Table without sites ends the proxy.
type Table struct {
	// Version is a hash of the other fields, so all leaders compute the same. It is empty for a Table without sites.
	Version string `json:"version"`
	// Thumbprint identifies the ACME account (RFC 7638). For each name in Sites, the proxy answers
	// GET /.well-known/acme-challenge/TOKEN on port 80 with "TOKEN.Thumbprint".
	Thumbprint string `json:"thumbprint,omitempty"`
	Sites      []Site `json:"sites,omitempty"` // sorted by name; at most sites.MaxPerCluster
}

// Site is one host name.
type Site struct {
	Name string `json:"name"` // in lower case, without a final dot
	// Principal is that of the team that owns the name. The proxy sends requests only to this principal's tasks.
	Principal string `json:"principal"`
	// Service is the service that gets the requests, as "PROJECT/SERVICE". It only labels the site's metrics.
	Service string `json:"service,omitempty"`
	// Chain has the certificates in PEM, the site's own first, and Key its private key in PEM. Both are empty until the site has one.
	Chain string `json:"chain,omitempty"`
	Key   string `json:"key,omitempty"`

	Options sites.Options `json:"options,omitzero"`
}

// Report is the state of an agent's proxy.
type Report struct {
	// Version is that of the agent's Table. If Serving is true, the proxy already uses that Table.
	Version string `json:"version"`
	// Off is true if the operator has turned the proxy off on this agent. The leader then sends it no Table, and so no keys.
	Off     bool `json:"off,omitempty"`
	Serving bool `json:"serving,omitempty"` // the proxy listens on both ports
	// Problem says why the proxy does not serve although the Table has sites, and names the fix. If Serving is true, it warns that the
	// machine's firewall closes a port, which may still be open to a load balancer.
	Problem string `json:"problem,omitempty"`
	// Process identifies the proxy's process. The counts in Requests start at 0 in each process, and when a name gets a new owner.
	Process   string                    `json:"process,omitempty"`
	Requests  map[string]sites.Requests `json:"requests,omitempty"`  // by the site's name
	Evictions uint64                    `json:"evictions,omitempty"` // as in sites.Proxy
	Log       *sites.Log                `json:"log,omitempty"`       // the answer to Sync.Log
}
