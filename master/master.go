package master

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"mezzo/access/authority"
	"mezzo/access/channel"
	"mezzo/access/enroll"
	"mezzo/access/guard"
	"mezzo/access/store"
	"mezzo/api/limits/bounds"
	"mezzo/api/limits/ledger"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/sites"
	"mezzo/api/wire/link"
	"mezzo/api/wire/preface"
	replica "mezzo/api/wire/replog"
	"mezzo/internal/clock"
	"mezzo/internal/deadline"
	"mezzo/internal/liveness"
	"mezzo/internal/loglevel"
	"mezzo/internal/prom"
	"mezzo/internal/supervise"
	"mezzo/master/core"
	"mezzo/master/history"
	"mezzo/master/httpapi"
	"mezzo/master/loop"
	"mezzo/master/outbox"
	"mezzo/master/upgrade"
)

// Deps holds the dependencies that the calling program provides to a master. Only Log is required.
type Deps struct {
	Log         *slog.Logger          // the master's log
	LogLevel    *loglevel.Level       // the level of Log; nil: clients can't change it
	LogFile     string                // the file of Log, which clients may read; empty: none
	Audit       *slog.Logger          // gets a line for each change and each denied request; nil: use Log
	Trail       guard.Trail           // gets the same entries for the cluster's audit trail; may be nil
	Contender   Contender             // decides when this master leads; nil: the master always leads, and saves nothing
	Replica     replica.ReplicaServer // this master's replica of the log; nil: none
	State       StateServer           // serves variables in the log to other programs; nil: none
	Channel     channel.Config        // which connections the port accepts; zero: all, without TLS
	Registrar   *enroll.Registrar     // lets machines join the cluster; nil: they need no certificate
	AccessStore *store.Store          // holds the cluster's logins and rules; nil: only the files in Config.Guard apply
	MasterTLS   *tls.Config           // for calls to the other masters; nil without certificates
	// AllowUncertifiedMachines admits agents and masters without a certificate, even if Channel enables TLS.
	AllowUncertifiedMachines bool
	// SealKey is the key that encrypts task secrets in the replicated log. All masters must use the
	// same key. If it is nil, secrets cannot be stored.
	SealKey *authority.SealKey
	// ListenLocal opens the unix socket for administrators of this machine. It receives the address of the
	// master's TCP listener. If it is nil, there is no such socket.
	ListenLocal func(net.Addr) (net.Listener, error)
	Flags       map[string]string // the values that /flags shows
	Version     *v1.VersionInfo   // describes the program; clients parse its version as "x.y.z"

	Page       http.Handler    // serves the files of the web page; nil: there is none
	Routes     []httpapi.Route // further paths of the HTTP API
	Components []Component     // run during each term in which this master leads
	// Supervisor restarts the components, and counts their failures and those of HTTP handlers; nil: New creates one.
	Supervisor *supervise.Supervisor
	// Gateway creates what serves logins, sessions, the relay and GET_HISTORY; nil: the master has none of them.
	Gateway func(httpapi.GatewayDeps) httpapi.Gateway
	// SiteNetworks returns the networks around this machine, which the cluster network avoids. It may be nil.
	SiteNetworks func() ([]netip.Prefix, error)
	// KeptPorts returns the published ports that the orchestrator's frameworks keep, from the orchestrator's records. Each term begins
	// with them, so no other tenant gets a port while its owner's scheduler is slow or suspended. It may be nil.
	KeptPorts func() map[ids.FrameworkID][]*v1.Port
	// Clock returns what is known about the steps of this machine's clock. Each term calls it before its components start. It may be nil.
	Clock func() clock.Watch
	// Source is guard.Deps.Source.
	Source func(*http.Request) string
	// Metrics returns further series for /metrics. It may be nil.
	Metrics func(context.Context) []prom.Series
}

