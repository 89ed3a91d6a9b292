package httpapi

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/agent/core"
	"mezzo/agent/httpapi/session"
	"mezzo/agent/qos/disk"
	"mezzo/agent/sandbox/follow"
	"mezzo/agent/sandbox/results"
	"mezzo/agent/scrape"
	"mezzo/agent/volume"
	"mezzo/agent/volume/operation"
	"mezzo/api/limits/intake"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/backup"
	"mezzo/api/mezzo/dailyusage"
	"mezzo/api/mezzo/discovery"
	"mezzo/api/mezzo/reasons"
	"mezzo/api/mezzo/refusal"
	"mezzo/api/mezzo/repository"
	"mezzo/api/mezzo/volumes"
	"mezzo/api/mezzo/web"
	"mezzo/api/wire/condition"
	"mezzo/api/wire/history"
	"mezzo/api/wire/ingress"
	"mezzo/internal/httpserve"
	"mezzo/internal/lanes"
	"mezzo/internal/liveness"
	"mezzo/internal/loglevel"
	"mezzo/internal/prom"
	"mezzo/network"
)

// Config holds the settings and dependencies that the agent passes to New.
type Config struct {
	// Conditions returns what is wrong with the agent, without waiting for its loop. It may be nil.
	Conditions func() []*condition.Condition
	// Pulse shows whether the loop is stuck. It may be nil.
	Pulse *liveness.Pulse

	Snapshot func(context.Context) (*Snapshot, error) // returns the agent's current state
	// ViewOf returns the part of that state with one container's task or executor, however large the rest is.
	ViewOf func(context.Context, ids.ContainerID) (*core.View, error)
	// ServiceTasks is as in package core, and DialTask connects to the ports of one of those tasks.
	ServiceTasks func(ctx context.Context, principal, project, service string) ([]core.Task, error)
	DialTask     func(core.Task) scrape.Dial
	// Followers wakes the readers of output. The agent tells it when a container has ended. If it is nil, New creates one.
	Followers *follow.Hub

	// Results finds and checks the results of one-off jobs.
	Results *results.Store
	// History returns records of ended tasks, the best matches first, and among those the newest. It may be nil.
	History func(*history.Query) (records []*history.Record, more bool, err error)
	// UsageBatch returns the sums of usage for masters that have stored the batch with this number. agent is the ID that they expect.
	UsageBatch func(ctx context.Context, agent string, stored uint64) (*dailyusage.Batch, error)

	Core      Core         // answers calls about nested and standalone containers
	Executors Executors    // handles the calls of custom executors
	Processes Processes    // starts sessions and opens terminals in containers
	Guard     *guard.Guard // authenticates and authorizes callers

	// SyncSites is as in package network. It may be nil.
	SyncSites func(*ingress.Table) (ingress.Report, error)
	// SiteLog is as in package network. It is required with SyncSites.
	SiteLog func(context.Context, ingress.LogQuery) (ingress.Report, error)
	// ClusterRange returns the addresses of the cluster network. It may be nil.
	ClusterRange func() netip.Prefix

	// EqualsRoot reports whether a Unix user of this machine is as powerful as root. It may be nil.
	EqualsRoot func(user string) bool

	// HasCertificate is true if the agent can recognize the masters by their certificates.
	HasCertificate bool
	// FindTokens makes the server look for the token of an executor that sends none.
	FindTokens bool
	// SiteMetrics is as in package network. It may be nil.
	SiteMetrics func() []prom.Series
	// Metrics returns further series for /metrics. It may be nil.
	Metrics   func(context.Context) []prom.Series
	Disk      *disk.Manager      // admits the imports of volumes
	Volumes   *volume.Store      // the agent's volumes
	VolumeOps *operation.Manager // performs the masters' operations on volumes; may be nil

	Log      *slog.Logger      // the agent's log
	LogLevel *loglevel.Level   // nil if it can't be changed
	LogFile  string            // path of the agent's log; empty if there is none
	WorkDir  string            // the agent's work_dir, which contains the sandboxes
	Endpoint string            // address of this API, "ip:port"
	Flags    map[string]string // as /flags shows them
	Version  *v1.VersionInfo   // the version that the API reports
	Images   Images            // nil if there are none to prune
	Projects Projects          // nil if the file system of the work_dir has no project quotas
	Network  Network           // nil if the agent has none
	Debug    http.Handler      // serves /debug; may be nil
	Blobs    http.Handler      // stores the snapshots of other agents; may be nil
}

