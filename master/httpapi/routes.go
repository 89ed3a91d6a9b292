package httpapi

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"mezzo/access/enroll"
	"mezzo/access/guard"
	"mezzo/api/limits/intake"
	"mezzo/api/limits/ledger"
	"mezzo/api/mezzo/discovery"
	"mezzo/api/mezzo/failure"
	"mezzo/internal/httpserve"
	"mezzo/internal/tenantfs/files"
	"mezzo/master/core"
)

// routes returns the handlers of the API, by path. All paths are also served below /master, and
// with a .json suffix, because older tools use these.
//
// Endpoints that only read accept every method, as in Mesos: some clients POST to them.
// Endpoints that change something list their methods, and must never change state on GET.
//
// Every path also needs an entry in access.MasterPaths, or all requests for it are rejected.
func (s *Server) routes() map[string]http.HandlerFunc {
	e, accounts := s.endpoints, s.accounts
	return map[string]http.HandlerFunc{
		"/api/v1":           s.operator.serve,
		"/api/v1/scheduler": s.scheduler.serve,
		"/health":           e.health,
		"/version":          e.version,
		"/flags":            e.flags,
		"/metrics/snapshot": s.meters.metricsSnapshot,
		"/metrics":          s.meters.prometheus,
		"/state":            e.state,
		"/state-summary":    e.stateSummary,
		"/help":             s.help,
		"/system/stats":     s.meters.systemStats,
		"/slaves":           e.slaves,
		"/frameworks":       e.frameworks,
		"/tasks":            e.tasks,
		"/roles":            e.roles,
		"/quota": Methods(map[string]http.HandlerFunc{
			"GET": e.getQuota, "POST": e.postQuota, "DELETE": e.deleteQuota,
		}),
		"/weights":  Methods(map[string]http.HandlerFunc{"GET": e.getWeights, "PUT": e.putWeights}),
		"/usage":    e.usage,
		"/network":  e.network,
		ledger.Path: Methods(map[string]http.HandlerFunc{"GET": e.limits}),

		"/files/browse":   s.files.fileHandler(serveBrowse),
		"/files/read":     s.files.fileHandler(readFile),
		"/files/download": streamed(s.files.fileHandler(files.Download)),
		"/files/debug":    s.files.debugFiles,

		"/maintenance/schedule": Methods(map[string]http.HandlerFunc{"GET": e.getSchedule, "POST": e.postSchedule}),
		"/maintenance/status":   Methods(map[string]http.HandlerFunc{"GET": e.maintenanceStatus}),
		"/machine/down":         Methods(map[string]http.HandlerFunc{"POST": e.machineDown}),
		"/machine/up":           Methods(map[string]http.HandlerFunc{"POST": e.machineUp}),

		"/teardown":        Methods(map[string]http.HandlerFunc{"POST": e.postTeardown}),
		"/reserve":         Methods(map[string]http.HandlerFunc{"POST": e.postOperation("resources", reserveCall)}),
		"/unreserve":       Methods(map[string]http.HandlerFunc{"POST": e.postOperation("resources", unreserveCall)}),
		"/create-volumes":  Methods(map[string]http.HandlerFunc{"POST": e.postOperation("volumes", createVolumesCall)}),
		"/destroy-volumes": Methods(map[string]http.HandlerFunc{"POST": e.postOperation("volumes", destroyVolumesCall)}),

		"/logging/toggle": s.deps.Guard.LogLevel(s.deps.LogLevel),

		"/whoami":          accounts.WhoAmI,
		"/users":           Methods(map[string]http.HandlerFunc{"GET": accounts.ListUsers, "POST": accounts.ChangeUser}),
		"/teams":           Methods(map[string]http.HandlerFunc{"GET": accounts.ListTeams, "POST": accounts.ChangeTeam}),
		"/password":        Methods(map[string]http.HandlerFunc{"POST": accounts.ChangePassword}),
		"/acls":            Methods(map[string]http.HandlerFunc{"GET": accounts.ListRules, "POST": accounts.ChangeRules}),
		"/acls/test":       Methods(map[string]http.HandlerFunc{"POST": accounts.Test}),
		"/trial":           Methods(map[string]http.HandlerFunc{"POST": accounts.Try}),
		"/access/groups":   Methods(map[string]http.HandlerFunc{"POST": accounts.RecordGroups}),
		"/access/files":    Methods(map[string]http.HandlerFunc{"POST": accounts.ImportFiles}),
		"/access/state":    Methods(map[string]http.HandlerFunc{"POST": accounts.SendState}),
		"/access/password": Methods(map[string]http.HandlerFunc{"POST": accounts.CheckPassword}),
		"/access/change":   Methods(map[string]http.HandlerFunc{"POST": accounts.CheckChange}),

		"":              s.page, // only for browsers
		"/assets":       s.page,
		"/licenses.txt": s.page,

		"/redirect": s.redirect,
		"/cluster":  e.cluster,
		"/join":     s.registrarHandler((*enroll.Registrar).Join),
		"/renew":    s.registrarHandler((*enroll.Registrar).Renew),
		"/trust":    s.registrarHandler(s.report),
	}
}

