package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"

	"mezzo/access/authority"
	"mezzo/api/errs"
	"mezzo/client/election"
	"mezzo/internal/flags"
	"mezzo/internal/liveness"
	"mezzo/master"
	"mezzo/master/ensemble"
	"mezzo/replog"
)

// replicaConfig contains the flags for the replicated log: how this master's replica finds the others.
type replicaConfig struct {
	masters        string        // --masters
	zk             string        // --zk
	quorum         int           // --quorum; 0 if not set
	sessionTimeout time.Duration // --zk_session_timeout
	lease          time.Duration // --log_lease
	initialize     bool          // --log_auto_initialize
	mayCreate      bool          // --create_authority
	access         string        // path of the --state_access file

	// grow lets the masters that join get votes, without a list. known has the addresses of the other masters then.
	grow  bool
	known []string
}

// growWith makes a master without --masters and --zk share its log with the masters that its authority knows.
// ownID is this master's machine ID.
func (r *replicaConfig) growWith(a *authority.Authority, ownID string) {
	if r.masters == "" && r.zk == "" {
		r.grow = true
		r.known = slices.DeleteFunc(a.Masters(), func(addr string) bool { return a.MasterAt(addr) == ownID })
	}
}

// replicaFlags adds the flags for clusters with several masters.
func replicaFlags(s *flags.Set, r *replicaConfig) {
	r.sessionTimeout, r.initialize = election.DefaultSessionTimeout, true
	s.String(&r.masters, "masters",
		"Addresses of all masters, including this one, as \"h1:5050,h2:5050,h3:5050\". They elect the leader "+
			"among themselves. Without it, the masters that have joined with a token do, or this master alone.")
	s.Secret(&r.zk, "zk",
		"ZooKeeper that elects the leader: zk://[user:pass@]host:port,…/path, or file:///path of a file that "+
			"contains this URL.")
	s.Int(&r.quorum, "quorum", "With --zk: number of masters that form a majority, as 2 of 3 or 3 of 5.")
	s.Duration(&r.sessionTimeout, "zk_session_timeout",
		"How long ZooKeeper waits for an unresponsive master before another one can lead.")
	s.Path(&r.access, "state_access",
		"File that gives programs on other machines access to variables in the replicated log: one line per "+
			"prefix, with the SHA-256 of the token that opens it. Without it, no other program has access.")
	r.lease = replog.DefaultLease
	s.Duration(&r.lease, "log_lease",
		"How long the leader may be silent before the other masters replace it. Raise it if slow machines or networks "+
			"cause elections. All masters need the same value.")
	r.mayCreate = true
	s.Bool(&r.mayCreate, "create_authority",
		"Create the certificate authority of a new cluster if this master has neither a certificate nor a join token. `mezzo init` and "+
			"`mezzo join` turn this off, so that a master that has lost its disk does not start a second cluster.")
	s.Bool(&r.initialize, "log_auto_initialize",
		"Create a new replicated log when all masters start without one. With --no-log_auto_initialize, run "+
			"`mezzo admin replog initialize` on each master first.")
}

// registryFlags adds the flags for the registry, the masters' persistent state. Most of them control
// when agents are marked unreachable and when they are forgotten.
func registryFlags(s *flags.Set, c *master.Config) {
	s.Duration(&c.AgentReregisterTimeout, "agent_reregister_timeout",
		"How long agents have to reregister after another master became the leader. Then they count as "+
			"unreachable. With 0secs, they have as long as for their pings, counted from the last agent that has returned.")
	s.Alias("slave_reregister_timeout", "agent_reregister_timeout")
	s.Var("recovery_agent_removal_limit",
		"Percentage of all agents that may miss --agent_reregister_timeout, as \"90%\". "+
			"If more do, the master exits instead of marking them unreachable.", func(v string) error {
			number, found := strings.CutSuffix(v, "%")
			p, err := strconv.ParseFloat(number, 64)
			if !found || err != nil || !(p > 0 && p <= 100) { // the negation also rejects NaN
				return fmt.Errorf("%q: want a percentage above 0%% and at most 100%%: %w", v, errs.Invalid)
			}
			c.RecoveryAgentRemovalLimit = p / 100
			return nil
		}, func() string { return strconv.FormatFloat(100*c.RecoveryAgentRemovalLimit, 'g', -1, 64) + "%" })
	s.Alias("recovery_slave_removal_limit", "recovery_agent_removal_limit")
	var rate string
	s.Var("agent_removal_rate_limit",
		"Maximum rate at which unresponsive agents are marked unreachable, as \"1/10mins\". Without it, "+
			"there is no limit.", func(v string) error {
			number, per, found := strings.Cut(v, "/")
			n, err := strconv.Atoi(number)
			d, err2 := flags.ParseDuration(per)
			if !found || err != nil || err2 != nil || n <= 0 || d <= 0 {
				return fmt.Errorf("%q: want a count and a duration, as in 1/10mins: %w", v, errs.Invalid)
			}
			rate, c.AgentRemovalGap = v, d/time.Duration(n)
			return nil
		}, func() string { return rate })
	s.Alias("slave_removal_rate_limit", "agent_removal_rate_limit")
	s.Duration(&c.RegistryStoreTimeout, "registry_store_timeout",
		"How long the master may take to save a change to the registry. After that it stops leading, so that "+
			"another master can lead.")
	s.Duration(&c.RegistryGCInterval, "registry_gc_interval", "Time between two checks for agents to forget.")
	s.Duration(&c.RegistryMaxAgentAge, "registry_max_agent_age", "How long to remember unreachable and gone agents.")
	s.Int(&c.RegistryMaxAgentCount, "registry_max_agent_count",
		"Number of unreachable agents to remember, and the same number of gone ones.")
}

