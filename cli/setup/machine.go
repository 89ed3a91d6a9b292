package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strings"
	"time"

	"mezzo/access/authority"
	"mezzo/api/errs"
	"mezzo/internal/cards"
	"mezzo/internal/flags"
)

// Machine is the machine that is set up. Only one process at a time may call Init or Join.
type Machine struct {
	ConfigDir    string      // normally the constant ConfigDir
	Program      string      // the path of mezzo, for Result.Commands
	Progress     io.Writer   // gets a line for each change and each wait
	HasWireGuard func() bool // reports whether the kernel has it
	Units        Units       // nil if systemd does not run

	// TryUserNamespaces returns an error if an agent with this --work_dir and --oci_runtime could not use user namespaces.
	TryUserNamespaces func(ctx context.Context, workDir, runtime string) error
	// Accept returns an error unless the operator accepts all gaps. Nothing has been changed when it is called.
	Accept func(ctx context.Context, gaps []Gap) error
	// FirstRange returns the range of the cluster network that a new master on this machine prefers. It may be nil.
	FirstRange func() netip.Prefix
	// HasQuotas reports whether the file system of a directory has project quotas. It may be nil.
	HasQuotas func(dir string) bool
	// NewFlags returns the flags of a daemon, and a function that checks them once they are parsed.
	NewFlags func(authority.Kind) (set *flags.Set, check func() error)
	// IdentityDir returns the directory in which a daemon keeps its certificate.
	IdentityDir func(workDir string, k authority.Kind) string
	// Replicas returns the status of the master at addr and of all that it knows. own is that master's identity.
	Replicas func(ctx context.Context, addr string, own *authority.Identity) []Replica
}

// Options are the arguments that Init and Join share.
type Options struct {
	Address string   // the IP address under which other machines reach this one, or AutoAddress; "" keeps or detects it
	Set     []string // further flags, as "agent.NAME=VALUE" or "master.NAME=VALUE"; an empty value removes the flag
	NoAgent bool     // set up only a master
	NoStart bool     // only write the files
	// ConnectWait is how long Join keeps trying while it can't connect to any master; 0: until its context ends.
	ConnectWait time.Duration
}

// Result is what Init or Join has done, also if it failed.
type Result struct {
	Changed bool     `json:"changed"`
	Changes []string `json:"changes"` // one sentence for each
	// Commands start the daemons that were not started, or restart them after a change. If there are none, all are in the cluster.
	Commands []string `json:"commands"`
	Master   string   `json:"master,omitempty"` // "host:port" of this machine's master; "" if only an agent was set up
	Voters   []string `json:"voters,omitempty"` // the masters that vote; empty unless this machine's master runs
	Address  Address  `json:"address,omitzero"`
	// Encryption is the cluster's routes.Listing.Encryption, or the value that it will have once the daemons run. Only Init sets it.
	Encryption string `json:"encryption,omitempty"`
	// Range is that of the cluster network, or the one that it is likely to get once the daemons run. Only Init sets it.
	Range netip.Prefix `json:"network_range,omitzero"`
	// Ports are those at which other machines must reach this one, such as "5051/tcp".
	Ports []string `json:"ports"`
	// NoQuotasAt is the agent's work_dir, if its file system can't enforce disk sizes.
	NoQuotasAt string `json:"no_quotas_at,omitempty"`
	// RecoveryKey is the path of the file with the cluster's recovery key, if this run has created the cluster.
	RecoveryKey string `json:"recovery_key,omitempty"`

	MasterDir string `json:"-"` // the work_dir of this machine's master
}

// run is one call of Init or Join.
type run struct {
	*Machine
	Options
	result Result

	masters       []string         // the addresses that Join was given; nil in Init
	token         *authority.Token // nil in Init
	master, agent *daemon          // both are loaded, also if only one is wanted
	isNewCluster  bool             // Init has found no master here
	cards         cards.Machine    // this machine's addresses
	movedFrom     string           // the former "host:port" of this machine's master, if this run changes it
	wanted        []*daemon        // those to set up, the master first
}

