package agent

import (
	"cmp"
	"context"
	"crypto/ed25519"
	cryptorand "crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"os"
	"runtime"
	"strconv"
	"time"

	"github.com/google/uuid"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"mezzo/access/authority"
	"mezzo/access/channel"
	"mezzo/access/site"
	"mezzo/access/store"
	"mezzo/agent/advertise"
	"mezzo/agent/capacity"
	"mezzo/agent/core"
	"mezzo/agent/fetch"
	"mezzo/agent/health"
	"mezzo/agent/httpapi"
	"mezzo/agent/inbox"
	"mezzo/agent/masterlink"
	"mezzo/agent/qos/disk"
	"mezzo/agent/runner"
	"mezzo/api/errs"
	"mezzo/api/limits/bounds"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/ingress"
	"mezzo/api/wire/reach"
	"mezzo/client/election"
	"mezzo/containerizer"
	"mezzo/containerizer/cache"
	"mezzo/containerizer/shim"
	"mezzo/images"
	"mezzo/internal/atomicfile"
	"mezzo/internal/cadence"
	"mezzo/internal/clock/system"
	"mezzo/internal/deadline"
	"mezzo/internal/liveness"
	"mezzo/internal/loglevel"
	"mezzo/internal/prom"
	"mezzo/isolator"
	"mezzo/network"
)

// Containers is the agent's interface to the container runtime. *containerizer.Containerizer
// implements it.
type Containers interface {
	runner.Runtime
	Wait(ctx context.Context, id ids.ContainerID) (containerizer.Termination, error)
	Usage(ctx context.Context, id ids.ContainerID) (isolator.Usage, error)
	// CPUTime returns only the field CPU of Usage, which is much cheaper.
	CPUTime(id ids.ContainerID) (time.Duration, error)
	// SocketCounts returns a text that changes with the number of sockets in a container's network namespace; "" if that is unknown.
	SocketCounts(id ids.ContainerID) string
	// ExecSockets returns the inodes of the sockets that the processes of Exec have open in a container.
	ExecSockets(ctx context.Context, id ids.ContainerID) ([]uint32, error)
	// PID returns the ID of a running container's first process.
	PID(ctx context.Context, id ids.ContainerID) (uint32, error)
	// SweepNetworks releases the addresses that CNI plugins hold for removed containers, until ctx ends.
	SweepNetworks(ctx context.Context)
	// LayerDir returns the directory with a container's changes to the files of its image, or "".
	LayerDir(ctx context.Context, id ids.ContainerID) (string, error)
	// Exec starts an extra process in a running container.
	Exec(ctx context.Context, id ids.ContainerID, s containerizer.ExecSpec, io containerizer.Streams) (containerizer.Process, error)
	// WriteLog adds a line to the log of a running container.
	WriteLog(ctx context.Context, id ids.ContainerID, line string) error
	// WatchShims reports the containers whose shims are stuck or dead, at first and after each change, until ctx ends.
	WatchShims(ctx context.Context, report func(shim.Faults))
	// ShimAnswers reports whether the shim of a container answers a ping within a second.
	ShimAnswers(ctx context.Context, id ids.ContainerID) bool
	// Terminal opens the terminal of a container that was launched with one.
	Terminal(ctx context.Context, id ids.ContainerID) (containerizer.Terminal, error)
	// DialStream connects to the stream of a container that was launched with one.
	DialStream(ctx context.Context, name string) (net.Conn, error)
	// FollowNameService keeps the containers' /etc/resolv.conf and /etc/hosts up to date until ctx ends.
	FollowNameService(ctx context.Context)
}

