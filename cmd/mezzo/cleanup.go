package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/moby/sys/mountinfo"
	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"mezzo/access/authority"
	"mezzo/access/socket"
	"mezzo/agent"
	"mezzo/agent/workdir"
	"mezzo/api/errs"
	"mezzo/api/mezzo/failure"
	"mezzo/cli/setup"
	"mezzo/containerizer/apparmor"
	"mezzo/containerizer/daemon"
	"mezzo/internal/hostchange"
	"mezzo/internal/liveness"
	"mezzo/internal/tenantfs"
	"mezzo/isolator/cgroups2"
	"mezzo/isolator/disks"
	"mezzo/network"
	"mezzo/network/datapath"
	"mezzo/network/proxy"
	"mezzo/network/shaper"
)

// cleanupStep undoes one kind of change to the machine. undo returns a sentence for each thing that it has done, also after an
// error. It does nothing on a machine without that change, so it can be repeated. It never deletes a user's data.
type cleanupStep struct {
	name string
	undo func(context.Context) (done []string, err error)
}

// steps lists everything that mezzo changes on a machine, in the order in which it is undone. A step runs also if an earlier one
// has failed, except as in cleanupNeeds. A setting that was changed through package hostchange needs no step of its own.
func (c *cleanup) steps() []cleanupStep {
	return []cleanupStep{
		{"tasks", c.stopTasks},
		{"cgroups", c.removeCgroups},
		{"proxy", c.removeProxy},
		{"processes", c.stopProcesses},
		{"cpusets", releaseDaemons},
		{"mounts", c.unmount},
		{"disks", c.restoreDisks},
		{"queues", c.restoreQueues},
		{"settings", restoreSettings},
		{"forwarding", func(context.Context) ([]string, error) { return datapath.RestoreForwarding(datapath.RunDir) }},
		{"devices", func(context.Context) ([]string, error) { return datapath.RemoveDevices() }},
		{"nftables", func(context.Context) ([]string, error) { return datapath.RemoveTable() }},
		{"iptables", datapath.CloseFirewall},
		{"firewalld", datapath.CloseFirewalld},
		{"apparmor", func(context.Context) ([]string, error) { return apparmor.Host.Unload() }},
		{"files", removeRunFiles},
	}
}

// cleanupNeeds has the earlier steps that must have succeeded before a step may run.
var cleanupNeeds = map[string][]string{
	"nftables": {"forwarding", "devices"}, // without the table, the machine would be an open router with an open tunnel
	"apparmor": {"cgroups"},               // the remaining tasks would be unconfined
	"files":    {"cpusets", "forwarding"}, // a second attempt needs their records
}

// cleanup is one run of `mezzo admin cleanup`.
type cleanup struct {
	config        string        // the agent's --config
	mayStopTasks  bool          // --stop-tasks
	grace         time.Duration // the longest grace period of a task
	workDir       string        // the agent's
	usesCgroups   bool          // the agent's --isolation is not none
	hasContainers bool          // the agent's checkpoint has containers of this boot
}

// cleanupResult is what one step has done.
type cleanupResult struct {
	Step  string   `json:"step"`
	Done  []string `json:"done"`
	Error string   `json:"error,omitempty"`
}

// cleanupCommand returns `mezzo admin cleanup`.
func cleanupCommand(p process) *cobra.Command {
	var c cleanup
	var output string
	command := &cobra.Command{
		Use: "cleanup", Short: "Undo mezzo's changes to this machine, but keep all data", Args: cobra.NoArgs,
		Long: "Remove mezzo's network devices, routes, firewall rules, mounts, cgroups and helper processes, and restore the\n" +
			"settings of the kernel, the disks and systemd. A setting that someone else has changed since stays as it is.\n\n" +
			"Stop the master and the agent first. Volumes, the cluster's state and the files in " + setup.ConfigDir + " stay, so an\n" +
			"agent that starts again takes its old place. Removing the package runs this command.",
		Example: "  sudo systemctl stop mezzo-agent mezzo-master && sudo mezzo admin cleanup\n  sudo mezzo admin cleanup --stop-tasks",
	}
	f := command.Flags()
	f.BoolVar(&c.mayStopTasks, "stop-tasks", false, "stop the tasks that still run, each with its stop signal")
	f.DurationVar(&c.grace, "grace", 2*time.Minute, "the longest grace period of a task")
	f.StringVar(&c.config, "config", "", "the agent's configuration `file`, instead of the one in "+setup.ConfigDir)
	f.StringVarP(&output, "output", "o", "table", "output `format`: table or json")
	command.RunE = func(command *cobra.Command, _ []string) error {
		if err := cmp.Or(checkOutput(output), c.load(command.Context(), p)); err != nil {
			return err
		}
		return c.run(command.Context(), p, c.steps(), output == "json")
	}
	return command
}

// agentFlags returns the arguments that give an agent its configuration.
func (c *cleanup) agentFlags() []string {
	if c.config == "" && !isConfigured(authority.Agent) {
		return nil
	}
	return []string{"--config=" + cmp.Or(c.config, setup.ConfigFile(authority.Agent))}
}

