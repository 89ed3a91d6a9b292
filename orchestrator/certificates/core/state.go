// Package core decides which site needs a certificate, and when the leader may order it.
//
// A site that needs a certificate gets a Job every few seconds. The shell first checks the name's DNS records, which costs nothing at
// the certificate authority, and reports the result to Checked. Checked decides whether the job continues with an order (order.go),
// which depends on the back-off after failures and on the budgets (budget.go). status.go describes the result to users.
//
// The shell must store the result of Changes after each call, before it acts on the call's result.
//
//mezzo:pure package
package core

import (
	"cmp"
	"encoding/json"
	"strings"
	"time"

	"mezzo/api/mezzo/sites"
	"mezzo/internal/clock"
)

// Name is a host name that a team owns.
type Name struct {
	Host, Team string
	InUse      bool   // false while the name is only reserved
	Service    string // as in sites.Site
	Options    sites.Options
}

// IsLocal reports whether a host name gets its certificate from the cluster's own certificate authority.
func IsLocal(host string) bool { return strings.HasSuffix("."+host, ".localhost") }

// Config has the leader's settings.
type Config struct {
	Server      string // the URL of the ACME server's directory
	WeeklyLimit int    // how many new certificates the server issues for one registered domain in a week
	Secured     bool   // the masters can encrypt keys; otherwise only local names get certificates
}

// Certificate is a certificate with its private key. It is immutable.
type Certificate struct {
	Chain    string    `json:"chain"` // in PEM, like Key
	Key      string    `json:"key"`
	Issuer   string    `json:"issuer"`
	Server   string    `json:"server,omitempty"` // the ACME server that has issued it, if any
	Obtained time.Time `json:"obtained"`
	Expires  time.Time `json:"expires"`
}

// lifetime counts from Obtained, because issuers backdate their certificates by up to an hour.
func (c *Certificate) lifetime() time.Duration { return c.Expires.Sub(c.Obtained) }

// renewal returns the time at which a third of the lifetime is left.
func (c *Certificate) renewal() time.Time { return c.Expires.Add(-c.lifetime() / 3) }

// Problem is something that keeps a site from getting a certificate. The zero value means none.
type Problem struct {
	Text string `json:"text,omitempty"`
	Next string `json:"next,omitempty"` // what to correct; may be empty
}

// Site is the state of one host name. The exported fields are stored.
type Site struct {
	Team string `json:"team"`
	// Issued is the certificate that mezzo has obtained. It stays while the team uses an Uploaded one, so that uploading and removing
	// a certificate causes no order.
	Issued   *Certificate `json:"issued,omitempty"`
	Uploaded *Certificate `json:"uploaded,omitempty"`
	Needed   time.Time    `json:"needed,omitzero"` // since when the site has needed a new certificate; zero if it needs none
	Attempts Attempts     `json:"attempts,omitzero"`

	host      string        // its key in State.Sites
	inUse     bool          // as in Name
	options   sites.Options // likewise
	service   string        // likewise
	finding   Problem       // of the latest check
	obstacle  Problem       // why the latest check was not followed by an order, unless the reason is Attempts.Failure
	retry     time.Time     // when the next order may begin, as of the latest check
	nextCheck time.Time
}

// Attempts describes the attempts to get a site's next certificate from one ACME server.
type Attempts struct {
	Server   string    `json:"server,omitempty"`
	Order    *Order    `json:"order,omitempty"`    // the order that has not ended
	Failures int       `json:"failures,omitempty"` // the remaining fields describe the latest of them
	Failed   time.Time `json:"failed,omitzero"`
	Failure  Problem   `json:"failure,omitzero"`
	Finding  Problem   `json:"finding,omitzero"` // of the check before the attempt
}

// Current returns the certificate that visitors get, or nil.
func (s *Site) Current() *Certificate { return cmp.Or(s.Uploaded, s.Issued) }

// InUse reports whether a service uses the name.
func (s *Site) InUse() bool { return s.inUse }

// Cluster is the stored state that belongs to no site.
type Cluster struct {
	HadSites bool         `json:"had_sites,omitempty"` // some agent may have a table of sites
	Account  string       `json:"account,omitempty"`   // the key of the ACME account, in PEM
	Local    *Certificate `json:"local,omitempty"`     // the root of the certificates for local names
}

// State is the state of all certificates. The shell may read the exported fields, and changes them only through methods.
type State struct {
	Cluster Cluster
	Sites   map[string]*Site // by host name

	cfg     Config
	charges map[string]*charge // by Order.ID
	outage  outage
	running map[string]string // the team of each Job that has not ended, by host name
	changes map[string]any    // the records to store, by name; nil deletes one
}

// The names of the stored records.
const (
	clusterRecord = "cluster"
	outageRecord  = "outage"
	sitePrefix    = "site/"
	chargePrefix  = "order/"
)