// Deps holds the external dependencies of an agent.
type Deps struct {
	Log        *slog.Logger      // the agent's log
	LogLevel   *loglevel.Level   // changes the level of Log; nil if it can't be changed
	LogFile    string            // the file that Log writes to, served by the API; empty if there is none
	Containers Containers        // runs the containers
	Images     Images            // nil if there are none to prune
	Containerd health.Containerd // nil if there is none to watch
	Projects   disk.Projects     // nil if project quotas are off on the file system of the work_dir
	ImageUse   disk.Cache        // adds up a principal's images; may be nil
	BundleUse  disk.Cache        // likewise, for its uploaded files
	Caches     *cache.Store      // the jobs' caches of packages; may be nil
	EqualsRoot func(string) bool // as in httpapi.Config; may be nil
	Network    Network           // gets the changes of the cluster network; may be nil
	LacksCNI   func(string) bool // reports whether the site has no CNI network of this name; nil if it has none at all
	Devices    DeviceSurvey      // follows the changes of Config.Devices; may be nil
	Detector   election.Detector // finds the leading master
	Flags      map[string]string // as shown by /flags
	Version    *v1.VersionInfo   // this program's build; its version is "x.y.z"
	Debug      http.Handler      // serves /debug to administrators; may be nil

	Protection // of tasks from their neighbours

	// ClusterRange returns the addresses of the cluster network, or the zero value while the machine is not in it.
	// Tasks must not reach them through their URIs and checks. It may be nil.
	ClusterRange func() netip.Prefix

	// FreeCaches removes unused caches and bundles from the disk of the work_dir, until enough returns true. It may be nil.
	FreeCaches func(ctx context.Context, enough func() bool) error

	// TryLaunch starts and removes a container that has nothing of a tenant's, and returns why it can't. It may be nil.
	TryLaunch func(context.Context) error

	// Restrict sets what tasks may reach outside the cluster network. The agent calls it before it recovers containers. It may be nil.
	Restrict func(network.Limits)
	// SyncSites gives the HTTPS proxy a table of sites, unless that is nil, and returns the proxy's state. It may be nil.
	SyncSites func(*ingress.Table) (ingress.Report, error)
	// SiteLog reads a site's log. It is required with SyncSites.
	SiteLog func(context.Context, ingress.LogQuery) (ingress.Report, error)
	// SetMasters gets the addresses of the leader and of all masters when they change. It may be nil.
	SetMasters func(leader netip.AddrPort, all []netip.AddrPort)
	// Identity returns the agent's current certificate, which it uses for TLS both to masters and on
	// its own port. If Identity is nil, connections are not encrypted.
	Identity func() *authority.Identity
	Site     *site.Certificates    // certificates from the site's own authority; may be nil
	Plain    channel.Networks      // networks whose clients may connect without TLS
	User     func(net.Conn) string // names a connection's local user if trusted as an administrator; may be nil
	// TokenKeys returns the public keys that verify tokens issued by the masters. If it is nil, the
	// agent rejects such tokens.
	TokenKeys func() []ed25519.PublicKey
	// Mirror holds the masters' logins and rules. If it is nil, only the files in Config.Guard apply.
	Mirror *store.Mirror
	// SiteMetrics returns the series of the HTTPS proxy for /metrics. It may be nil.
	SiteMetrics func() []prom.Series
	// Metrics returns further series for /metrics. It may be nil.
	Metrics func(context.Context) []prom.Series
	// ListenLocal opens the unix socket on which this machine's administrators use the API without a
	// login. Its argument is the address of the agent's TCP listener. It may be nil.
	ListenLocal func(net.Addr) (net.Listener, error)
	// Address is the result of Config.NewAddress, if the caller needs it too. It may be nil.
	Address *advertise.Address
}

// Agent runs the tasks of one machine. It ties together the event loop, the connection to the master
// and the HTTP server. Create it with New and start it with Run.
type Agent struct {
	machine capacity.Machine // as it was at the start
	plan    capacity.Plan

	cfg      Config          // never changes
	log      *slog.Logger    // has the component agent
	listener net.Listener    // the agent's port
	local    net.Listener    // the unix socket for this machine's administrators; may be nil
	loopback net.Listener    // serves executors; nil if listener does
	inside   net.Listener    // serves executors in networks of their own
	waiting  *deadline.Idle  // the connections of all listeners that have no admitted request
	home     *home           // the locked work_dir, and the identity saved in it
	loop     *loop           // owns the core
	audit    *auditReporter  // passes audit entries to the leader
	linker   *linker         // maintains the connection to the master
	server   *httpapi.Server // serves all listeners
	vitals   *health.Reader  // takes the readings that decide whether the agent is sick
	images   Images          // may be nil
}