// Init creates a cluster with a master and an agent on this machine. If the machine has a master, that keeps its cluster.
//
// Errors: errs.Invalid for the options or the configuration; errs.Conflict if the machine has data that contradict
// the request; errs.Unavailable if a daemon fails, or is not in the cluster when ctx ends; the error of Accept.
func (m *Machine) Init(ctx context.Context, o Options) (Result, error) {
	r := &run{Machine: m, Options: o}
	err := r.do(ctx)
	if err == nil {
		r.result.Encryption = r.encryption(ctx)
		r.result.Range = r.networkRange(ctx)
	}
	return r.result, err
}

// Join adds this machine to the cluster of the masters at the given addresses, "host:port". With a token for agents, it
// sets up an agent; with one for masters, a master and an agent. The masters must answer only if it needs a
// certificate, or if their addresses are new.
//
// Errors: those of Init; errs.Invalid if the masters refuse the token; errs.Unsupported if they need WireGuard.
func (m *Machine) Join(ctx context.Context, masters []string, token authority.Token, o Options) (Result, error) {
	r := &run{Machine: m, Options: o, masters: masters, token: &token}
	err := r.do(ctx)
	return r.result, err
}

func (r *run) do(ctx context.Context) error {
	r.result = Result{Changes: []string{}, Commands: []string{}}
	if err := r.load(); err != nil {
		return err
	}
	r.isNewCluster = r.token == nil && r.master.machine == nil
	if err := r.checkCluster(); err != nil {
		return err
	}
	if r.needsMasters() {
		if err := r.reachMasters(ctx); err != nil {
			return err
		}
	}
	if err := r.planProtection(ctx); err != nil {
		return err
	}
	if err := r.plan(ctx); err != nil {
		return err
	}
	r.result.Ports = r.ports()
	for _, d := range r.wanted {
		if err := r.apply(ctx, d); err != nil {
			return err
		}
	}
	return nil
}

// load checks the options, and reads the configuration and the identities.
func (r *run) load() (err error) {
	isAuto := r.Address == "" || r.Address == AutoAddress
	if ip, err := netip.ParseAddr(r.Address); !isAuto && (err != nil || ip.IsUnspecified() || ip.Zone() != "") {
		return fmt.Errorf("--address=%s: want the IP address under which other machines reach this one: %w", r.Address, errs.Invalid)
	} else if !isAuto {
		r.Address = ip.Unmap().String()
	}
	wantsMaster := r.token == nil || r.token.Kind == authority.Master
	if r.NoAgent && !wantsMaster {
		return fmt.Errorf("--no-agent needs the token for masters, which `sudo mezzo token master` prints: %w", errs.Invalid)
	}
	settings := map[authority.Kind][]string{}
	for _, s := range r.Set {
		prefix, setting, _ := strings.Cut(s, ".")
		switch k := authority.Kind(prefix); {
		case k != authority.Master && k != authority.Agent || !strings.Contains(setting, "="):
			return fmt.Errorf("--set needs the form agent.NAME=VALUE or master.NAME=VALUE: %w", errs.Invalid)
		case k == authority.Master && !wantsMaster || k == authority.Agent && r.NoAgent:
			return fmt.Errorf("--set %s.…: this command sets up no %[1]s: %w", k, errs.Invalid)
		default:
			settings[k] = append(settings[k], setting)
		}
	}
	if r.master, err = r.loadDaemon(authority.Master, wantsMaster, settings[authority.Master]); err != nil {
		return err
	}
	r.agent, err = r.loadDaemon(authority.Agent, !r.NoAgent, settings[authority.Agent])
	return err
}

// needsMasters reports whether Join has to find a master before it changes anything. That also keeps a mistyped
// address out of the drop-in of an agent that works.
func (r *run) needsMasters() bool {
	if r.token == nil {
		return false
	}
	if r.token.Kind == authority.Master && r.master.machine == nil {
		return true
	}
	return !r.NoAgent && (r.agent.needsCertificate() || r.agent.values["master"] != strings.Join(r.masters, ","))
}