// load reads the agent's configuration, and returns an error if the machine is in use. It changes nothing.
func (c *cleanup) load(ctx context.Context, p process) error {
	if os.Geteuid() != 0 {
		return fmt.Errorf("only root can clean up this machine: use sudo: %w", errs.Forbidden)
	}
	s := newDaemon(p, authority.Agent)
	if _, err := s.flags.Parse(c.agentFlags(), nil); err != nil {
		return err
	}
	c.workDir = s.flags.Values()["work_dir"]
	c.usesCgroups = s.flags.Values()["isolation"] != isolationNone
	running, err := agent.RunningContainers(c.workDir)
	if errors.Is(err, errs.Conflict) || daemonRuns(ctx) {
		return fmt.Errorf("a master or an agent runs on this machine: stop it first, with `systemctl stop %s %s`: %w",
			setup.Unit(authority.Agent), setup.Unit(authority.Master), errs.Conflict)
	}
	c.hasContainers = len(running) > 0 || err != nil // a damaged checkpoint may hide some
	if !c.mayStopTasks && (c.hasContainers || c.usesCgroups && cgroups2.HasTasks()) {
		return fmt.Errorf("tasks may still run on this machine, and need its network: add --stop-tasks: %w", errs.Conflict)
	}
	return nil
}

// daemonRuns reports whether a master or an agent listens on its socket for root.
func daemonRuns(ctx context.Context) bool {
	for _, dir := range []string{socket.Dir, socket.ServiceDir} {
		sockets, _ := os.ReadDir(dir) // it is missing if no daemon has run
		for _, s := range sockets {
			if conn, err := liveness.Dial(ctx, "unix", filepath.Join(dir, s.Name())); err == nil {
				_ = conn.Close()
				return true
			}
		}
	}
	return false
}

func (c *cleanup) run(ctx context.Context, p process, steps []cleanupStep, asJSON bool) error {
	var results []cleanupResult
	var failed []string
	changed := false
	for _, step := range steps {
		done, err := c.runStep(ctx, step, failed)
		r := cleanupResult{Step: step.name, Done: append([]string{}, done...)}
		if err != nil {
			r.Error = errorText(err)
			failed = append(failed, step.name)
			done = append(done, "FAILED: "+r.Error)
		}
		results = append(results, r)
		changed = changed || len(done) > 0
		for _, line := range done {
			if !asJSON {
				fmt.Fprintf(p.stdout, "%-10s %s\n", step.name, line)
			}
		}
	}
	var err error
	if len(failed) > 0 {
		err = failure.Failed.Errorf("these steps have failed: %s. Repeat the command, or reboot the machine", strings.Join(failed, ", "))
	}
	if asJSON {
		return cmp.Or(err, printJSON(p.stdout, results))
	}
	if !changed {
		fmt.Fprintln(p.stdout, "Nothing was changed.")
	}
	return err
}

// runStep runs a step, unless it needs one of those that have failed.
func (c *cleanup) runStep(ctx context.Context, step cleanupStep, failed []string) (done []string, err error) {
	for _, name := range cleanupNeeds[step.name] {
		if slices.Contains(failed, name) {
			return nil, fmt.Errorf("the step %s must succeed first", name)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, c.grace+2*time.Minute)
	defer cancel()
	return step.undo(ctx)
}

// stopTasks lets an agent stop the tasks, because only an agent knows their signals and can record their ends.
func (c *cleanup) stopTasks(ctx context.Context) ([]string, error) {
	if !c.hasContainers {
		return nil, nil
	}
	args := append([]string{"agent"}, c.agentFlags()...)
	args = append(args, "--recover="+agent.RecoverCleanup, fmt.Sprintf("--executor_shutdown_grace_period=%dms", c.grace.Milliseconds()))
	cmd := exec.CommandContext(ctx, fmt.Sprintf("/proc/%d/exe", os.Getpid()), args...)
	cmd.Env, cmd.WaitDelay = []string{"PATH=" + os.Getenv("PATH")}, time.Second
	out, err := cmd.CombinedOutput()
	if err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		lines := strings.Split(strings.TrimSpace(string(out)), "\n")
		return nil, fmt.Errorf("no agent could stop the tasks (%w): %s", err, lines[len(lines)-1])
	}
	return []string{"stopped the agent's tasks"}, nil
}

// removeCgroups also ends the tasks that no agent could stop, for example because runc was removed together with mezzo.
func (c *cleanup) removeCgroups(ctx context.Context) ([]string, error) {
	if !c.usesCgroups {
		return nil, nil
	}
	removed, err := cgroups2.RemoveRoots(ctx, c.grace)
	return sentences("removed %s", removed), err
}

// removeProxy ends the HTTPS proxy, and deletes this machine's copies of the sites' keys. The leader sends them to an agent that returns.
func (c *cleanup) removeProxy(context.Context) ([]string, error) {
	existed, err := proxy.Remove(network.ProxyDir(networkDir(c.workDir)))
	if !existed || err != nil {
		return nil, err
	}
	return []string{"stopped the HTTPS proxy, and removed its copies of the sites' keys"}, nil
}