// New validates cfg, locks the work_dir, opens the port and detects the machine's resources. The
// caller must then call Run, which starts serving and releases the lock and the port on return.
func New(ctx context.Context, cfg Config, d Deps) (*Agent, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("configure agent: %w", err)
	}
	if err := CheckWorkDir(cfg.WorkDir); err != nil {
		return nil, err
	}
	h, err := openHome(cfg.WorkDir)
	if err != nil {
		return nil, err
	}
	h.release = d.Version.GetGitTag()
	listener, err := liveness.ListenEarly(ctx, net.JoinHostPort(cfg.IP, strconv.Itoa(cfg.Port)))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open agent's port: %w", err), h.close())
	}
	a := &Agent{cfg: cfg, log: d.Log.With("component", "agent"), home: h, waiting: deadline.NewIdle(maxWaitingConns)}
	a.listener = a.secure(listener, d)
	if err := a.assemble(ctx, d); err != nil {
		return nil, errors.Join(err, listener.Close(), a.close())
	}
	if d.ListenLocal != nil {
		if a.local, err = d.ListenLocal(listener.Addr()); err != nil {
			a.local = nil
			a.log.Warn("can't listen on the local socket, so this machine's administrators have to log in", "err", err)
		} else {
			a.local = a.waiting.Listener(a.local)
		}
	}
	return a, nil
}

// secure limits the waiting connections of l. It adds TLS and the identification of local clients, if the agent has a certificate.
func (a *Agent) secure(l net.Listener, d Deps) net.Listener {
	return a.withTLS(a.waiting.Listener(l), d)
}

// withTLS is like secure, for a listener that limits its waiting connections itself.
func (a *Agent) withTLS(l net.Listener, d Deps) net.Listener {
	if d.Identity == nil {
		return l
	}
	secure := channel.Secure(d.Identity, d.Site, d.Plain)
	secure.User, secure.OnlyHTTP1 = d.User, true
	return channel.NewListener(l, secure, a.log)
}

// openExecutorPort sets a.home.executorEndpoint, and a.loopback if that address needs its own listener.
func (a *Agent) openExecutorPort(ctx context.Context, d Deps) error {
	inUse := ""
	if len(a.loop.recovery.Executors) > 0 {
		inUse = a.home.saved.ExecutorEndpoint
	}
	endpoint, l, err := listenForExecutors(ctx, a.listener.Addr().(*net.TCPAddr), inUse)
	if err != nil {
		return fmt.Errorf("open the port for executors: %w", err)
	}
	if inUse != "" && endpoint != inUse {
		a.log.Warn("running executors can't reconnect, because another program listens at their address for the agent", "address", inUse)
	}
	a.home.executorEndpoint = endpoint
	if l != nil {
		a.loopback = a.secure(l, d)
	}
	return nil
}

// close closes the agent's files and unlocks the work_dir. The loop must not be running.
func (a *Agent) close() (err error) {
	if a.loopback != nil {
		_ = a.loopback.Close() // the server has closed it, if it ran
	}
	if a.inside != nil {
		_ = a.inside.Close() // likewise
	}
	if l := a.loop; l != nil && l.records != nil {
		err = l.records.close()
	}
	if l := a.loop; l != nil && l.journal != nil {
		err = errors.Join(err, l.journal.close())
	}
	return errors.Join(err, a.home.close())
}