// Master is a master server. It serves the HTTP API and gRPC on one port, takes part in leader
// election, and runs a loop for each term in which it leads. Create it with New and start it with
// Run.
type Master struct {
	supervisedAPI http.Handler // api, with the panics of its handlers and of the gateway counted

	cfg            Config         // the settings; never changed after New
	deps           Deps           // the parts that the process provides
	log            *slog.Logger   // the master's log
	contender      Contender      // nil: this master always leads
	listener       net.Listener   // the master's port
	local          net.Listener   // the unix socket for this machine's administrators; nil: none
	advertisedAddr netip.AddrPort // the address by which others reach this master
	advertised     string         // advertisedAddr, as "ip:port"
	started        time.Time      // when this master was created

	current       atomic.Pointer[loop.Loop]    // the loop of the current term, or a placeholder in a follower; never nil
	history       atomic.Pointer[history.Term] // that of the latest term; set before current, and nil without a Contender
	release       atomic.Pointer[upgrade.Gate] // that of the latest term; set before current, and never nil
	firstTerm     chan struct{}                // closed when the first term begins
	firstTermOnce sync.Once                    // closes firstTerm
	stuckTimeout  time.Duration                // starts as the constant stuckTimeout; only resignIfStuck uses it

	// Requests.
	guard     *guard.Guard    // decides which callers may use the HTTP API
	ledger    *ledger.Ledger  // what each account uses outside the core
	variables *stateCalls     // admits the calls of Deps.State; nil if there is none
	api       *httpapi.Server // the HTTP API
	whitelist *whitelist      // nil: the resources of all agents are offered

	// Streams.
	admitter *admitter                       // lets agents register, a few at a time
	grpc     *grpc.Server                    // the server for agents, and for other programs that call a gRPC service
	replicas *grpc.Server                    // the server for the connections between replicas of the log
	toAgents *outbox.Group[*link.FromMaster] // bounds the queues to all agents together
	streams  sync.WaitGroup                  // goroutines of the gRPC servers and agent streams
}

// New creates a master and opens its port. Connections are not served until Run is called.
//
// Errors: errs.Invalid if cfg or a route is invalid; the listener's error if the port is in use.
func New(cfg Config, d Deps) (*Master, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("configure master: %w", err)
	}
	guardCfg := cfg.guardConfig()
	guardDeps := guard.Deps{Log: d.Log, Audit: d.Audit, Trail: d.Trail, Source: d.Source, Token: tokenVerifier(d.Registrar)}
	if d.AccessStore != nil {
		guardCfg.FilesImported = true
		guardDeps.Cluster = d.AccessStore
	}
	httpGuard, err := guard.New(guardCfg, guardDeps)
	if err != nil {
		return nil, fmt.Errorf("configure master: %w", err)
	}
	listener, err := liveness.ListenEarly(context.Background(), net.JoinHostPort(cfg.IP, strconv.Itoa(cfg.Port)))
	if err != nil {
		return nil, fmt.Errorf("open master's port: %w", err)
	}
	m := &Master{
		cfg:            cfg,
		deps:           d,
		log:            d.Log.With("component", "master"),
		contender:      d.Contender,
		listener:       listener,
		advertisedAddr: advertisedAddr(cfg, listener.Addr()),
		started:        time.Now(),
		firstTerm:      make(chan struct{}),
		stuckTimeout:   stuckTimeout,
		guard:          httpGuard,
		ledger:         ledger.New(cfg.accountLimits(d.AccessStore != nil)),
	}
	m.advertised = m.advertisedAddr.String()
	m.toAgents = loop.NewAgentQueues(m.ledger.Shared(ledger.Unsent))
	m.admitter = newAdmitter(m.otherLeader)
	if cfg.Whitelist != "" {
		m.whitelist = &whitelist{path: cfg.Whitelist}
		if _, _, err = m.whitelist.reload(); err != nil {
			_ = listener.Close()
			return nil, fmt.Errorf("configure master: %w", err)
		}
	}
	// Create a loop now to check that the core accepts the configuration. Only a master without a
	// Contender goes on to run this loop.
	first, err := m.load(m.newIdentity(), endlessTerm{context.Background()})
	if err != nil {
		_ = listener.Close()
		return nil, fmt.Errorf("configure master: %w", err)
	}
	if m.contender != nil {
		first = loop.Follower(m.newIdentity(), m.log)
	}
	m.release.Store(m.newGate(first, m.contender == nil))
	m.current.Store(first)
	m.grpc, m.replicas = newServers(&agentLink{m: m}, d)
	if d.State != nil {
		d.State.Attach(m.ledger)
		m.variables = newStateCalls(d.State, m.ledger, m.grpc)
	}
	if m.deps.Supervisor == nil {
		m.deps.Supervisor = supervise.New(m.log)
	}
	if m.api, err = m.newAPI(func() httpapi.Loop { return m.loop() }); err != nil {
		_ = listener.Close()
		return nil, fmt.Errorf("configure master: %w", err)
	}
	m.supervisedAPI = m.deps.Supervisor.Handler("api", m.api)
	if d.ListenLocal != nil {
		if m.local, err = d.ListenLocal(listener.Addr()); err != nil {
			m.local = nil
			m.log.Warn("can't listen on the local socket, so this machine's administrators have to log in", "err", err)
		}
	}
	return m, nil
}

