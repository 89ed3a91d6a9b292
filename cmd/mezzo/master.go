package main

import (
	"context"
	"errors"
	"log/slog"

	"mezzo/access/authority"
	"mezzo/access/guard"
	"mezzo/access/openid"
	"mezzo/internal/flags"
	"mezzo/master"
	"mezzo/master/ensemble"
)

// newMaster returns the master daemon with its flags registered. name is how it was invoked, such as
// "mezzo master" or "mesos-master". When the daemon runs, it decides whether to require logins and
// TLS (see openConfig), obtains its certificate, opens its replica of the replicated log, and then
// runs the master.
func newMaster(p process, name string) *service {
	s := newService(p, name, "Run a master. It offers the resources of the agents to frameworks.")
	cfg := master.Default()
	cfg.WorkDir = "/var/lib/mezzo/master"
	replica, auditPath := &replicaConfig{}, ""
	var secure secureConfig
	secure.add(s.flags)
	secure.addSite(s.flags)
	var open openConfig
	open.add(s.flags, name)
	masterFlags(s.flags, &cfg)
	replicaFlags(s.flags, replica)
	sso := openid.Default()
	openIDFlags(s.flags, &sso)
	s.flags.Path(&auditPath, "audit_log",
		"File for the audit log: one line of JSON for each change that a caller makes and for each refused "+
			"request. Without it, these lines are in the master's log.")
	s.run = func(ctx context.Context, log *slog.Logger) error {
		if err := secure.readSite(log); err != nil {
			return err
		}
		open.resolve(s.flags, authority.Master, cfg.WorkDir, &secure, &cfg.Guard)
		if cfg.Warning = open.warning(cfg.Guard); cfg.Warning != "" {
			log.Warn(cfg.Warning)
		}
		if !open.insecure && cfg.Guard.Credentials == "" {
			var err error
			if cfg.Guard.Credentials, err = ensureCredentialsFile(cfg.WorkDir); err != nil {
				return err
			}
		}
		access := ensemble.Access{}
		if replica.access != "" {
			var err error
			if access, err = ensemble.ReadAccess(replica.access); err != nil {
				return err
			}
		}
		auditLog, err := openAudit(auditPath)
		if err != nil {
			return err
		}
		deps := master.Deps{
			Log: log, Audit: auditLog, LogLevel: s.logLevel, LogFile: s.logFile(), Flags: s.flags.Values(), Version: versionInfo(),
			Local: adminListener(-1), AnyMachine: open.insecure,
		}
		if deps.OpenID, err = openid.New(sso); err != nil {
			return err
		}
		// A master that must join but has no join token can use a certificate from the site's own
		// authority instead.
		if err := secure.checkMayCreateAuthority(ctx, &cfg, replica, open.insecure); errors.Is(err, errMustJoin) &&
			secure.site.Joins(authority.Master) {
			secure.joining = secure.site.Joining()
		} else if err != nil {
			return err
		}
		if replica.dial, err = secure.setUpMaster(ctx, &cfg, replica.masters, &deps); err != nil {
			return err
		}
		ens, replicatedLog, err := replica.open(ctx, &cfg, log)
		if err != nil {
			return err
		}
		deps.Contender, deps.Replica, deps.State = ens, replicatedLog.Server(), ens.Variables(access)
		if deps.Registrar != nil {
			go deps.Registrar.Follow(ctx, ens.Machines())
		}
		m, err := master.New(cfg, deps)
		if err == nil && secure.founded && !open.insecure {
			err = printWelcome(p.stdout, &cfg, m.Advertised(), replica.masters, lookupEnv(p.environ, "JOURNAL_STREAM") != "")
		}
		if err == nil {
			err = m.Run(ctx)
		}
		return errors.Join(err, ens.Close())
	}
	return s
}