// Network reports the faults of the cluster network on this agent. *network.Network implements it.
type Network interface {
	Problems() []network.Problem
	Repairs() int64
}

// Projects counts the file system's project IDs for disk quotas. *projquota.Projects implements it.
type Projects interface {
	Count() (total, free int, err error)
}

// Server is the agent's HTTP API. It answers reads from a snapshot, in the request's own goroutine.
type Server struct {
	Config
	start      time.Time // when the agent started
	containers *containerCalls
	accounts   *accounts
	intake     *intake.Intake // bounds the memory for calls
	measuring  *lanes.Lanes   // serializes the GET_VOLUMES of an account, each of which walks all files of its volumes
	transfers  sync.Map       // has each account whose export or import of a volume is in progress

	once     sync.Once
	handlers map[string]http.HandlerFunc // by path; built on the first request
}

// New returns a Server. The caller must call Close when it is done with it.
func New(c Config) *Server {
	if c.Followers == nil {
		c.Followers = &follow.Hub{}
	}
	s := &Server{Config: c, start: time.Now(), intake: intake.New(callMemoryBytes), measuring: lanes.New(1)}
	s.accounts = newAccounts(c.Guard == nil || !c.Guard.Requires(access.Read))
	s.containers = &containerCalls{
		core: c.Core, snapshot: c.Snapshot, sessions: session.New(c.Processes.Exec), terminals: c.Processes,
		authorize: s.authorizeCall, grant: s.grantFor, workDir: c.WorkDir, log: c.Log,
		viewOf: c.ViewOf, accounts: s.accounts, followers: c.Followers,
	}
	return s
}

// Close ends all sessions, the extra processes that callers run in containers, as with `docker exec`.
func (s *Server) Close(ctx context.Context) { s.containers.sessions.Close(ctx) }

// view computes the response of a read-only endpoint, as a value to encode as JSON.
type view func(*Server, *Snapshot, *http.Request) (any, error)

// views lists Mesos's JSON endpoints by path. Each is also served with the prefix /slave(1) and with the suffix .json.
var views = map[string]view{
	"/containerizer/debug": (*Server).pending,
	"/containers":          (*Server).listContainers,
	"/files/browse":        (*Server).browse,
	"/files/debug":         (*Server).filesDebug,
	"/files/read":          (*Server).read,
	"/flags":               (*Server).flagsView,
	"/metrics/snapshot":    (*Server).metrics,
	"/monitor/statistics":  (*Server).statistics,
	"/state":               (*Server).state,
	"/system/stats":        (*Server).systemStats,
	"/version":             (*Server).versionView,
}

// routes returns the handlers of all paths. Endpoints that only read accept every method, as in
// Mesos: some clients POST to them.
func (s *Server) routes() map[string]http.HandlerFunc {
	read := func(f func(http.ResponseWriter, *http.Request) error) http.HandlerFunc {
		return s.handler(func(w http.ResponseWriter, r *http.Request) error {
			return s.accounts.inTurn(w, r, func() error { return f(w, r) })
		})
	}
	table := map[string]http.HandlerFunc{
		"":                    read(s.page), // for browsers only
		"/api/v1":             s.operator,
		"/api/v1/executor":    s.executorAPI,
		"/files/download":     s.handler(s.download),
		web.LogPath:           s.handler(s.taskLog),
		web.FilesPath:         read(s.taskFiles),
		web.FilePath:          s.handler(s.taskFile),
		web.ArchivePath:       s.handler(s.taskArchive),
		web.ResultsPath:       s.handler(s.taskResults),
		web.TerminalPath:      s.taskTerminal,
		web.StreamPath:        s.handler(s.taskStream),
		web.MetricsPath:       s.handler(s.taskMetrics),
		web.ExecPath:          s.taskExec,
		"/debug":              s.debug,
		backup.VolumePath:     s.volumeArchive,
		volumes.StepsPath:     s.volumeOperation,
		volumes.InventoryPath: s.volumeInventory,
		dailyusage.BatchPath:  s.usageBatch,
		ingress.Path:          s.handler(s.ingress),
		ingress.VisitPath:     s.handler(s.visit),
		"/health":             s.health,
		"/help":               s.help,
		"/logging/toggle":     s.Guard.LogLevel(s.LogLevel),
		"/metrics":            read(s.prometheus),

		web.ContainerFilesPath: s.handler(s.containerFiles),
		web.ContainerFilePath:  s.handler(s.containerFile),
	}
	if s.Blobs != nil {
		table[repository.BlobsAt] = s.Blobs.ServeHTTP
	}
	for path, v := range views {
		table[path] = read(func(w http.ResponseWriter, r *http.Request) error { return s.render(w, r, v) })
	}
	return table
}

