// Package certificates gets and renews the certificates of public sites, and sends them to the agents. It runs beside the leading master.
//
// Package core decides when to order. term.go stores the core's state in the log, and starts its jobs. A job checks the name's DNS
// records (check.go), and may then place an order (acme.go). fleet.go sends the table of sites to each agent, and collects the reports
// of the proxies. keys.go checks uploaded certificates, and issues those for names below .localhost.
//
// docs/design/https.md#certificates gives the reasons.
package certificates

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"mezzo/access/authority"
	"mezzo/api/errs"
	"mezzo/api/mezzo/sites"
	"mezzo/api/mezzo/teams"
	"mezzo/api/mezzo/webhooks"
	"mezzo/api/wire/ingress"
	"mezzo/api/wire/reach"
	"mezzo/internal/agentcall"
	"mezzo/internal/liveness"
	"mezzo/internal/pause"
	"mezzo/orchestrator/certificates/core"
	"mezzo/replog/state"
)

// Name is a host name that a team owns.
type Name = core.Name

// Ensemble is the masters' replicated log.
type Ensemble interface {
	State() *state.State // this master's copy of the variables
	Term() *state.Term   // write access; nil unless this master leads
}

// Deps holds what the program provides to a Server.
type Deps struct {
	Log      *slog.Logger
	Ensemble Ensemble
	Prefix   string             // begins the names of the variables; only masters may have access to them
	SealKey  *authority.SealKey // encrypts the variables; nil in an unsecured cluster, where only local names get certificates
	Client   *agentcall.Client  // calls agents
	// Names returns all names. While known is false, the Server changes and deletes nothing. Upload calls Names too.
	Names func() (all []Name, known bool)
	// Agents returns all agents, including those that are expected to return.
	Agents func() ([]Agent, error)
	// Reach returns the rules for the connections of a team's tasks, and the addresses of the cluster network.
	Reach func(team string) (rules reach.Rules, cluster []netip.Prefix, err error)
	// Restored reports whether the log comes from a backup. The agents may then serve sites that the log has never had.
	Restored func() bool
}

// Server manages the certificates while its master leads. It is safe for concurrent use.
type Server struct {
	cfg     Config
	deps    Deps
	wake    chan struct{}        // has a value if the next round should begin at once
	current atomic.Pointer[term] // nil unless this master leads, and knows the names

	// Only tests change these.
	lookup   func(ctx context.Context, host string) ([]string, error)
	httpPort uint16
}

// New returns a Server for a valid Config. The master must call Run in each term.
func New(cfg Config, d Deps) *Server {
	d.Log = d.Log.With("component", "certificates")
	return &Server{
		cfg: cfg, deps: d, wake: make(chan struct{}, 1),
		lookup: liveness.LookupHost, httpPort: sites.HTTPPort,
	}
}

var errNotLoaded = fmt.Errorf("the leader has not loaded the certificates yet; try again in a second: %w", errs.Unavailable)

// Wake tells s that the names have changed. It never blocks.
func (s *Server) Wake() { signal(s.wake) }

