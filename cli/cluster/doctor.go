package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/views"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/resolve"
	"mezzo/client"
	"mezzo/doctor"
	"mezzo/doctor/bundle"
	"mezzo/doctor/survey"
)

// LocalDaemon is a master or an agent as this machine's configuration describes it. It need not be installed or running.
type LocalDaemon struct {
	HasFiles bool     // its settings come from configuration files
	SetUp    bool     // it has settings, or has run before
	LogFiles []string // where it or its containerd may keep a log
	Examine  func(context.Context) doctor.Machine
}

// codeUnchecked is the exit code of a doctor that could not check. See doctor.Report.ExitCode for the others.
const codeUnchecked = 3

const doctorLong = `Check a machine or a cluster. Each finding names its consequence and its fix. The checks change nothing.

  mezzo doctor          this machine if it is set up, and the cluster if you can call it
  mezzo doctor machine  only this machine, also before anything runs on it
  mezzo doctor master   only this machine, as a master; flags of the daemon may follow --
  mezzo doctor agent    the same for an agent
  mezzo doctor cluster  all masters and agents, and the paths between them

Run it as root on a machine, or logged in as an admin.

The exit code is 0 without findings, 1 for warnings, 2 for failures, and 3 if it could not check.`

// doctorRun is one run of `mezzo doctor`.
type doctorRun struct {
	cmdutil.Deps
	cmdutil.Options
	ignore, agents []string
	bundle         string
	seconds        int
	load           func(doctor.Role, []string) LocalDaemon
	contents       bundle.Contents // what has been gathered so far
}

// newBundle is the value of --bundle without a file.
const newBundle = "auto"

// DoctorCommand returns `mezzo doctor`. load reads the configuration of a daemon, with further flags.
func DoctorCommand(d cmdutil.Deps, load func(role doctor.Role, flags []string) LocalDaemon) *cobra.Command {
	r := &doctorRun{Deps: d, load: load}
	cmd := &cobra.Command{
		Use: "doctor [machine|master|agent|cluster] [-- DAEMON_FLAG...]", Short: "Check a machine or a cluster, and explain how to fix it",
		Long: doctorLong, ValidArgs: []string{"machine", "master", "agent", "cluster"}, Args: cobra.ArbitraryArgs,
		Example: `  sudo mezzo doctor
  sudo mezzo doctor agent -- --master=h1:5050 --work_dir=/srv/mezzo
  mezzo doctor cluster -o json --ignore clock.unsynchronized
  sudo mezzo doctor --bundle`,
	}
	r.AddFlags(cmd, d)
	f := cmd.Flags()
	f.StringSliceVar(&r.ignore, "ignore", nil, "leave out the findings with these `IDs`, or all of a check")
	f.StringSliceVar(&r.agents, "agent", nil, "examine only these `agents` of the cluster")
	f.StringVar(&r.bundle, "bundle", "", "also write logs and profiles, without secrets, to a .tar.gz `file`")
	f.Lookup("bundle").NoOptDefVal = newBundle
	f.IntVar(&r.seconds, "seconds", 5, "length of the CPU profiles in a bundle; 0 for none")
	_ = cmd.RegisterFlagCompletionFunc("ignore", cobra.FixedCompletions(doctor.IDs(), cobra.ShellCompDirectiveNoFileComp))
	// The usual exit code of an error, 1, would mean warnings.
	cmd.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		return &cmdutil.ExitError{Code: codeUnchecked, Err: cmdutil.FlagError(c, err)}
	})
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var daemonFlags []string
		if dash := cmd.ArgsLenAtDash(); dash >= 0 {
			args, daemonFlags = args[:dash], args[dash:]
		}
		err := cmdutil.Interruptibly(cmd.Context(), d, func(ctx context.Context) error {
			return r.run(ctx, strings.Join(args, " "), daemonFlags)
		})
		if _, isExit := errors.AsType[*cmdutil.ExitError](err); err != nil && !isExit {
			return &cmdutil.ExitError{Code: codeUnchecked, Err: err}
		}
		return err
	}
	return cmd
}