// assemble creates the loop, the linker and the HTTP server, and wires them together.
func (a *Agent) assemble(ctx context.Context, d Deps) error {
	if d.Address == nil {
		d.Address = a.cfg.NewAddress(nil)
	}
	d.Address.Check() // the work_dir exists by now
	ip, port := d.Address.IP(), cmp.Or(a.cfg.AdvertisePort, a.listener.Addr().(*net.TCPAddr).Port)
	endpoint := hostPort(ip, port)
	info, err := a.info(port)
	if err != nil {
		return err
	}
	key, err := containerKey(a.cfg.ContainerKeyFile, a.cfg.WorkDir)
	if err != nil {
		return err
	}
	a.audit = newAuditReporter(info.GetHostname(), a.cfg.WorkDir, d)
	apiGuard, err := newGuard(a.cfg, d, key, a.audit)
	if err != nil {
		return err
	}
	rules := func(role, principal string) reach.Rules { return apiGuard.Policy().Reach(role, principal) }
	if d.Restrict != nil {
		d.Restrict(network.Limits{Rules: rules, AgentPort: uint16(port)})
	}
	coreConfig := a.coreConfig(info, d.Version.GetVersion(), endpoint, ip)
	coreConfig.Token = key.MustSign
	var why string
	if coreConfig.Lending, why = lending(a.cfg, d.Pool, a.machine, a.plan); why != "" {
		a.log.Info("the agent lends only unreserved capacity to preemptible jobs", "why", why)
	}
	coreConfig.Permit.CoreCost = coreCost(info)
	a.loop = &loop{
		Inbox: inbox.New(httpapi.AccountOf), cfg: a.cfg, log: a.log, home: a.home,
		address: endpoint, advertised: d.Address, daemon: d.Containers, inside: newInsideListener(a.waiting),
		master: &uplink{}, calls: &calls{waiting: make(map[core.CallID]chan<- core.Answer)}, shutdown: make(chan struct{}, 1),
	}
	isNew := info.Id == nil // no agent ID is saved in the work_dir
	if a.loop.journal, a.loop.recovery, err = openJournal(a.cfg, a.home.release, isNew, a.log); err != nil {
		return err
	}
	if a.cfg.Recover == RecoverShutdown {
		a.PrepareShutdown()
	}
	if err := a.openExecutorPort(ctx, d); err != nil {
		return err
	}
	coreConfig.ExecutorEndpoint = a.home.executorEndpoint
	a.loop.core = core.New(coreConfig)
	if err := a.loop.openParts(d, rules, apiGuard.TeamGeneration); err != nil {
		return err
	}
	if a.loop.usage, err = newUsageMeter(ctx, a.loop, d, a.machine, a.plan); err != nil {
		return err
	}
	d.User = nil // a caller in another network namespace is never one of this machine's users
	a.inside = a.withTLS(a.loop.inside, d)
	a.vitals = &health.Reader{WorkDir: a.cfg.WorkDir, Containerd: d.Containerd}
	a.images = d.Images
	credentials := masterCredentials(d.Identity)
	masters := masterlink.NewLookout(d.Detector, masterlink.AskWith(credentials))
	masters.Standby = masterlink.NewStandbyPool(d.Identity, newRandom())
	dial := namingDialer(mirrorDialer(dialMaster(credentials, masters.Standby, d.Address.Connected), d.Mirror, d.Log), d.SetMasters)
	a.linker = &linker{
		lookout: masters, dial: a.audit.dialer(dial),
		backoffFactor: a.cfg.RegistrationBackoffFactor, random: newRandom(),
		log: d.Log.With("component", "link"), owner: a.loop,
	}
	a.server = httpapi.New(httpapi.Config{
		Snapshot: a.loop.snapshot, Core: a.loop, Executors: a.loop.executors, Processes: d.Containers, Guard: apiGuard,
		Log: d.Log.With("component", "http"), LogLevel: d.LogLevel, LogFile: d.LogFile, Conditions: a.loop.conditions.current,
		Pulse: &a.loop.pulse, Followers: &a.loop.followers, ServiceTasks: a.loop.serviceTasks, DialTask: a.loop.checks.dialTask,
		WorkDir: a.cfg.WorkDir, Endpoint: endpoint, Flags: d.Flags, Version: d.Version, Images: d.Images, Projects: d.Projects,
		Network: d.Network, Debug: d.Debug, History: a.loop.records.find, Blobs: blobServer(a.loop.disk, d, apiGuard),
		ViewOf: a.loop.viewOf, FindTokens: a.cfg.Guard.Login.Executors, Metrics: d.Metrics, Results: a.loop.records.results,
		UsageBatch: a.loop.tally.batch, EqualsRoot: d.EqualsRoot, SyncSites: d.SyncSites, SiteLog: d.SiteLog, ClusterRange: d.ClusterRange,
		SiteMetrics: d.SiteMetrics,
		VolumeOps:   a.loop.volumeOps, Volumes: a.loop.volumes, HasCertificate: d.Identity != nil, Disk: a.loop.disk.manager,
	})
	return nil
}