// handler adapts f to an http.HandlerFunc that sends f's error to the caller. If f returns an error, it must not
// have written anything.
func (s *Server) handler(f func(http.ResponseWriter, *http.Request) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := f(w, r); err != nil {
			s.fail(w, r, err)
		}
	}
}

// ServeHTTP serves the endpoint of the request's path.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.once.Do(func() { s.handlers = s.withGuard(s.routes()) })
	// "slave(1)" is the name of the agent's process in Mesos, which clients may put before any path.
	path := httpserve.Normalize(r.URL.Path, "/slave(1)")
	if !httpserve.CheckURL(w, r, path) {
		return
	}
	h, _, found := httpserve.Find(s.handlers, path)
	// Find matches the longest prefix, but never the root (""), which only browsers get.
	if path == "" && httpserve.FromBrowser(r.Method, r.Header.Get("Accept")) {
		h, found = s.handlers[""], true
	}
	if !found {
		httpserve.SetReason(w, reasons.UnknownPath)
		httpserve.Refuse(w, http.StatusNotFound, "no endpoint at %s; see /help for the API", r.URL.Path)
		return
	}
	if httpserve.IsOwnPath(path) {
		httpserve.MarkOwn(w)
	}
	h(w, r)
}

func (s *Server) fail(w http.ResponseWriter, r *http.Request, err error) { fail(w, r, err, s.Log) }

// fail writes err as the response, with the status of its class. It logs internal errors.
func fail(w http.ResponseWriter, r *http.Request, err error, log *slog.Logger) {
	status := httpserve.Status(refusal.Own, err)
	if status == http.StatusInternalServerError {
		log.Warn("request failed", "path", r.URL.Path, "err", err)
	}
	if httpserve.IsOwn(w) {
		httpserve.Fail(w, err)
	} else {
		httpserve.Explain(w, err)
		http.Error(w, err.Error(), status)
	}
}

// render calls v and writes the result as JSON, or as JSONP if the query has the parameter jsonp.
func (s *Server) render(w http.ResponseWriter, r *http.Request, v view) error {
	snap, err := s.visible(r.Context()) // only what this caller may see
	if err != nil {
		return err
	}
	result, err := v(s, snap, r)
	if err != nil {
		return err
	}
	return httpserve.JSON(w, r, result)
}

// debug answers /debug and the paths below it.
func (s *Server) debug(w http.ResponseWriter, r *http.Request) {
	if s.Debug == nil {
		httpserve.Refuse(w, http.StatusNotFound, "this agent has no /debug")
		return
	}
	s.Debug.ServeHTTP(w, r)
}

// help answers /help with the list of all paths.
func (s *Server) help(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set(discovery.DaemonHeader, "agent")
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	// The write fails only if the client is gone.
	_, _ = fmt.Fprintf(w, "Endpoints of this mezzo agent. Each also accepts the prefix /slave(1) and the suffix .json.\n%s\n",
		strings.TrimSpace(strings.Join(slices.Sorted(maps.Keys(s.handlers)), "\n")))
}
