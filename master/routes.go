package master

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"mezzo/access/enroll"
	"mezzo/internal/files"
	"mezzo/internal/httpserve"
)

// routes returns the handlers of the API, by path. All paths are also served below /master, and
// with a .json suffix, because older tools use these.
//
// Endpoints that only read accept every method, as in Mesos: some clients POST to them.
// Endpoints that change something list their methods, and must never change state on GET.
//
// Every path also needs an entry in access.MasterPaths, or all requests for it are rejected.
func (m *Master) routes() map[string]http.HandlerFunc {
	return map[string]http.HandlerFunc{
		"":                  m.page, // only for browsers
		"/api/v1":           m.operator,
		"/api/v1/scheduler": m.scheduler,
		"/health":           m.health,
		"/version":          m.version,
		"/flags":            m.flags,
		"/metrics/snapshot": m.metricsSnapshot,
		"/metrics":          m.prometheus,
		"/state":            m.state,
		"/state-summary":    m.stateSummary,
		"/help":             m.help,
		"/system/stats":     m.systemStats,
		"/slaves":           m.slaves,
		"/frameworks":       m.frameworks,
		"/tasks":            m.tasks,
		"/roles":            m.roles,
		"/quota":            methods(map[string]http.HandlerFunc{"GET": m.getQuota, "POST": m.postQuota, "DELETE": m.deleteQuota}),
		"/weights":          methods(map[string]http.HandlerFunc{"GET": m.getWeights, "PUT": m.putWeights}),
		"/usage":            m.usage,

		"/files/browse":   m.fileHandler(serveBrowse),
		"/files/read":     m.fileHandler(readFile),
		"/files/download": m.fileHandler(files.Download),
		"/files/debug":    m.debugFiles,

		"/maintenance/schedule": methods(map[string]http.HandlerFunc{"GET": m.getSchedule, "POST": m.postSchedule}),
		"/maintenance/status":   methods(map[string]http.HandlerFunc{"GET": m.maintenanceStatus}),
		"/machine/down":         methods(map[string]http.HandlerFunc{"POST": m.machineDown}),
		"/machine/up":           methods(map[string]http.HandlerFunc{"POST": m.machineUp}),

		"/teardown":        methods(map[string]http.HandlerFunc{"POST": m.postTeardown}),
		"/reserve":         methods(map[string]http.HandlerFunc{"POST": m.postOperation("resources", reserveCall)}),
		"/unreserve":       methods(map[string]http.HandlerFunc{"POST": m.postOperation("resources", unreserveCall)}),
		"/create-volumes":  methods(map[string]http.HandlerFunc{"POST": m.postOperation("volumes", createVolumesCall)}),
		"/destroy-volumes": methods(map[string]http.HandlerFunc{"POST": m.postOperation("volumes", destroyVolumesCall)}),

		"/logging/toggle": m.guard.LogLevel(m.deps.LogLevel),

		"/redirect":    m.redirect,
		"/login":       m.login,
		"/login/oidc":  m.loginOpenID,
		"/login/agent": m.loginAtAgent,
		"/join":        m.registrarHandler((*enroll.Registrar).Join),
		"/renew":       m.registrarHandler((*enroll.Registrar).Renew),
		"/trust":       m.registrarHandler((*enroll.Registrar).Report),
	}
}

// ServeHTTP implements http.Handler: it serves the HTTP API, and gRPC.
func (m *Master) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if isGRPC(r) {
		// Only a POST needs the access check, because gRPC answers other methods with 405. If the check
		// fails, admit has already set the error response.
		if r.Method != http.MethodPost || newRPCGuard(m.deps).admit(w, r) {
			m.grpc.ServeHTTP(w, r)
		}
		return
	}
	m.api.ServeHTTP(w, r)
}

// serveAPI routes a request to its handler. A follower redirects most requests to the leader
// instead.
func (m *Master) serveAPI(w http.ResponseWriter, r *http.Request) {
	path := httpserve.Normalize(r.URL.Path, "/master")
	handler, exact, found := httpserve.Find(m.handlers, path)
	if path == "" && httpserve.FromBrowser(r.Method, r.Header.Get("Accept")) {
		handler, exact, found = m.handlers[""], true, true
	}
	// A handler also serves the subpaths of its path (exact is then false), except for /redirect.
	if !found || !exact && strings.HasPrefix(path, "/redirect") {
		httpserve.Refuse(w, http.StatusNotFound, "no page at %s; see /help for the API", r.URL.Path)
		return
	}
	if !m.redirectIfFollower(w, r) {
		handler(w, r)
	}
}

// methods returns a handler that dispatches on the HTTP method, and responds with 405 to methods
// that are not in byMethod. HEAD is served like GET.
func methods(byMethod map[string]http.HandlerFunc) http.HandlerFunc {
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
func (m *Master) redirect(w http.ResponseWriter, _ *http.Request) {
	leader := m.advertised
	if !m.loop().leads() {
		leader = m.contender.Leader()
	}
	if leader == "" {
		httpserve.Refuse(w, http.StatusServiceUnavailable, "no master leads at this moment")
		return
	}
	w.Header().Set("Location", "//"+leader)
	w.WriteHeader(http.StatusTemporaryRedirect)
}

// registrarHandler adapts a method of the Registrar, which issues the machines' certificates, to a
// handler. The handler rejects all requests if the master runs without certificates.
func (m *Master) registrarHandler(answer func(*enroll.Registrar, http.ResponseWriter, *http.Request)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if m.deps.Registrar == nil {
			httpserve.Refuse(w, http.StatusBadRequest, "machines need no certificate here: this master runs without certificates")
			return
		}
		answer(m.deps.Registrar, w, r)
	}
}

// help serves GET /help: the list of all paths.
func (m *Master) help(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	fmt.Fprintln(w, "The paths of a mezzo master. All are served below /master too, and with .json at their end.")
	for _, path := range slices.Sorted(maps.Keys(m.handlers)) {
		if path != "" {
			fmt.Fprintln(w, path)
		}
	}
}