func (a *Agent) coreConfig(info *v1.AgentInfo, version, endpoint, ip string) core.Config {
	return core.Config{
		Agent: info, Version: version, Platform: "linux/" + runtime.GOARCH, Address: endpoint, IP: ip,
		NewID: func() [16]byte { return uuid.New() },

		ShutdownGrace:                 a.cfg.ExecutorShutdownGrace,
		ExecutorRegistrationTimeout:   a.cfg.ExecutorRegistrationTimeout,
		ExecutorReregistrationTimeout: a.cfg.ExecutorReregistrationTimeout,

		WorkDir:      a.cfg.WorkDir,
		MemDetected:  a.plan.MemDetected,
		MaxTasks:     int32(cmp.Or(a.cfg.MaxTasks, a.machine.MaxTasks())),
		Permit:       permitOf(a.cfg, a.machine.CPUs),
		Environment:  a.cfg.ExecutorEnvironment,
		LibmesosPath: a.cfg.LibmesosPath,
		CheckURIs:    fetch.Check,
		Beat:         cadence.Origin(),
		KeepResults:  a.cfg.GCDelay,

		MaxCompletedFrameworks:        a.cfg.MaxCompletedFrameworks,
		MaxCompletedTasksPerFramework: a.cfg.MaxCompletedTasksPerFramework,
	}
}

// maxWaitingConns is how many connections may be open without an admitted request.
const maxWaitingConns = 2048

// newRandom returns a generator of random numbers in [0, 1), seeded differently on each agent.
func newRandom() func() float64 {
	var seed [32]byte
	_, _ = cryptorand.Read(seed[:]) // never fails (package crypto/rand)
	return rand.New(rand.NewChaCha8(seed)).Float64
}

// info returns the description with which the agent registers. If an earlier process used the same
// work_dir, the description has its agent ID.
func (a *Agent) info(port int) (*v1.AgentInfo, error) {
	id, err := a.home.load()
	if errors.Is(err, errs.Unsupported) && a.cfg.Recover == RecoverCleanup {
		a.log.Warn("the saved state is from a newer release; killing all tasks, so that the next start registers a new agent", "err", err)
		a.home.fromNewerRelease, err = true, nil // the loop discards the saved state when it exits
	}
	if err != nil {
		return nil, err
	}
	if err := a.home.loadGeneration(); err != nil {
		return nil, err
	}
	if a.machine, err = describeMachine(a.cfg); err != nil {
		return nil, err
	}
	if a.plan, err = capacity.PlanFor(a.cfg.Resources, a.machine); err != nil {
		return nil, err
	}
	total := a.plan.Offer
	attributes, err := attributesOf(a.cfg)
	if err != nil {
		return nil, err
	}
	info := &v1.AgentInfo{
		Hostname: proto.String(a.cfg.Hostname), Port: proto.Int32(int32(port)),
		Resources: total.Proto(), Attributes: attributes,
	}
	if id.AgentID != "" {
		info.Id = id.AgentID.Proto()
	}
	return info, offerCores(info, a.cfg.Resources, a.cfg.Cores)
}

// Addr returns the address that the agent listens on, "ip:port".
func (a *Agent) Addr() string { return a.listener.Addr().String() }

// Progress reports the progress of pulling a container's image. It may be called frequently, because
// only a few of the reports are forwarded to the framework.
func (a *Agent) Progress(id ids.ContainerID, p images.Progress) {
	a.loop.runner.ReportProgress(id, p.String())
}

// Disk returns the manager of the agent's disk, which the containerizer and the image store must ask before they write.
func (a *Agent) Disk() *disk.Manager { return a.loop.disk.manager }

