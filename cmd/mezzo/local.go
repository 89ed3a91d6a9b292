package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sync/errgroup"

	"mezzo/access/authority"
	"mezzo/access/channel"
	"mezzo/access/socket"
	"mezzo/agent"
	"mezzo/api/errs"
	"mezzo/cli"
	"mezzo/client/election"
	"mezzo/internal/dirlock"
	"mezzo/internal/flags"
	"mezzo/internal/loglevel"
	"mezzo/internal/supervise"
	"mezzo/internal/workformat"
	"mezzo/master"
	"mezzo/network/sitenet"
	"mezzo/replog"
	"mezzo/ui"
	"mezzo/ui/serve"
)

// local is the configuration of `mezzo local`: a master and agents in one process.
type local struct {
	logLevel *loglevel.Level // the current log level; the API can change it
	logFile  string          // the log file that the API serves; empty if there is none
	service  *service        // the daemon that runs this
	p        process         // streams and environment of this process
	services servicesFeature // the scheduler beside the master
	master   master.Config   // the master's settings
	agent    agent.Config    // settings common to all agents; agentConfig adds the individual ones
	node     nodeConfig      // settings for containers and images, shared by all agents
	uploads  uploadsFeature  // the master's store of images and bundles
	agents   int             // how many agents to start
	workDir  string          // directory for the files of the master and all agents
	// hostname is the value of --hostname. If it is empty, each agent is named after its address or
	// the machine (see localHost).
	hostname string
	set      *flags.Set   // all flags, for the API to show
	open     openConfig   // whether the cluster is open to anyone, or requires TLS and logins
	secure   secureConfig // the master's TLS settings
	// owner is the ID of the user who started this process with sudo; -1 if nobody did. Like root, that
	// user needs no login.
	owner int
}

// localHelp is what `mezzo local --help` prints. %[1]s is the name of the program.
const localHelp = `Start a cluster on this machine, to try mezzo: a master and agents in one process.
It needs root, containerd and runc. Ctrl-C ends the cluster and all its tasks.

Usage: sudo %[1]s [--name=value]...

Examples:
  sudo %[1]s
  sudo %[1]s --agents=3 --resources='cpus:2;mem:2048'

Flags:
  --agents=N        number of agents (default: 1)
  --resources=LIST  size of each agent, with mem in MiB (default: the whole machine)
  --work_dir=DIR    where it keeps its data (default: /var/lib/mezzo/local)
  --port=PORT       port of the API and the web UI (default: 5050)
  --ip=IP           address to listen on (default: 127.0.0.1)
  --isolation=none  enforce no limits, for a machine without cgroups v2
  --help-all        list all flags
`

// newLocal returns the `mezzo local` daemon with its flags registered. name is how it was invoked.
func newLocal(p process, name string) *service {
	s := newService(p, name, "Run a master and agents in one process, to try mezzo. Its tasks end when it ends.")
	s.another = newLocal
	s.brief = fmt.Sprintf(localHelp, name)
	l := &local{
		service: s, p: p, master: defaultMaster(name), agent: agent.Default(), agents: 1,
		workDir: "/var/lib/mezzo/local", set: s.flags, owner: sudoUID(p.environ),
	}
	l.secure.plain = channel.Loopback // clients on this machine may connect without TLS
	l.open.add(s.flags, name)
	l.master.IP = "127.0.0.1"
	l.master.FilterGPUResources = false // on a machine with a GPU, other tasks would find no agent
	s.flags.String(&l.master.IP, "ip", "IP address that the master and the agents listen on.")
	s.flags.Int(&l.master.Port, "port",
		"Port of the master. 0 picks a free port. With the default port, agents use 5051 and up, otherwise "+
			"free ports.")
	s.flags.Int(&l.agents, "agents", "Number of agents. Each offers the whole machine unless --resources is set.")
	s.flags.String(&l.hostname, "hostname",
		"Host name to advertise to frameworks and browsers. Without it, and with a loopback --ip, each of "+
			"several agents has its own IP address as its name: 127.0.0.1, 127.0.0.2, ….")
	s.flags.Path(&l.workDir, "work_dir", "Directory for everything that the master and the agents store.")
	commonMasterFlags(s.flags, &l.master)
	l.services.add(s.flags)
	guardFlags(s.flags, &l.master.Guard)
	loginFlags(s.flags, &l.master.Guard)
	commonAgentFlags(s.flags, &l.agent)
	l.node.add(s.flags)
	l.uploads.add(s.flags)
	s.run = func(ctx context.Context, log *slog.Logger) error {
		l.logLevel, l.logFile = s.logLevel, s.logFile()
		return adviseSudo(l.run(ctx, log), name, os.Geteuid())
	}
	return s
}

// adviseSudo adds the fix to err, if the program failed because it runs as the user uid and not as root.
func adviseSudo(err error, program string, uid int) error {
	if uid == 0 || !errors.Is(err, fs.ErrPermission) {
		return err
	}
	return fmt.Errorf("only root can start containers: run `sudo %s` (%w)", program, err)
}