// Certificate describes the certificate of a name. A name's first certificate stays Pending until the agents serve it.
func (s *Server) Certificate(host string) sites.Certificate {
	t := s.current.Load()
	if t == nil {
		return sites.Certificate{State: sites.Unknown}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	d := t.state.Describe(now, host)
	if l := t.listings[host]; d.State == sites.Valid && l != nil && l.isFirst && t.isDelivering(now, l) {
		return sites.Certificate{State: sites.Pending, Source: d.Source}
	}
	return d
}

// Requests returns the counts of a site's requests on all agents. They never fall within a term. A new leader begins with the counts
// of the proxies that run.
func (s *Server) Requests(host string) sites.Requests {
	if t := s.current.Load(); t != nil {
		return t.fleet.requests(host)
	}
	return nil
}

// RequestsByAgent returns the counts of a site's requests as each proxy has last reported them, by agent ID.
func (s *Server) RequestsByAgent(host string) map[string]sites.Requests {
	if t := s.current.Load(); t != nil {
		return t.fleet.requestsByAgent(host)
	}
	return nil
}

// ReadLog returns a part of the log that one agent has for a team's site. The caller must have checked that the user may read it.
//
// Errors: errs.NotFound; errs.Unsupported; errs.Unavailable.
func (s *Server) ReadLog(ctx context.Context, team, agentID string, q sites.LogQuery) (sites.Log, error) {
	t := s.current.Load()
	if t == nil {
		return sites.Log{}, errNotLoaded
	}
	return t.fleet.readLog(ctx, agentID, ingress.LogQuery{LogQuery: q, Principal: teams.Principal(team)})
}

// Proxies describes the proxy of each agent, sorted by the agent's name. It returns nil while no name is in use.
func (s *Server) Proxies() []sites.Proxy {
	if t := s.current.Load(); t != nil {
		return t.fleet.proxies()
	}
	return nil
}

// Alerts judges the certificates of a team's sites, for its webhooks.
//
// Errors: errs.Unavailable.
func (s *Server) Alerts(team string) ([]webhooks.Alert, error) {
	t := s.current.Load()
	if t == nil {
		return nil, errNotLoaded
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.state.Alerts(time.Now(), team), nil
}

// Each upload sends the whole table to all agents. So a team may upload once for each of its names, and then once each uploadSpacing.
const uploadSpacing = 10 * time.Second

// Upload makes a site use its team's own certificate, or stop using it if chainPEM is nil. It waits a few seconds for the agents to
// serve the change. The caller must have checked that the user may manage the team.
//
// Errors: errs.Invalid; errs.NotFound if the team does not own the name; errs.Exhausted; errs.Unsupported; errs.Unavailable.
func (s *Server) Upload(ctx context.Context, team, host string, chainPEM, keyPEM []byte) (err error) {
	t := s.current.Load()
	if t == nil {
		return errNotLoaded
	}
	var cert *core.Certificate
	if chainPEM != nil {
		if s.deps.SealKey == nil && !core.IsLocal(host) {
			return fmt.Errorf("%s; %s: %w", core.Unsecured.Text, core.Unsecured.Next, errs.Unsupported)
		}
		if cert, err = parseCertificate(time.Now(), host, chainPEM, keyPEM); err != nil {
			return fmt.Errorf("%w: %w", err, errs.Invalid)
		}
	}
	err = t.update(func(state *core.State) error {
		site := state.Sites[host]
		switch {
		case site == nil || site.Team != team:
			return fmt.Errorf("the team %s has no site %.300q; deploy the site first: %w", team, host, errs.NotFound)
		case cert == nil && site.Uploaded == nil:
			return nil
		case t.uploads[team] == nil:
			t.uploads[team] = rate.NewLimiter(rate.Every(uploadSpacing), sites.MaxPerTeam)
		}
		if !t.uploads[team].Allow() {
			return fmt.Errorf("the team has changed too many certificates; try again in %v: %w", uploadSpacing, errs.Exhausted)
		}
		state.SetUploaded(time.Now(), site, cert)
		return nil
	})
	if err != nil {
		return err
	}
	s.Wake()
	_ = pause.Until(ctx, hurryInterval, func() bool { // the change is stored, even if the caller stops waiting
		t.mu.Lock()
		defer t.mu.Unlock()
		return t.listings[host] == nil || !t.isDelivering(time.Now(), t.listings[host])
	})
	return nil
}

// LocalAuthority returns the root of the certificates for names below .localhost, in PEM. It creates the root if there is none.
//
// Errors: errs.Unavailable.
func (s *Server) LocalAuthority(context.Context) (rootPEM []byte, err error) {
	t := s.current.Load()
	if t == nil {
		return nil, errNotLoaded
	}
	err = t.change(func(state *core.State) error {
		root, err := localRoot(state)
		if err == nil {
			rootPEM = []byte(root.Chain)
		}
		return err
	})
	return rootPEM, err
}