// plan completes the drop-ins with the addresses of this machine and of the masters.
func (r *run) plan(ctx context.Context) error {
	r.cards = cards.Read()
	for _, d := range r.wanted {
		if err := r.planAddress(ctx, d); err != nil {
			return err
		}
		// A daemon that loses its identity must neither run open nor start a second cluster.
		d.values["insecure"] = "false"
		if d == r.master {
			d.values["create_authority"] = "false"
		}
		if d == r.agent && !d.flags.Given("io_control") { // other agents must not change the disks of their machine
			d.values["io_control"] = "auto"
		}
		if d == r.agent && !d.flags.Given("bandwidth") { // nor its cards
			d.values["bandwidth"] = "auto"
		}
		switch {
		case d == r.master && (d.joinedWith != "" || d.machine == nil && r.token != nil):
			d.values["log_auto_initialize"] = "false" // the cluster has a log, which this master copies
		case d == r.agent && r.token != nil:
			d.values["master"] = strings.Join(r.masters, ",")
		case d == r.agent && (!d.flags.Given("master") || r.replacesMasterOf(d)):
			d.values["master"] = Advertised(r.master.flags)
		}
		if err := r.parse(d); err != nil {
			return err
		}
		if d == r.master {
			r.result.Master = Advertised(d.flags)
			r.result.MasterDir = d.flag("work_dir")
		} else if r.HasQuotas != nil && !r.HasQuotas(d.flag("work_dir")) {
			r.result.NoQuotasAt = d.flag("work_dir")
		}
	}
	r.describeAddress(ctx)
	return nil
}

// replacesMasterOf reports whether this machine's master takes the place of the masters in an agent's drop-in: it has a new address,
// or it was restored from a backup on a machine that had only an agent.
func (r *run) replacesMasterOf(agent *daemon) bool {
	masters := agent.stored["master"]
	return masters != "" && (masters == r.movedFrom || r.master.stored == nil)
}

// apply gives a daemon its certificate and its drop-in, and has it run.
func (r *run) apply(ctx context.Context, d *daemon) error {
	unit, managed, err := r.unit(ctx, d)
	if err != nil {
		return err
	}
	isNew := d.machine == nil
	isOutdated := d.needsCertificate() || d.isChanged()
	// Stop first, instead of restarting afterwards. If this process is killed, the next run then finds
	// a stopped daemon, and not one that runs with its old files.
	stops := isOutdated && managed && unit.Runs
	if stops {
		if err := r.Units.Stop(ctx, Unit(d.kind)); err != nil {
			return err
		}
		r.changed("stopped %s; tasks keep running", Unit(d.kind))
		unit.Runs = false
	}
	err = r.writeFiles(ctx, d)
	switch {
	case err != nil && stops:
		return errors.Join(err, r.Units.Start(context.WithoutCancel(ctx), Unit(d.kind)))
	case err != nil:
		return err
	case !managed:
		r.result.Commands = append(r.result.Commands, r.command(d, unit))
		return nil
	}
	if err := r.start(ctx, d, unit); err != nil {
		return err
	}
	if d == r.master {
		return r.awaitMaster(ctx, isNew)
	}
	return r.awaitAgent(ctx)
}

func (r *run) writeFiles(ctx context.Context, d *daemon) error {
	if d.needsCertificate() {
		if err := r.certify(ctx, d); err != nil {
			return err
		}
	}
	return r.writeDropIn(d)
}

// unit returns the state of a daemon's unit, and whether this run starts and stops it.
func (r *run) unit(ctx context.Context, d *daemon) (s UnitState, managed bool, err error) {
	if r.Units == nil {
		return s, false, nil
	}
	s, err = r.Units.State(ctx, Unit(d.kind))
	return s, s.Installed && !r.NoStart, err
}

// command returns the command line with which the operator starts a daemon.
func (r *run) command(d *daemon, unit UnitState) string {
	if unit.Installed {
		return fmt.Sprintf("systemctl enable %s && systemctl restart %[1]s", Unit(d.kind))
	}
	return fmt.Sprintf("%s %s --config=%s", cmp.Or(r.Program, "mezzo"), d.kind, configFile(r.ConfigDir, d.kind))
}

func (r *run) start(ctx context.Context, d *daemon, unit UnitState) error {
	name := Unit(d.kind)
	if !unit.Enabled {
		if err := r.Units.Enable(ctx, name); err != nil {
			return err
		}
		r.changed("enabled %s", name)
	}
	if !unit.Runs {
		if err := r.Units.Start(ctx, name); err != nil {
			return err
		}
		r.changed("started %s", name)
	}
	return nil
}

// changed records a change, and prints it.
func (r *run) changed(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	r.result.Changed = true
	r.result.Changes = append(r.result.Changes, text)
	fmt.Fprintln(r.Progress, text)
}