// stopProcesses stops the private containerd, and all that systemd has in mezzo's slice: shims and the agent's sidecars. Without
// systemd, those exit after the last task.
func (c *cleanup) stopProcesses(ctx context.Context) (done []string, err error) {
	stopped, err := daemon.StopPrivate(ctx, filepath.Join(c.workDir, "containerd"))
	if stopped {
		done = append(done, "stopped the private containerd")
	}
	units := setup.Systemd()
	if units == nil {
		return done, err
	}
	const slice = "mezzo.slice"
	state, stateErr := units.State(ctx, slice)
	if stateErr != nil || !state.Runs {
		return done, errors.Join(err, stateErr)
	}
	if stopErr := units.Stop(ctx, slice); stopErr != nil {
		return done, errors.Join(err, stopErr)
	}
	_ = exec.CommandContext(ctx, "systemctl", "reset-failed", "mezzo-*").Run() // only for a tidy list of units
	return append(done, "stopped "+slice), err
}

// containerMounts returns the mount points below dirs, the innermost first.
func containerMounts(dirs ...string) (points []string, err error) {
	for i, dir := range dirs {
		if resolved, err := filepath.EvalSymlinks(dir); err == nil {
			dirs[i] = resolved
		}
	}
	mounts, err := mountinfo.GetMounts(nil)
	for _, m := range slices.Backward(mounts) {
		if slices.ContainsFunc(dirs, func(dir string) bool { return strings.HasPrefix(m.Mountpoint, dir+"/") }) {
			points = append(points, m.Mountpoint)
		}
	}
	return points, err
}

func (c *cleanup) unmount(context.Context) ([]string, error) {
	points, err := containerMounts(daemon.RunDir, workdir.ContainerizerDir(c.workDir))
	for _, point := range points {
		// As a private mount, a bind of the host's directory does not pass the unmounts below it on to the host.
		_ = unix.Mount("", point, "", unix.MS_REC|unix.MS_PRIVATE, "")
	}
	count := 0
	for _, point := range points {
		switch problem := unix.Unmount(point, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW); {
		case problem == nil:
			count++
		case !errors.Is(problem, unix.EINVAL) && !errors.Is(problem, unix.ENOENT): // otherwise it has gone with its parent
			err = errors.Join(err, fmt.Errorf("unmount %s: %w", point, problem))
		}
	}
	if count == 0 {
		return nil, err
	}
	return []string{fmt.Sprintf("removed %d mounts of containers", count)}, err
}

func (c *cleanup) restoreDisks(context.Context) ([]string, error) {
	restored, err := disks.Host.Restore(diskRecord(c.workDir))
	return sentences("gave %s the kernel's default scheduler, without io.cost", restored), err
}

func (c *cleanup) restoreQueues(context.Context) ([]string, error) {
	cards, err := shaper.Remove(c.workDir)
	return sentences("gave %s the kernel's default queue", cards), err
}

func restoreSettings(ctx context.Context) (done []string, err error) {
	restored, err := hostchange.Host.Restore()
	reload := false
	for _, c := range restored {
		isDropIn := strings.HasPrefix(c.Path, hostchange.UnitSettings)
		reload = reload || isDropIn
		switch {
		case c.Before == nil:
			done = append(done, "removed "+c.Path)
		case isDropIn:
			done = append(done, "restored "+c.Path)
		default:
			done = append(done, fmt.Sprintf("set %s to %s", c.Path, strings.Join(strings.Fields(*c.Before), " ")))
		}
	}
	if reload {
		if out, problem := exec.CommandContext(ctx, "systemctl", "daemon-reload").CombinedOutput(); problem != nil {
			err = errors.Join(err, fmt.Errorf("systemctl daemon-reload: %w: %s", problem, out))
		}
	}
	return done, err
}

// removeRunFiles removes mezzo's directories in /run, except for the notes about settings that are not restored yet.
func removeRunFiles(context.Context) (done []string, err error) {
	if points, err := containerMounts(daemon.RunDir); err != nil || len(points) > 0 { // a mount may lead to a volume
		return nil, cmp.Or(err, fmt.Errorf("%s stays, because of the mounts %s", daemon.RunDir, strings.Join(points, ", ")))
	}
	for _, dir := range []string{daemon.RunDir, setupLockDir} {
		entries, _ := os.ReadDir(dir) // it may be missing
		for _, e := range entries {
			if path := filepath.Join(dir, e.Name()); path != string(hostchange.Host) {
				err = errors.Join(err, tenantfs.RemoveAll(path))
			}
		}
		if os.Remove(dir) == nil {
			done = append(done, "removed "+dir)
		}
	}
	return done, err
}

// sentences formats each name.
func sentences(format string, names []string) (all []string) {
	for _, name := range names {
		all = append(all, fmt.Sprintf(format, name))
	}
	return all
}
