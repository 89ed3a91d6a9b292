package sites

import "time"

// The paths of the API, which the leading master serves.
const (
	Path            = "/sites"             // GET ?team= returns a List
	ReleasePath     = "/sites/release"     // POST takes a Release
	CertificatePath = "/sites/certificate" // POST takes an Upload
	AuthorityPath   = "/sites/authority"   // GET returns the Authority
	LogPath         = "/sites/log"         // GET ?team=&agent=ID with a LogQuery returns a Log
)

// ReservedFor is how long a team keeps a host name after its last use.
const ReservedFor = 7 * 24 * time.Hour

// List has the host names of the selected teams, and the state of the agents' reverse proxies.
type List struct {
	Sites   []Site  `json:"sites"`             // sorted by name
	Proxies []Proxy `json:"proxies,omitempty"` // empty unless one of Sites is in use
}

// Site is a host name that a team owns.
type Site struct {
	Name string `json:"name"`
	Team string `json:"team"`
	// Service is the service that gets the requests, as "PROJECT/SERVICE". It is empty while the name is only reserved.
	Service string `json:"service,omitempty"`
	// ReservedUntil is when a name without a Service becomes free for other teams.
	ReservedUntil time.Time   `json:"reserved_until,omitzero"`
	Certificate   Certificate `json:"certificate"`
	Requests      Requests    `json:"requests,omitempty"` // on all agents together
	// NoRequestLog is true if the team has turned the request log off.
	NoRequestLog bool `json:"no_request_log,omitempty"`
	// Agents counts the agents whose reverse proxy is known to serve the site.
	Agents int `json:"agents"`
	// Problems says why visitors may not reach the site, now or soon, and what to correct. It names only a few of the agents whose
	// reverse proxy has a problem; List.Proxies has all.
	Problems []string `json:"problems,omitempty"`
}

// URL returns the address at which visitors reach the site.
func (s *Site) URL() string { return "https://" + s.Name }

// Release frees a reserved host name for other teams, and deletes its certificate. Only admins may send it.
type Release struct {
	Name string `json:"name"`
}

// Upload gives a host name the team's own certificate, and reserves the name if the team does not own it yet. An Upload without
// Chain and Key removes that certificate.
type Upload struct {
	Team  string `json:"team,omitempty"` // empty: the caller's default team
	Name  string `json:"name"`
	Chain string `json:"chain,omitempty"` // the certificates in PEM, the site's own first
	Key   string `json:"key,omitempty"`   // the private key in PEM
}

// Authority is the cluster's certificate authority for names below .localhost.
type Authority struct {
	Certificate string `json:"certificate"` // its root certificate in PEM
}