// boundedPaths are the master's own paths that have Route.Bounded. Every other path takes a turn.
var boundedPaths = map[string]bool{
	// Their answers are short, or files of the program. A stranger's slow request must not delay others from its address.
	"/health": true, "/version": true, "/help": true, "/redirect": true, "/cluster": true,
	"": true, "/assets": true, "/licenses.txt": true,
	"/join": true, "/renew": true, "/trust": true,
	// They answer only the cluster's own machines.
	"/access/files": true, "/access/state": true, "/access/password": true, "/access/change": true, "/access/groups": true,
	// Only the reads of operators have an answer, and they take a turn once they are decoded. Package outbox bounds the streams.
	"/api/v1": true, "/api/v1/scheduler": true,
}

// route routes a request to its handler. A follower redirects most requests to the leader
// instead.
func (s *Server) route(w http.ResponseWriter, r *http.Request) {
	path := httpserve.Normalize(r.URL.Path, "/master")
	if !httpserve.CheckURL(w, r, path) {
		return
	}
	handler, exact, found := httpserve.Find(s.handlers, path)
	if path == "" && httpserve.FromBrowser(r.Method, r.Header.Get("Accept")) {
		handler, exact, found = s.handlers[""], true, true
	}
	// A handler also serves the subpaths of its path (exact is then false), except for /redirect.
	if !found || !exact && strings.HasPrefix(path, "/redirect") {
		httpserve.Refuse(w, http.StatusNotFound, "no endpoint at %s; see /help for the API", r.URL.Path)
		return
	}
	if httpserve.IsOwnPath(path) {
		httpserve.MarkOwn(w)
	}
	if mounted, _, _ := httpserve.Find(s.mounted, path); mounted.Front != nil {
		if w, r = mounted.Front(w, r); r == nil {
			return
		}
	}
	if s.gateway != nil {
		var done func()
		r, done = s.gateway.Open(r, path)
		defer done()
	}
	if !s.redirectIfFollower(w, r) {
		handler(w, r)
	}
}

// page serves the files of the web page.
func (s *Server) page(w http.ResponseWriter, r *http.Request) {
	if s.deps.Page == nil {
		httpserve.Refuse(w, http.StatusNotFound, "this master has no web UI; see /help for the API")
		return
	}
	s.deps.Page.ServeHTTP(w, r)
}

// streamed returns a handler that ends the request's turn before it calls next, which copies a file through a small buffer.
func streamed(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		intake.EndTurn(r.Context())
		next(w, r)
	}
}

// Methods returns a handler that dispatches on the HTTP method, and responds with 405 to methods
// that are not in byMethod. HEAD is served like GET.
func Methods(byMethod map[string]http.HandlerFunc) http.HandlerFunc {
	allowed := slices.Sorted(maps.Keys(byMethod))
	if h := byMethod[http.MethodGet]; h != nil {
		byMethod[http.MethodHead] = h
	}
	return func(w http.ResponseWriter, r *http.Request) {
		h := byMethod[r.Method]
		if h == nil {
			w.Header().Set("Allow", strings.Join(slices.Sorted(maps.Keys(byMethod)), ", "))
			httpserve.Refuse(w, http.StatusMethodNotAllowed, "expecting %s, not %s", strings.Join(allowed, " or "), r.Method)
			return
		}
		h(w, r)
	}
}