// masterFlags adds the flags that `mezzo local` does not have.
func masterFlags(s *flags.Set, c *master.Config) {
	s.String(&c.IP, "ip", "IP address to listen on. Without it, the master listens on all addresses.")
	s.Int(&c.Port, "port", "Port to listen on. 0 picks a free port.")
	s.String(&c.AdvertiseIP, "advertise_ip",
		"IP address to advertise to agents, frameworks and browsers, if it differs from --ip.")
	s.Int(&c.AdvertisePort, "advertise_port", "Port to advertise to them, if it differs from --port.")
	s.String(&c.Hostname, "hostname", "Host name to advertise to agents, frameworks and browsers.")
	s.Path(&c.WorkDir, "work_dir", "Directory for the state that outlives the master's process.")
	domainAndWhitelistFlags(s, c)
	commonMasterFlags(s, c)
	limitFlags(s, c)
	guardFlags(s, &c.Guard)
	loginFlags(s, &c.Guard)
}

// loginFlags adds the authentication flags that only masters have.
func loginFlags(s *flags.Set, c *guard.Config) {
	s.Path(&c.Credentials, "credentials",
		"File with the logins: either Mesos's JSON, where a login can have an access level (viewer, "+
			"framework, operator or admin), or lines of a principal and a secret. The master reads it again when "+
			"it changes.")
	s.Bool(&c.Login.Schedulers, "authenticate_http_frameworks", "Require frameworks to log in.")
	s.Alias("authenticate_frameworks", "authenticate_http_frameworks")
}

// openIDFlags adds the flags for single sign-on.
func openIDFlags(s *flags.Set, c *openid.Config) {
	s.String(&c.Issuer, "oidc_issuer", "URL of an OpenID Connect provider. People can then log in with `mezzo login --sso`.")
	s.String(&c.ID, "oidc_client_id", "ID of this cluster at that provider: a public client that may use the device flow.")
	s.Strings(&c.Access, "oidc_access",
		"Access levels of the provider's groups, as \"sre=admin,dev=framework\". The group * has all its users. Nobody else can log in.")
	s.Strings(&c.Scopes, "oidc_scopes", "Scopes to ask the provider for, separated by commas.")
	s.String(&c.PrincipalClaim, "oidc_principal_claim", "Claim of the ID token that names a person. People must not be able to choose it.")
	s.String(&c.GroupsClaim, "oidc_groups_claim", "Claim of the ID token that lists a person's groups.")
}

// commonMasterFlags adds the master's flags that `mezzo local` has, too.
func commonMasterFlags(s *flags.Set, c *master.Config) {
	s.String(&c.Cluster, "cluster", "Name of the cluster, to show to people.")
	offeringFlags(s, c)
	registryFlags(s, c)
	s.Duration(&c.AgentPingTimeout, "agent_ping_timeout",
		"Time between two pings of an agent, and how long the master waits for each answer.")
	s.Alias("slave_ping_timeout", "agent_ping_timeout")
	s.Int(&c.MaxAgentPingTimeouts, "max_agent_ping_timeouts",
		"Number of pings in a row that an agent may miss before it counts as unreachable.")
	s.Alias("max_slave_ping_timeouts", "max_agent_ping_timeouts")
	s.Bool(&c.RootSubmissions, "root_submissions", "Allow frameworks that run as the user root to register.")
	s.Strings(&c.Roles, "roles",
		"Roles that frameworks may use, separated by commas. Without it, they may use any role.")
	s.Int(&c.MaxCompletedFrameworks, "max_completed_frameworks", "Number of ended frameworks to remember.")
	s.Int(&c.MaxCompletedTasksPerFramework, "max_completed_tasks_per_framework",
		"Number of ended tasks to remember for each framework.")
	s.Int(&c.MaxUnreachableTasksPerFramework, "max_unreachable_tasks_per_framework",
		"Number of unreachable tasks to remember for each framework.")
	s.Int(&c.MaxOperatorEventStreamSubscribers, "max_operator_event_stream_subscribers",
		"Number of clients that may subscribe to the operator event stream at the same time. When one more "+
			"subscribes, the principal that has the most loses its oldest.")
	s.Int(&c.MaxUsageSamplesPerSecond, "max_usage_samples_per_second",
		"Number of usage samples that all agents together may send per second. With more tasks than that, "+
			"each agent reports less often than every second.")
}