// newAPI creates the HTTP API, whose handlers get their loop from current.
func (m *Master) newAPI(current func() httpapi.Loop) (*httpapi.Server, error) {
	c, d := &m.cfg, &m.deps
	return httpapi.New(httpapi.Config{
		Advertised: m.advertised, Started: m.started,
		Cluster: c.Cluster, Roles: c.Roles, Rates: c.RateLimits,
	}, httpapi.Deps{
		Loop: current, Election: m.contender, Guard: m.guard, Ledger: m.ledger, Log: m.log, LogLevel: d.LogLevel, LogFile: d.LogFile,
		AccessStore: d.AccessStore, Registrar: d.Registrar, SealKey: d.SealKey, Flags: d.Flags, Version: d.Version,
		Routes: m.supervisedRoutes(), Page: d.Page, Gateway: d.Gateway, Standbys: d.Channel.Standbys.Count, Metrics: d.Metrics,
	})
}

// loop returns the loop of the current term. In a follower it returns a placeholder that fails all
// requests.
func (m *Master) loop() *loop.Loop { return m.current.Load() }

// Guard returns the guard of the HTTP API, with which Deps.Routes and Deps.Components authorize their callers.
func (m *Master) Guard() *guard.Guard { return m.guard }

// Ledger returns the accounts, to which Deps.Routes and Deps.Components charge what they keep and do.
func (m *Master) Ledger() *ledger.Ledger { return m.ledger }

// Snapshot returns the whole state, which must not be changed, for Deps.Routes and Deps.Components. It has all changes
// that were made before the call.
//
// Errors: errs.Unavailable in a follower; errs.Exhausted if the loop is too busy.
func (m *Master) Snapshot() (*core.Snapshot, error) {
	v, err := m.loop().CurrentView()
	if err != nil {
		return nil, err
	}
	return v.Snapshot(), nil
}

// Secret returns the value of a stored secret, for Deps.Routes and Deps.Components. They must check the caller's permission.
//
// Errors: those of httpapi.Server.Secret.
func (m *Master) Secret(principal, name string) ([]byte, error) { return m.api.Secret(principal, name) }

// ClusterAddresses returns the addresses that the cluster network uses.
//
// Errors: errs.Unavailable.
func (m *Master) ClusterAddresses() (used []netip.Prefix, err error) {
	err = m.loop().Inspect("", func(c *core.Core) { used = c.Network().Used() })
	return used, err
}

// IsAgentPort reports whether a TCP destination is a port of an agent's machine that no task publishes.
//
// Errors: errs.Unavailable.
func (m *Master) IsAgentPort(to netip.AddrPort) (is bool, err error) {
	err = m.loop().Inspect("", func(c *core.Core) { is = c.IsAgentPort(to) })
	return is, err
}

// KeepPorts replaces what Deps.KeptPorts has returned for a framework that is not subscribed, and so can send no REQUEST.
//
// Errors: errs.Unavailable.
func (m *Master) KeepPorts(framework ids.FrameworkID, ports []*v1.Port) error {
	_, err := m.loop().Ask(loop.OwnAccount, core.KeepPorts{framework: ports})
	return err
}

// SetRoutes replaces the host names of running tasks of one of the orchestrator's frameworks.
//
// Errors: errs.Unavailable; the first of routing.Table.SetRoutes.
func (m *Master) SetRoutes(framework ids.FrameworkID, tasks []sites.TaskRoutes) error {
	reply, err := m.loop().Ask(loop.OwnAccount, core.SetRoutes{Framework: framework, Tasks: tasks})
	if err != nil {
		return err
	}
	return reply.Err
}

// Ping waits until the loop of the current term answers. In a follower it returns immediately.
//
// Errors: ctx.Err().
func (m *Master) Ping(ctx context.Context) error { return m.loop().Ping(ctx) }

// Addr returns the address on which the master listens, "ip:port".
func (m *Master) Addr() string { return m.listener.Addr().String() }

// Advertised returns the address by which others reach the master, "ip:port".
func (m *Master) Advertised() string { return m.advertised }