// redirect serves /redirect: it redirects to the leader. The URL has no scheme, so the client
// keeps the one that it used.
func (s *Server) redirect(w http.ResponseWriter, _ *http.Request) {
	leader := s.cfg.Advertised
	if !s.deps.Loop().Status().Leads() {
		leader = s.deps.Election.Leader()
	}
	if leader == "" {
		w.Header().Set(failure.Header, string(failure.NoLeader))
		httpserve.Refuse(w, http.StatusServiceUnavailable, "no master leads at this moment")
		return
	}
	w.Header().Set("Location", "//"+leader)
	w.WriteHeader(http.StatusTemporaryRedirect)
}

// registrarHandler adapts a method of the Registrar, which issues the machines' certificates, to a
// handler. The handler rejects all requests if the master runs without certificates.
func (s *Server) registrarHandler(answer func(*enroll.Registrar, http.ResponseWriter, *http.Request)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if s.deps.Registrar == nil {
			httpserve.Refuse(w, http.StatusBadRequest, "machines need no certificate here: this master runs without certificates")
			return
		}
		answer(s.deps.Registrar, w, r)
	}
}

// report serves POST /trust.
func (s *Server) report(g *enroll.Registrar, w http.ResponseWriter, r *http.Request) {
	g.Report(w, r, func(machine, host string, at time.Time) error {
		_, err := s.deps.Loop().Ask(guard.Account(r.Context()), core.CertificateExpired{Machine: machine, Host: host, At: at})
		return err
	})
}

// help serves GET /help: the list of all paths.
func (s *Server) help(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set(discovery.DaemonHeader, "master")
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	fmt.Fprintln(w, "The paths of a mezzo master. All are served below /master too, and with .json at their end.")
	for _, path := range slices.Sorted(maps.Keys(s.handlers)) {
		if path != "" {
			fmt.Fprintln(w, path)
		}
	}
}

// followerPaths are the paths that followers serve themselves.
//
// Source: mesos master.cpp, where these endpoints are not redirected.
var followerPaths = map[string]bool{
	"/health": true, "/flags": true, "/version": true, "/help": true, "/redirect": true, "/cluster": true,
	"/metrics": true, "/metrics/snapshot": true, "/system/stats": true, "/logging/toggle": true,
	"/files/browse": true, "/files/read": true, "/files/download": true, "/files/debug": true,
	"/whoami": true, "/access/password": true,
	"/join": true, "/renew": true, // without a leader too: the machine that needs a certificate may be needed for a quorum
	"/licenses.txt": true,
}

// followersServe reports whether a follower serves a request itself.
func (s *Server) followersServe(method, path string) bool {
	mounted, _, _ := httpserve.Find(s.mounted, path)
	// A handler also serves the paths below its own. A login there must not reach the leader with this master's address.
	if p, _, _ := httpserve.Find(s.gatewayPaths, path); p.OnFollowers != nil {
		return p.OnFollowers(method)
	}
	own, _, _ := httpserve.Find(followerPaths, path)
	return path == "" || own || mounted.OnFollowers || strings.HasPrefix(path, "/assets/")
}

// redirectIfFollower handles a request that only the leader can serve when this master is a
// follower. It redirects to the leader with 307, lets the gateway forward the request, or responds
// with 503 if no leader is known. It reports whether it wrote a response.
func (s *Server) redirectIfFollower(w http.ResponseWriter, r *http.Request) bool {
	if s.deps.Loop().Status().Leads() || s.followersServe(r.Method, httpserve.Normalize(r.URL.Path, "/master")) {
		return false
	}
	leader := s.deps.Election.Leader()
	// This master may be named as the leader while it is not serving a term, for example while it
	// loads the registry. Don't redirect the client back here.
	if leader == "" || leader == s.cfg.Advertised {
		w.Header().Set("Retry-After", "1")
		w.Header().Set(failure.Header, string(failure.NoLeader))
		httpserve.Refuse(w, http.StatusServiceUnavailable, "no master leads at this moment; try again in a second")
		return true
	}
	mounted, _, _ := httpserve.Find(s.mounted, httpserve.Normalize(r.URL.Path, "/master"))
	if s.gateway != nil && s.gateway.Forward(w, r, leader, mounted.Forwarded) {
		return true
	}
	w.Header().Set("Location", "//"+leader+r.URL.RequestURI())
	httpserve.Refuse(w, http.StatusTemporaryRedirect, "the leader is %s; curl follows this redirect with --location-trusted", leader)
	return true
}