// Run serves until ctx ends, and then returns nil. It returns an error if the agent can't go on, or
// if the master removed it. First it takes over the tasks of an earlier process on the same
// work_dir, and destroys orphaned containers.
func (a *Agent) Run(ctx context.Context) (err error) {
	defer func() { err = errors.Join(err, a.close()) }()
	note, _ := os.ReadFile(clockPath(a.cfg.WorkDir)) // a new agent has none
	system.Continue(note, 0 /* held */)
	if err := a.loop.recover(ctx); err != nil {
		a.loop.Inbox.Close()
		if a.local != nil {
			err = errors.Join(err, a.local.Close())
		}
		return errors.Join(err, a.listener.Close())
	}
	if a.loop.core.View().Agent.GetId() == nil { // a new agent does not inherit the keys of a removed one
		a.dropSites()
	}
	a.loop.startWorkers(a.vitals, a.images)
	a.log.Info("agent started", "address", a.Addr(), "work_dir", a.cfg.WorkDir)
	// The loop always stops first, either because ctx is done or because the linker or the server
	// failed. Those two keep running until then, since the loop may need them to shut down its
	// tasks.
	ctx, stopLoop := context.WithCancel(ctx)
	defer stopLoop()
	serving, stopServing := context.WithCancel(context.WithoutCancel(ctx))
	defer stopServing()
	var g errgroup.Group
	g.Go(func() error {
		defer stopServing()
		return a.loop.run(ctx)
	})
	g.Go(func() error {
		defer stopLoop()
		return a.linker.run(serving)
	})
	g.Go(func() error {
		defer stopLoop()
		return a.serve(serving)
	})
	g.Go(func() error {
		a.audit.Run(serving)
		return nil
	})
	g.Go(func() error {
		a.loop.daemon.FollowNameService(serving)
		return nil
	})
	g.Go(func() error {
		a.loop.daemon.SweepNetworks(serving)
		return nil
	})
	g.Go(func() error {
		system.Keep(serving, a.log, func(note []byte) error { return atomicfile.Write(clockPath(a.cfg.WorkDir), note, 0o600) })
		return nil
	})
	err = g.Wait()
	if a.cfg.DestroyOnExit || a.loop.exit != nil && a.loop.exit.Removed { // no later agent cleans up
		a.loop.conditions.trial.AwaitTests()
		a.dropSites()
	}
	a.loop.usage.io.stop()
	a.server.Close(context.WithoutCancel(ctx))
	return err
}

// dropSites ends the HTTPS proxy, and deletes the keys of the sites.
func (a *Agent) dropSites() {
	if a.server.SyncSites == nil {
		return
	}
	if _, err := a.server.SyncSites(&ingress.Table{}); err != nil {
		a.log.Warn("can't end the HTTPS proxy; run `mezzo admin cleanup`", "err", err)
	}
}

// PrepareShutdown has the agent stop its tasks in order, because the machine shuts down. It does not wait: Run returns nil when they
// have ended. Any goroutine may call it, also repeatedly.
func (a *Agent) PrepareShutdown() {
	select {
	case a.loop.shutdown <- struct{}{}:
	default:
	}
}

// Ping waits until Run has recovered the tasks, and the agent's loop answers. A sick agent answers too, unless its loop is stuck.
//
// Errors: errs.Unavailable if the agent has stopped; ctx.Err().
func (a *Agent) Ping(ctx context.Context) error { return a.loop.Ping(ctx) }

// slowClientTimeout is how long a client may take to send a request, and to read each part of the answer.
const slowClientTimeout = liveness.CallTimeout

// connState keeps counting a connection as waiting when a request arrives. Only package httpapi exempts it, by admitting the request.
func (a *Agent) connState(c net.Conn, s http.ConnState) {
	if s != http.StateActive && s != http.StateNew {
		a.waiting.ConnState(c, s)
	}
}

// serve answers HTTP/1 until ctx ends. With HTTP/2, a few bytes from a stranger could cost much memory and CPU time.
func (a *Agent) serve(ctx context.Context) error {
	srv := &http.Server{
		Handler:           deadline.Handler(a.server, slowClientTimeout),
		MaxHeaderBytes:    bounds.MaxHeaderBytes,
		ReadHeaderTimeout: 10 * time.Second,
		IdleTimeout:       2 * liveness.IdleTimeout,
		ConnState:         a.connState,
		ConnContext:       channel.ConnContext,
		ErrorLog:          slog.NewLogLogger(a.log.Handler(), slog.LevelDebug),
	}
	unregisterClose := context.AfterFunc(ctx, func() { _ = srv.Close() }) // Serve returns the reason
	defer unregisterClose()
	for _, l := range []net.Listener{a.local, a.loopback, a.inside} {
		if l != nil {
			go func() { _ = srv.Serve(l) }() // returns when srv is closed
		}
	}
	if err := srv.Serve(a.listener); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve: %w", err)
	}
	return nil
}
