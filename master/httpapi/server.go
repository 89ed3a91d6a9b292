package httpapi

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net/http"
	"time"

	"mezzo/access/authority"
	"mezzo/access/enroll"
	"mezzo/access/guard"
	"mezzo/access/openid"
	"mezzo/access/session"
	"mezzo/access/store"
	"mezzo/api/errs"
	"mezzo/api/intake"
	"mezzo/api/ledger"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/deadline"
	"mezzo/internal/liveness"
	"mezzo/internal/loglevel"
	"mezzo/internal/prom"
	"mezzo/master/httpapi/documents"
	"mezzo/master/httpapi/relay"
	"mezzo/master/loop"
)

// Config holds the master's settings that the API applies or shows.
type Config struct {
	Advertised    string         // the address by which others reach this master, "ip:port"
	Started       time.Time      // when this master was created
	Cluster       string         // human-readable name of the cluster
	Warning       string         // shown on the web page; empty: none
	Roles         []string       // the roles that frameworks may use; empty: all
	Rates         *v1.RateLimits // how many calls frameworks may send; nil: any number
	SeparateAudit bool           // audit lines go to a logger of their own, not to the master's log
}

// Deps holds what the master provides to its API. Loop, Guard, Ledger and Log are required.
type Deps struct {
	Loop        func() Loop        // returns the loop of the current term, or a follower's placeholder
	Election    Election           // nil: this master always leads
	Guard       *guard.Guard       // decides who may do what
	Ledger      *ledger.Ledger     // the accounts that pay for requests
	Log         *slog.Logger       // the master's log
	LogLevel    *loglevel.Level    // the level of Log; nil: clients can't change it
	LogFile     string             // the file of Log, which clients may read; empty: none
	Registrar   *enroll.Registrar  // lets machines join the cluster; nil: they need no certificate
	AccessStore *store.Store       // holds the cluster's logins and rules; nil: the guard has only its files
	OpenID      *openid.Provider   // checks the ID tokens of single sign-on; nil: there is none
	SealKey     *authority.SealKey // encrypts task secrets; nil: they cannot be stored
	Flags       map[string]string  // the values that /flags shows
	Version     *v1.VersionInfo    // describes the program
	Standbys    func() int         // counts the agents' standby connections; may be nil
	Page        http.Handler       // serves the files of the web page; nil: there is none
	// Identity returns this master's certificate, with which it verifies other machines; nil: it has none.
	Identity func() *authority.Identity
	Routes   []Route // further paths to serve
	// Metrics returns further series for /metrics. It may be nil.
	Metrics func(context.Context) []prom.Series
}

// tlsTo returns the configuration that verifies machines of a kind; nil if the master has no certificate.
func (d *Deps) tlsTo(kind authority.Kind) *tls.Config {
	if d.Identity == nil {
		return nil
	}
	return authority.Client(d.Identity, kind)
}

// Election is the part of master.Contender that the API needs for redirects and metrics.
type Election interface {
	Leader() string
	Masters() []string
	Replicas() (voters int, recovered bool)
}

// Server is the http.Handler of the API. It routes each request through the guard to one of the
// API's parts, and outlives terms.
type Server struct {
	cfg      Config                      // never changed after New
	deps     Deps                        // the parts that the master provides
	handlers map[string]http.HandlerFunc // the guarded handlers, by path
	handler  http.Handler                // dispatches to them, with read and write deadlines
	limiter  *limiter                    // charges requests to their accounts
	// mounted has Deps.Routes, by path.
	mounted map[string]Route

	scheduler *schedulerAPI  // /api/v1/scheduler
	operator  *operatorAPI   // /api/v1
	endpoints *endpoints     // /state and the like
	logins    *logins        // /login
	accounts  *store.API     // /users and /acls
	sessions  *sessions      // /session
	toAgents  *agentRelay    // /relay
	toLeader  *relay.Leader  // a follower's requests from browsers
	files     *logFiles      // /files
	meters    *meters        // /metrics
	history   *historyReader // GET_HISTORY
}

// slowClientTimeout is the time in which a request must arrive, and in which a client must read
// each part of the response.
const slowClientTimeout = liveness.CallTimeout

// New creates the API of a master.
//
// Errors: errs.Invalid if one of d.Routes is invalid.
func New(cfg Config, d Deps) (*Server, error) {
	s := &Server{cfg: cfg, deps: d, mounted: map[string]Route{}, limiter: newLimiter(d.Ledger, cfg.Rates)}
	reader := &stateReader{loop: d.Loop, guard: d.Guard, documents: documents.NewCache()}
	calls := &callReader{log: d.Log, limiter: s.limiter, intake: intake.New(maxInFlightCallBytes)}
	secrets := &secretStore{loop: d.Loop, guard: d.Guard, key: d.SealKey}
	s.logins = &logins{guard: d.Guard, registrar: d.Registrar, openID: d.OpenID}
	s.accounts = store.NewAPI(d.AccessStore, d.Guard, reader.clusterRange)
	s.sessions = &sessions{
		cfg: &s.cfg, version: d.Version.GetVersion(), guard: d.Guard, logins: s.logins, accounts: s.accounts, tickets: session.NewTickets(),
	}
	s.toAgents = &agentRelay{
		loop: d.Loop, guard: d.Guard, logins: s.logins, agents: relay.NewAgents(d.tlsTo(authority.Agent), d.Ledger.Shared(ledger.Relays)),
	}
	s.toLeader = relay.NewLeader(d.tlsTo(authority.Master), func() string { return d.Election.Leader() })
	s.files = &logFiles{logFile: d.LogFile}
	s.meters = &meters{
		cfg: &s.cfg, loop: d.Loop, reader: reader, limiter: calls.limiter, election: d.Election, standbys: d.Standbys, more: d.Metrics,
	}
	s.history = &historyReader{loop: d.Loop, reader: reader, queries: newHistoryQueries()}
	s.scheduler = &schedulerAPI{
		cfg: &s.cfg, loop: d.Loop, guard: d.Guard, log: d.Log, calls: calls, secrets: secrets,
		toFrameworks: loop.NewFrameworkQueues(s.limiter.unsent),
	}
	s.operator = &operatorAPI{
		cfg: &s.cfg, deps: &s.deps, loop: d.Loop, guard: d.Guard, log: d.Log, reader: reader, calls: calls, secrets: secrets,
		meters: s.meters, files: s.files, history: s.history, toWatchers: loop.NewWatcherQueues(s.limiter.unsent),
	}
	s.endpoints = &endpoints{cfg: &s.cfg, deps: &s.deps, loop: d.Loop, guard: d.Guard, reader: reader, operator: s.operator}

	s.handlers = s.withGuard(s.routes())
	for _, r := range d.Routes {
		if err := s.mount(r); err != nil {
			return nil, fmt.Errorf("route %q: %w: %w", r.Path, err, errs.Invalid)
		}
	}
	s.handler = deadline.Handler(http.HandlerFunc(s.route), slowClientTimeout)
	return s, nil
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) { s.handler.ServeHTTP(w, r) }
