package httpapi

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"time"

	"mezzo/access/authority"
	"mezzo/access/enroll"
	"mezzo/access/guard"
	"mezzo/access/store"
	"mezzo/api/errs"
	"mezzo/api/limits/intake"
	"mezzo/api/limits/ledger"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/deadline"
	"mezzo/internal/liveness"
	"mezzo/internal/loglevel"
	"mezzo/internal/prom"
	"mezzo/master/httpapi/documents"
	"mezzo/master/loop"
)

// Config holds the master's settings that the API applies or shows.
type Config struct {
	Advertised string         // the address by which others reach this master, "ip:port"
	Started    time.Time      // when this master was created
	Cluster    string         // human-readable name of the cluster
	Roles      []string       // the roles that frameworks may use; empty: all
	Rates      *v1.RateLimits // how many calls frameworks may send; nil: any number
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
	SealKey     *authority.SealKey // encrypts task secrets; nil: they cannot be stored
	Flags       map[string]string  // the values that /flags shows
	Version     *v1.VersionInfo    // describes the program
	Standbys    func() int         // counts the agents' standby connections; may be nil
	Page        http.Handler       // serves the files of the web page; nil: there is none
	// Gateway creates the gateway; nil: there is none.
	Gateway func(GatewayDeps) Gateway
	Routes  []Route // further paths to serve
	// Metrics returns further series for /metrics. It may be nil.
	Metrics func(context.Context) []prom.Series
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
	// gateway is nil without Deps.Gateway. gatewayPaths has its paths.
	gateway      Gateway
	gatewayPaths map[string]GatewayPath

	scheduler *schedulerAPI // /api/v1/scheduler
	operator  *operatorAPI  // /api/v1
	endpoints *endpoints    // /state and the like
	accounts  *store.API    // /users and /acls
	files     *logFiles     // /files
	meters    *meters       // /metrics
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
	s.accounts = store.NewAPI(d.AccessStore, d.Guard, reader.clusterRange)
	s.handlers = map[string]http.HandlerFunc{}
	if d.Gateway != nil {
		s.attachGateway(reader)
	}
	s.files = &logFiles{logFile: d.LogFile}
	s.meters = &meters{
		cfg: &s.cfg, loop: d.Loop, reader: reader, limiter: calls.limiter, election: d.Election, standbys: d.Standbys, more: d.Metrics,
	}
	s.scheduler = &schedulerAPI{
		cfg: &s.cfg, loop: d.Loop, guard: d.Guard, log: d.Log, calls: calls, secrets: secrets,
		toFrameworks: loop.NewFrameworkQueues(s.limiter.unsent),
	}
	s.operator = &operatorAPI{
		cfg: &s.cfg, deps: &s.deps, loop: d.Loop, guard: d.Guard, log: d.Log, reader: reader, calls: calls, secrets: secrets,
		meters: s.meters, files: s.files, gateway: s.gateway, toWatchers: loop.NewWatcherQueues(s.limiter.unsent),
	}
	s.endpoints = &endpoints{cfg: &s.cfg, deps: &s.deps, loop: d.Loop, guard: d.Guard, reader: reader, operator: s.operator}

	for path, handler := range s.routes() {
		streams := path == "/api/v1" || path == "/api/v1/scheduler"
		s.handlers[path] = s.withGuard(Route{Path: path, Bounded: boundedPaths[path], Handler: handler}, streams)
	}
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