// run locks the work directory, sets up the master's TLS and its single-replica log, and runs the
// cluster until ctx is canceled.
func (l *local) run(ctx context.Context, log *slog.Logger) error {
	if l.agents < 0 || l.agents > 1000 {
		return fmt.Errorf("--agents=%d: want 0 to 1000: %w", l.agents, errs.Invalid)
	}
	if err := l.services.certificates.cfg.Validate(); err != nil {
		return err
	}
	dir, err := filepath.Abs(l.workDir)
	if err != nil {
		return err
	}
	l.master.WorkDir = filepath.Join(dir, "master")
	if err := workformat.Mark(l.master.WorkDir); err != nil { // it also creates dir
		return err
	}
	// Take the lock first: a second `mezzo local` would destroy the containers of this one.
	lock, err := dirlock.Take(dir)
	if err != nil {
		return fmt.Errorf("open work_dir: %w", err)
	}
	defer lock.Close()
	l.master.Hostname = cmp.Or(l.hostname, l.master.Hostname)
	// Decide whether the cluster is open or closed, and set the matching defaults for TLS, logins and
	// user namespaces.
	l.open.resolve(l.set, authority.Master, l.master.WorkDir, &l.secure, &l.master.Guard)
	l.open.resolveUserNamespaces(l.set, &l.node)
	l.master.Warning = l.open.warning(l.master.Guard)
	if l.master.Warning != "" {
		log.Warn(l.master.Warning)
	}
	deps := master.Deps{
		Log: log, LogLevel: l.logLevel, LogFile: l.logFile, Flags: l.set.Values(),
		Version: versionInfo(), ListenLocal: adminListener(l.owner), Page: serve.New(ui.Files()), SiteNetworks: sitenet.Networks,
		Supervisor: supervise.New(log),
	}
	identity, err := l.secure.setUpMaster(ctx, &l.master, "", nil, &deps) // no other masters to join
	if err != nil {
		return err
	}
	// Processes of root and of the owner on this machine need no login, even over TCP.
	deps.Channel.User = socket.Clients(l.owner)
	ens, err := (&replicaConfig{initialize: true, lease: replog.DefaultLease}).open(ctx, &l.master, identity.dial, log)
	if err != nil {
		return err
	}
	deps.Contender, deps.Replica = ens, ens.Server(deps.Registrar)
	deps.Routes = append(deps.Routes, logRoutes(ens, identity.dial, &l.services)...)
	deps.Metrics = masterMetrics(identity.certificate(), l.secure.site, ens)
	deps.Routes = append(deps.Routes, l.service.debugRoute(l.master.WorkDir), descriptionRoute())
	defer l.services.startAudit(ctx, &l.master, identity.machine, ens, &deps)()
	stopAccessStore, err := startAccessStore(ctx, &l.master, identity.machine, ens, &deps)
	if err != nil {
		return errors.Join(err, ens.Close())
	}
	defer stopAccessStore()
	addGateway(&l.master, identity, nil, &deps)
	stopUploads, err := l.uploads.start(ctx, l.master.WorkDir, identity.machine, ens, &deps)
	if err != nil {
		return errors.Join(err, ens.Close())
	}
	defer stopUploads()
	// The registrar signs the machines' certificates, and exists only with TLS. Follow keeps it up to
	// date with the log, and renews the master's certificate.
	if deps.Registrar != nil {
		go deps.Registrar.Follow(ctx, ens.Machines())
	}
	l.services.site, l.services.isLocal = l.secure.site, true
	l.services.start(&l.master, &l.uploads, identity.machine, ens, &deps)
	return errors.Join(l.runCluster(ctx, deps, dir), ens.Close())
}

// sudoUID returns the ID of the user who started this process with sudo, -1 if nobody did.
func sudoUID(environ []string) int {
	id, err := strconv.Atoi(lookupEnv(environ, "SUDO_UID"))
	if err != nil || os.Geteuid() != 0 {
		return -1
	}
	return id
}

// runCluster runs the master, and the agents if there are any.
func (l *local) runCluster(ctx context.Context, d master.Deps, dir string) error {
	readAPI := addViews(&l.master, &l.services, &d)
	m, err := master.New(l.master, d)
	if err != nil {
		return err
	}
	l.uploads.master = m
	if d.Registrar != nil { // the cluster uses TLS
		// The master can't identify a user who connects through a proxy or from outside its VM.
		// Save an admin login for that case.
		stop := l.maintainLogin(ctx, d.Registrar, m.Addr(), d.Log)
		defer stop()
	}
	l.services.attach(m)
	readAPI.Attach(m)
	if l.agents == 0 {
		l.printGreeting(m.Addr())
		return m.Run(ctx)
	}
	var workDirs []string
	for i := range l.agents {
		workDirs = append(workDirs, localWorkDir(dir, i))
	}
	l.node.protectFiles(l.master.WorkDir, l.master.Guard.Credentials)
	if l.owner >= 0 { // that user has an admin's credentials
		l.node.protectedUIDs = []uint32{uint32(l.owner)}
	}
	machine, err := l.node.open(ctx, dir, workDirs, d.Log) // containerd, images and the parent cgroup, which the agents share
	if err != nil {
		return err
	}
	return errors.Join(l.runWithAgents(ctx, m, machine, dir), machine.stop(ctx))
}