const (
	// stopTimeout is the time that responses and streams have to end when the master stops.
	stopTimeout = time.Second
	// firstTermTimeout is how long the only master of a cluster waits for its first term before it
	// accepts connections. Otherwise the first callers would be refused.
	firstTermTimeout = 2 * time.Second
	// maxIdleConns is the number of connections that may be open without a request.
	maxIdleConns = 4096
)

// Run serves until ctx ends or a fatal error occurs, which it returns. It closes all streams before
// returning.
func (m *Master) Run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	// port distributes the listener's connections among the HTTP server and the two gRPC servers.
	port := newPort(m.listener, m.log, m.admitter)
	port.channel = m.deps.Channel
	port.requireCert = m.deps.RequiresMachineCerts()
	idle := deadline.NewIdle(maxIdleConns)
	srv, local := m.newServer(ctx, port.unknown, idle), m.newServer(ctx, port.unknown, idle)
	srv.Protocols.SetUnencryptedHTTP2(true) // only the port limits such connections, so the local socket has none
	m.log.Info("master started", "addr", m.Addr(), "advertised", m.advertised)
	group.Go(func() error {
		if m.contender == nil {
			return m.runLoop(ctx, m.loop(), endlessTerm{ctx})
		}
		return m.lead(ctx)
	})
	if m.whitelist != nil {
		group.Go(func() error { m.watchWhitelist(ctx, m.whitelist); return nil })
	}
	group.Go(func() error {
		m.awaitFirstTerm(ctx)
		port.run(ctx)
		return nil
	})
	if m.local != nil {
		group.Go(func() error {
			m.awaitFirstTerm(ctx)
			if err := local.Serve(m.local); !errors.Is(err, http.ErrServerClosed) {
				return fmt.Errorf("serve the local socket: %w", err)
			}
			return nil
		})
	}
	group.Go(func() error {
		if err := srv.Serve(port.subListeners[preface.Other]); !errors.Is(err, http.ErrServerClosed) {
			return fmt.Errorf("serve HTTP: %w", err)
		}
		return nil
	})
	// The gRPC servers run outside group, and m.streams waits for them. The replicas' server is stopped
	// last, because the leader needs the replicated log until its term has ended.
	m.streams.Go(func() { _ = m.grpc.Serve(port.subListeners[preface.Agent]) })
	m.streams.Go(func() { _ = m.replicas.Serve(port.subListeners[preface.Replica]) })
	group.Go(func() error {
		<-ctx.Done()
		stopping, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
		defer cancel()
		unregisterForcedStop := context.AfterFunc(stopping, m.grpc.Stop) // cuts GracefulStop short after stopTimeout
		defer unregisterForcedStop()
		m.grpc.GracefulStop() // lets agents receive the reason why their streams end
		if errors.Join(srv.Shutdown(stopping), local.Shutdown(stopping)) != nil {
			return errors.Join(srv.Close(), local.Close())
		}
		return nil
	})
	err := group.Wait()
	m.replicas.Stop()
	m.streams.Wait()
	m.log.Info("master stopped")
	return err
}

// newServer returns a server for HTTP/1 whose requests end with ctx. A connection counts in unknown until its first
// request. After that it counts in idle, except while its current request counts against an account's limit.
func (m *Master) newServer(ctx context.Context, unknown, idle *deadline.Idle) *http.Server {
	protocols := &http.Protocols{}
	protocols.SetHTTP1(true)
	return &http.Server{
		Handler:           idle.Handler(m),
		Protocols:         protocols,
		HTTP2:             &http.HTTP2Config{MaxConcurrentStreams: maxHTTP2Streams},
		MaxHeaderBytes:    bounds.MaxHeaderBytes,
		ReadHeaderTimeout: 10 * time.Second,
		IdleTimeout:       2 * liveness.IdleTimeout,
		ConnState: func(c net.Conn, s http.ConnState) {
			idle.ConnState(c, s)
			unknown.Set(c, s == http.StateNew)
		},
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return httpapi.WithBatchConn(channel.ConnContext(ctx, c), c)
		},
		BaseContext: func(net.Listener) context.Context { return ctx },
		ErrorLog:    slog.NewLogLogger(m.log.Handler(), slog.LevelDebug),
	}
}

// awaitFirstTerm waits, for at most firstTermTimeout, until a cluster's only master has been
// elected. It returns immediately if there are other masters or no Contender.
func (m *Master) awaitFirstTerm(ctx context.Context) {
	if m.contender == nil || !m.contender.Alone() {
		return
	}
	select {
	case <-m.firstTerm:
	case <-time.After(firstTermTimeout):
	case <-ctx.Done():
	}
}