func (r *doctorRun) validate(scope string, daemonFlags []string) error {
	for _, id := range r.ignore {
		if !doctor.Known(id) {
			return failure.Invalid.Errorf("--ignore: no finding or check %q; docs/operation/doctor.md lists them", id)
		}
	}
	switch {
	case !slices.Contains([]string{"", "machine", "master", "agent", "cluster"}, scope):
		return failure.Invalid.Errorf("unexpected argument %q: want machine, master, agent or cluster. A bundle's file is --bundle=FILE", scope)
	case len(daemonFlags) > 0 && scope != "master" && scope != "agent":
		return failure.Invalid.Errorf("flags after -- need a daemon: `mezzo doctor master -- …` or `mezzo doctor agent -- …`")
	case scope != "" && scope != "cluster" && (r.ClusterFlags != cmdutil.ClusterFlags{} || len(r.agents) > 0):
		return failure.Invalid.Errorf("--master, --context and --agent are for a cluster; put the flags of a daemon after --")
	case r.seconds < 0 || r.seconds > 120:
		return failure.Invalid.Errorf("--seconds must be from 0 to 120")
	}
	return r.Check()
}

func (r *doctorRun) run(ctx context.Context, scope string, daemonFlags []string) error {
	if err := r.validate(scope, daemonFlags); err != nil {
		return err
	}
	if scope == "" && (r.ClusterFlags != cmdutil.ClusterFlags{} || len(r.agents) > 0) {
		scope = "cluster"
	}
	r.LeaderTimeout = min(cmp.Or(r.LeaderTimeout, client.DefaultLeaderTimeout), 2*cmdutil.ElectionTime)
	op, err := cmdutil.NewOperator(r.ClusterFlags, r.Deps)
	if err != nil && (scope == "" || scope == "cluster") {
		return err
	}
	callsCluster := scope == "cluster" || scope == "" && (op.Flags != cmdutil.ClusterFlags{} || r.Logins.Context() != "")
	if scope != "cluster" {
		r.examineMachine(ctx, scope, daemonFlags, callsCluster)
	}
	if addr := r.localMaster(); scope == "" && !callsCluster && addr != "" {
		callsCluster = true
		if !r.contents.Facts.Local[0].SetUp { // it runs with other flags, as in `mezzo local`
			r.contents.Facts.Local = nil
		}
		if op, err = cmdutil.NewOperator(cmdutil.ClusterFlags{Master: addr}, r.Deps); err != nil {
			return err
		}
	}
	if callsCluster {
		err := r.examineCluster(ctx, op)
		if err != nil && len(r.contents.Facts.Local) == 0 {
			return err
		}
		if err != nil {
			local := &r.contents.Facts.Local[0]
			local.Unchecked = append(local.Unchecked, "the cluster: "+err.Error())
		}
	} else if scope == "" {
		op.Progress("checked only this machine; to check a cluster, run this on a master or after `mezzo login`")
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return r.report(ctx)
}

// examineMachine examines the daemons that scope names, or those that are set up. A machine that has none is examined for
// both, unless it is only a client of a cluster.
func (r *doctorRun) examineMachine(ctx context.Context, scope string, daemonFlags []string, isClient bool) {
	var all []LocalDaemon
	for _, role := range []doctor.Role{doctor.Master, doctor.Agent} {
		if scope == string(role) || scope == "" || scope == "machine" {
			all = append(all, r.load(role, daemonFlags))
		}
	}
	if isClient || slices.ContainsFunc(all, func(d LocalDaemon) bool { return d.SetUp }) {
		all = slices.DeleteFunc(all, func(d LocalDaemon) bool { return !d.SetUp })
	}
	for _, d := range all {
		r.contents.Facts.Local = append(r.contents.Facts.Local, d.Examine(ctx))
		r.contents.LogFiles = append(r.contents.LogFiles, d.LogFiles...)
		r.contents.Local = true
		if m := &r.contents.Facts.Local[len(r.contents.Facts.Local)-1]; m.Port != nil && m.Port.Listener == doctor.Ours {
			local := &survey.Target{Daemon: doctor.Daemon{Role: m.Role, Name: m.Hostname, Addr: m.Port.Addr}, HTTP: r.HTTP}
			r.contents.Daemons = append(r.contents.Daemons, local)
			if d.HasFiles {
				local.AddEdits(ctx, m)
			}
		}
	}
}

// localMaster returns the address of the master that runs on this machine, or "".
func (r *doctorRun) localMaster() string {
	if i := slices.IndexFunc(r.contents.Daemons, func(t *survey.Target) bool { return t.Role == doctor.Master }); i >= 0 {
		return r.contents.Daemons[i].Addr
	}
	return ""
}

// examineCluster returns an error only if the caller can't check the cluster. A cluster that does not answer is a finding.
func (r *doctorRun) examineCluster(ctx context.Context, op *cmdutil.Operator) error {
	cfg := survey.Config{MasterHTTP: op.Client.Master("").HTTP, Progress: op.Progress}
	cfg.AgentHTTP = func(a *master.Response_GetAgents_Agent) *http.Client {
		return op.AgentHTTP(&views.Agent{ID: a.GetAgentInfo().GetId().GetValue()})
	}
	cfg.LeaderError = op.Client.WithLeader(ctx, true /* repeatable */, func(ctx context.Context, addr string) error {
		resp, err := op.Client.At(addr).Call(ctx, &master.Call{Type: master.Call_GET_AGENTS.Enum()})
		if err == nil {
			cfg.Leader, cfg.Agents = addr, resp.GetGetAgents()
		}
		return err
	})
	if !op.ZooKeeper {
		cfg.Masters = r.Logins.Masters()
	}
	if cfg.LeaderError != nil {
		if clocks := survey.Clocks(ctx, cfg.Masters); doctor.HasBrokenClock(clocks) {
			r.contents.Facts.Refusal, r.contents.Facts.Clocks = cfg.LeaderError.Error(), clocks
			return nil
		}
	}
	if _, noLeader := errors.AsType[*client.NoLeaderError](cfg.LeaderError); cfg.LeaderError != nil && !noLeader {
		return cfg.LeaderError
	}
	if len(r.agents) > 0 && cfg.LeaderError == nil {
		chosen, err := resolve.FindAgents(ctx, op, r.agents)
		if err != nil {
			return err
		}
		cfg.Agents = &master.Response_GetAgents{Agents: slices.DeleteFunc(cfg.Agents.GetAgents(), func(a *master.Response_GetAgents_Agent) bool {
			return !slices.Contains(chosen, a.GetAgentInfo().GetId().GetValue())
		})}
	}
	op.Progress("checking the masters and %d agents", len(cfg.Agents.GetAgents()))
	r.contents.Facts.Cluster, r.contents.Daemons = survey.Run(ctx, cfg)
	return nil
}

// report prints the findings, writes the bundle, and returns the exit code as an error.
func (r *doctorRun) report(ctx context.Context) (err error) {
	report := doctor.Judge(r.contents.Facts, r.ignore)
	r.contents.Report = report
	if r.JSON() {
		err = (&cmdutil.Operator{Out: r.Stdout}).PrintAny(report)
	} else {
		_, err = io.WriteString(r.Stdout, report.Text())
	}
	if err == nil && r.bundle != "" {
		err = r.writeBundle(ctx)
	}
	if err == nil && report.ExitCode() != 0 {
		return &cmdutil.ExitError{Code: report.ExitCode()}
	}
	return err
}

func (r *doctorRun) writeBundle(ctx context.Context) error {
	dir := "mezzo-bundle-" + r.Now().UTC().Format("20060102-150405")
	name := r.bundle
	if name == newBundle {
		name = dir + ".tar.gz"
	}
	f, err := os.CreateTemp(filepath.Dir(name), ".mezzo-bundle-") // only its owner can read it
	if err != nil {
		return fmt.Errorf("write the bundle: %w", err)
	}
	defer os.Remove(f.Name())
	fmt.Fprintln(r.Stderr, "mezzo: collecting logs and profiles")
	r.contents.CPUTime = time.Duration(r.seconds) * time.Second
	missing, err := bundle.Write(ctx, f, dir, r.contents)
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), name)
	}
	if err != nil {
		return fmt.Errorf("write the bundle: %w", err)
	}
	fmt.Fprintf(r.Stderr, "mezzo: wrote %s. It has no secrets, but names and addresses of machines, users and tasks.\n", name)
	if missing > 0 {
		fmt.Fprintf(r.Stderr, "mezzo: %d documents are missing; missing.txt in the bundle says why\n", missing)
	}
	return nil
}