// runWithAgents runs the master and the agents until ctx is canceled or one of them fails. It stops
// the agents first, so that the master still receives the final status updates of their tasks.
func (l *local) runWithAgents(ctx context.Context, m *master.Master, machine *machine, dir string) error {
	masterCtx, stopMaster := context.WithCancel(context.WithoutCancel(ctx))
	defer stopMaster()
	masterDone := make(chan error, 1)
	go func() { masterDone <- m.Run(masterCtx) }() // start the master first: it signs the agents' certificates
	agents, err := l.newAgents(ctx, m.Addr(), machine, dir)
	if err != nil {
		stopMaster()
		return errors.Join(err, <-masterDone)
	}
	running, agentsCtx := errgroup.WithContext(ctx)
	running.Go(func() error {
		select {
		case err := <-masterDone:
			masterDone <- err // put it back for the final receive below
			return fmt.Errorf("master ended: %w", err)
		case <-agentsCtx.Done():
			return nil
		}
	})
	for _, a := range agents {
		running.Go(func() error { return a.Run(agentsCtx) })
	}
	l.printGreeting(m.Addr())
	err = running.Wait()
	stopMaster()
	return errors.Join(err, <-masterDone)
}

// newAgents creates the agents without starting them. If TLS is on, each first joins the cluster
// through the running master.
func (l *local) newAgents(ctx context.Context, masterAddr string, machine *machine, dir string) (agents []*agent.Agent, err error) {
	detector, err := election.Parse(masterAddr)
	if err != nil {
		return nil, err
	}
	for i := range l.agents {
		c := l.agentConfig(ctx, i, dir)
		if err := workformat.Mark(c.WorkDir); err != nil {
			return nil, err
		}
		// A copy of the work_dir includes the master, so it is a cluster of its own and replaces no agent.
		if agent.CheckWorkDir(c.WorkDir) != nil {
			if err := agent.ClaimWorkDir(c.WorkDir); err != nil {
				return nil, err
			}
		}
		secure := secureConfig{enabled: l.secure.enabled}
		if secure.enabled {
			if secure.joinToken, err = joinToken(l.master.WorkDir, authority.Agent, authority.TokenLife); err != nil {
				return nil, err
			}
		}
		address := c.NewAddress(nil)
		joined, err := secure.setUpAgent(ctx, c, address, detector, machine.log)
		if err != nil {
			return nil, err
		}
		a, err := machine.newAgent(ctx, c, agentDeps{
			detector: detector, flags: l.set.Values(), logLevel: l.logLevel, logFile: l.logFile, joined: joined, address: address,
			plain: l.secure.plain, adminUID: l.owner, user: socket.Clients(l.owner),
			debug: l.service.debugAPI(authority.Agent, c.WorkDir, dir),
		})
		if err != nil {
			return nil, err
		}
		agents = append(agents, a)
	}
	return agents, nil
}

// agentConfig returns the common agent settings plus the address, port and work_dir of agent i.
func (l *local) agentConfig(ctx context.Context, i int, dir string) agent.Config {
	c := l.agent
	c.Guard = l.master.Guard
	if l.secure.enabled && followsMasters(c.Guard) {
		c.Guard.Credentials, c.Guard.Rules = "", ""
	}
	c.IP, c.Hostname = localHost(ctx, l.master.IP, l.hostname, i, l.agents)
	c.DestroyOnExit = true
	c.WorkDir = localWorkDir(dir, i)
	c.Port = 0 // a free port
	if l.master.Port == master.DefaultPort {
		c.Port = agent.DefaultPort + i
	}
	return c
}

func localWorkDir(dir string, agent int) string {
	return filepath.Join(dir, "agent"+strconv.Itoa(agent))
}

// printGreeting prints the master's address and the first commands to try.
func (l *local) printGreeting(addr string) {
	host, port, err := net.SplitHostPort(addr)
	if ip := net.ParseIP(host); err == nil && ip != nil && ip.IsUnspecified() {
		addr = net.JoinHostPort("127.0.0.1", port)
	}
	fmt.Fprintf(l.p.stdout, "mezzo is up at http://%s with %d agent(s). In another terminal:\n\n", addr, l.agents)
	if addr != cli.DefaultMaster || l.hasOtherContext() {
		fmt.Fprintf(l.p.stdout, "  export MEZZO_MASTER=%s\n", addr) // libmesos reads this line
	}
	fmt.Fprint(l.p.stdout, "  mezzo run busybox echo hello\n  mezzo ps\n  mezzo top\n\n"+
		"Ctrl-C ends the cluster and all its tasks.\n")
}