// validate returns an error if the flags contradict each other.
func (r *replicaConfig) validate(c *master.Config) error {
	if r.zk != "" {
		if _, err := election.NewZooKeeper(r.zk, election.Config{SessionTimeout: r.sessionTimeout}); err != nil {
			return err
		}
	}
	switch {
	case r.lease < replog.DefaultLease || r.lease > replog.MaxLease:
		return fmt.Errorf("--log_lease=%v: want between %v and %v: %w", r.lease, replog.DefaultLease, replog.MaxLease, errs.Invalid)
	case r.zk != "" && r.quorum < 1 && r.masters == "":
		return fmt.Errorf("--zk needs --quorum: the number of masters that form a majority, as 2 of 3: %w", errs.Invalid)
	case r.zk == "" && r.quorum != 0:
		return fmt.Errorf("--quorum is only for --zk: with --masters, mezzo counts the majority itself. "+
			"Leave --quorum out: %w", errs.Invalid)
	case (r.zk != "" || r.masters != "") && c.Port == 0:
		return fmt.Errorf("--port=0 is only for a single master: the other masters must know the port: %w", errs.Invalid)
	}
	return nil
}

// open starts this master's replica of the log. It returns the Ensemble, which the master uses
// to run for leader. The gRPC options in dial apply to connections to the other masters.
func (r *replicaConfig) open(
	ctx context.Context, c *master.Config, dial []grpc.DialOption, log *slog.Logger,
) (*ensemble.Ensemble, error) {
	if err := c.Validate(); err != nil {
		return nil, fmt.Errorf("configure master: %w", err)
	}
	if err := r.validate(c); err != nil {
		return nil, err
	}
	cfg := replog.Config{Dir: filepath.Join(c.WorkDir, "log"), Bootstrap: r.initialize, Grow: r.grow, Invited: r.known}
	cfg.Tick = replog.TickFor(r.lease)
	var zk *election.ZooKeeper
	var err error
	if r.zk != "" {
		if zk, err = election.NewZooKeeper(r.zk, election.Config{SessionTimeout: r.sessionTimeout, Log: log}); err != nil {
			return nil, err
		}
	}
	cfg.Addr = c.Advertised()
	if r.masters != "" {
		if cfg.Peers, cfg.Addr, err = parseMasters(r.masters, c); err != nil {
			return nil, err
		}
	}
	if r.quorum > 0 {
		cfg.Quorum, cfg.Voters = r.quorum, 2*r.quorum-1 // 2 of 3, 3 of 5, …
	}
	l, err := replog.Open(cfg, replog.Deps{
		Log: log.With("component", "log"), Dial: dial, Release: versionInfo().GetGitTag(),
		Fatal: func(err error) {
			log.Error("the replicated log's disk failed; exiting to avoid acknowledging writes that were not saved", "err", err)
			os.Exit(1)
		},
	})
	if err != nil {
		return nil, err
	}
	// Without a static list, the replicas discover each other through ZooKeeper.
	if zk != nil && r.masters == "" {
		go func() {
			err := zk.Join(ctx, cfg.Addr, func(members []string) { _ = l.SetPeers(ctx, members) })
			if ctx.Err() == nil {
				log.Error("failed to announce this master's replica in ZooKeeper", "err", err)
			}
		}()
	}
	e := ensemble.New(l, zk, log)
	e.RecordMasters(mastersFile(c.WorkDir), cfg.Peers)
	return e, nil
}

// mastersFile returns the file in which a master keeps the addresses of all masters, for `mezzo token`.
func mastersFile(workDir string) string { return filepath.Join(workDir, "masters") }

// parseMasters parses --masters. It returns all addresses, and this master's own: the one with this
// master's host and with the port from --advertise_port or, failing that, from --port. It is an
// error if no address matches, or several do.
func parseMasters(list string, c *master.Config) (all []string, own string, err error) {
	if all, err = election.ParseList(list); err != nil {
		return nil, "", fmt.Errorf("--masters=%s: %w", list, err)
	}
	ownWithPort := func(want int) []string {
		return slices.DeleteFunc(slices.Clone(all), func(addr string) bool {
			host, port, _ := net.SplitHostPort(addr)
			return port != strconv.Itoa(want) || !isOwnHost(host, c)
		})
	}
	matches := ownWithPort(c.AdvertisePort)
	if len(matches) == 0 {
		matches = ownWithPort(c.Port)
	}
	switch len(matches) {
	case 1:
		return all, matches[0], nil
	case 0:
		return nil, "", fmt.Errorf("--masters=%s does not contain this master, which listens on port %d: "+
			"add its address, or set --ip, --advertise_ip or --hostname to the host in the list: %w",
			list, c.Port, errs.Invalid)
	default:
		return nil, "", fmt.Errorf("--masters=%s contains this master more than once, as %s: %w",
			list, strings.Join(matches, " and "), errs.Invalid)
	}
}

// isOwnHost reports whether host refers to this master. That is the case if it equals --ip,
// --advertise_ip or --hostname or, when the flags name no specific IP address, if it resolves to a
// local interface.
func isOwnHost(host string, c *master.Config) bool {
	if slices.Contains([]string{c.IP, c.AdvertiseIP, c.Hostname}, host) {
		return true
	}
	if c.IP != "" && !net.ParseIP(c.IP).IsUnspecified() || c.AdvertiseIP != "" {
		return false // the flags name a different address
	}
	ips, err := liveness.LookupHost(context.Background(), host)
	localAddrs, err2 := net.InterfaceAddrs()
	if err = errors.Join(err, err2); err != nil {
		return false
	}
	return slices.ContainsFunc(localAddrs, func(a net.Addr) bool {
		ip, _, err := net.ParseCIDR(a.String())
		return err == nil && slices.Contains(ips, ip.String())
	})
}
