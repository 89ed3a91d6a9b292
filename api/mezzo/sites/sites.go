// Package sites has the API for public sites: host names that every agent serves over HTTPS. docs/design/https.md gives the reasons.
//
//mezzo:pure package
package sites

import "time"

// The ports on which agents serve all sites.
const (
	HTTPPort  = 80 // answers ACME challenges, and redirects everything else to HTTPS
	HTTPSPort = 443
)

// The limits on the number of host names, including reserved ones. Each agent stores the certificates of all of them.
const (
	MaxPerTeam    = 100
	MaxPerCluster = 1000
)

// CertificateState tells whether visitors get a valid certificate for a site.
type CertificateState string

// The states of a certificate.
const (
	Pending CertificateState = "pending" // the site has no certificate yet, and no attempt to get one has failed
	Failed  CertificateState = "failed"  // the site has no certificate, and Problem says why
	Valid   CertificateState = "valid"   // Problem is set if the renewal fails
	Expired CertificateState = "expired"
	Unknown CertificateState = "unknown" // the leader has not loaded the certificates yet
)

// Source tells where a certificate comes from.
type Source string

// The sources of certificates.
const (
	ACME     Source = "acme"     // the cluster's ACME server, which is Let's Encrypt by default
	Uploaded Source = "uploaded" // the team; mezzo does not renew such a certificate
	Local    Source = "local"    // the cluster's own certificate authority for names below .localhost
)

// Certificate describes the certificate of a site. It never contains the key.
type Certificate struct {
	State   CertificateState `json:"state"`
	Source  Source           `json:"source,omitempty"`
	Issuer  string           `json:"issuer,omitempty"` // the common name of the issuer
	Expires time.Time        `json:"expires,omitzero"`
	// Problem says why the last attempt to get or renew the certificate failed, and Next says what to correct.
	Problem string    `json:"problem,omitempty"`
	Next    string    `json:"next,omitempty"`
	Retry   time.Time `json:"retry,omitzero"` // when the leader tries again; zero if no attempt is planned
}

// HasFailed reports whether the certificate could not be obtained or renewed, or has expired.
func (c Certificate) HasFailed() bool {
	return c.State == Failed || c.State == Expired || c.State == Valid && c.Problem != ""
}

// Requests counts a site's HTTPS requests by the status code of their response.
type Requests map[int]uint64

// Proxy describes the reverse proxy of one agent.
type Proxy struct {
	Agent   string `json:"agent"` // the agent's host name
	AgentID string `json:"agent_id,omitempty"`
	Serving bool   `json:"serving"` // it listens on both ports, and has the current certificates
	// Off is true if the operator has turned the proxy off on this agent.
	Off bool `json:"off,omitempty"`
	// Problem says why the proxy does not serve although it should, and names the fix.
	Problem string `json:"problem,omitempty"`
	// Evictions counts the connections that the proxy has closed since it started, because it was short of memory or descriptors.
	Evictions uint64 `json:"evictions,omitempty"`
}