// New returns an empty State.
func New(cfg Config) *State {
	return &State{
		cfg: cfg, Sites: map[string]*Site{}, charges: map[string]*charge{}, running: map[string]string{}, changes: map[string]any{},
	}
}

// Load adds a record that an earlier leader has stored.
func (s *State) Load(name string, value []byte) error {
	if host, ok := strings.CutPrefix(name, sitePrefix); ok {
		site := &Site{host: host}
		s.Sites[host] = site
		err := json.Unmarshal(value, site)
		if site.Attempts.Server != s.cfg.Server {
			site.Attempts = Attempts{}
		}
		site.finding = site.Attempts.Finding
		return err
	}
	if id, ok := strings.CutPrefix(name, chargePrefix); ok {
		s.charges[id] = &charge{}
		return json.Unmarshal(value, s.charges[id])
	}
	switch name {
	case clusterRecord:
		return json.Unmarshal(value, &s.Cluster)
	case outageRecord:
		err := json.Unmarshal(value, &s.outage)
		if s.outage.Server != s.cfg.Server {
			s.outage = outage{}
		}
		return err
	}
	return nil
}

// Changes returns the records that have changed since the last call, by name. A nil value deletes a record.
func (s *State) Changes() map[string][]byte {
	all := map[string][]byte{}
	for name, record := range s.changes {
		all[name] = nil
		if record != nil {
			all[name], _ = json.Marshal(record) // the records contain nothing that can't be encoded
		}
	}
	clear(s.changes)
	return all
}

func (s *State) save(site *Site) { s.changes[sitePrefix+site.host] = site }

// SetCluster replaces s.Cluster.
func (s *State) SetCluster(c Cluster) {
	if c != s.Cluster {
		s.Cluster = c
		s.changes[clusterRecord] = c
	}
}

// Update takes the list of all names, and notes which sites need a certificate now. A name that is missing, or that belongs to another
// team now, loses its certificates. Its orders still count against the budgets.
func (s *State) Update(now time.Time, names []Name) {
	listed := make(map[string]bool, len(names))
	for _, n := range names {
		listed[n.Host] = true
		site := s.Sites[n.Host]
		if site == nil || site.Team != n.Team {
			site = &Site{Team: n.Team, host: n.Host}
			s.Sites[n.Host] = site
			s.save(site)
		}
		site.inUse, site.options, site.service = n.InUse, n.Options, n.Service
		s.noteNeed(now, site)
	}
	for host := range s.Sites {
		if !listed[host] {
			delete(s.Sites, host)
			s.changes[sitePrefix+host] = nil
		}
	}
	if len(names) > 0 {
		c := s.Cluster
		c.HadSites = true
		s.SetCluster(c)
	}
	s.expireCharges(now)
	clock.ResumeDeadline(now, &s.outage.Until, maxOutageBackoff)
}

// noteNeed brings site.Needed up to date.
func (s *State) noteNeed(now time.Time, site *Site) {
	clock.Resume(now, &site.Needed, &site.Attempts.Failed)
	if o := site.Attempts.Order; o != nil {
		clock.Resume(now, &o.Began)
	}
	// A local certificate has the dates of the leader's clock, so it is not valid yet if that clock was ahead.
	isEarly := func() bool { return IsLocal(site.host) && site.Issued.Obtained.Sub(now) > clock.LargeStep }
	isDue := !s.isRenewal(site) || !now.Before(site.Issued.renewal()) || isEarly()
	needs := site.inUse && site.Uploaded == nil && isDue
	switch {
	case needs == !site.Needed.IsZero():
		return
	case needs:
		site.Needed = now
	default:
		site.Needed = time.Time{}
	}
	s.save(site)
}

// isRenewal reports whether the site's next certificate replaces one from the same certificate authority.
func (s *State) isRenewal(site *Site) bool {
	return site.Issued != nil && (IsLocal(site.host) || site.Issued.Server == s.cfg.Server)
}

// SetIssued gives a site its new certificate.
func (s *State) SetIssued(now time.Time, site *Site, c *Certificate) {
	*site = Site{Team: site.Team, Issued: c, Uploaded: site.Uploaded, host: site.host, inUse: site.inUse}
	s.save(site)
	s.noteNeed(now, site)
}

// SetUploaded gives a site the team's own certificate, or removes it if c is nil.
func (s *State) SetUploaded(now time.Time, site *Site, c *Certificate) {
	site.Uploaded = c
	s.save(site)
	s.noteNeed(now, site)
}

// Options returns how the proxies are to serve the name.
func (s *Site) Options() sites.Options { return s.options }

// Service returns the service that gets the site's requests, as "PROJECT/SERVICE".
func (s *Site) Service() string { return s.service }
