package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"time"

	"mezzo/agent/core"
	"mezzo/agent/health"
	"mezzo/agent/inbox"
	"mezzo/agent/launch"
	"mezzo/agent/probe"
	"mezzo/agent/traffic/listeners"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/network/request"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/services"
	"mezzo/api/wire/grant"
	"mezzo/containerizer"
	"mezzo/internal/lanes"
	"mezzo/internal/pause"
)

const (
	// maxConcurrentProbes limits the check attempts that run at once for one principal.
	maxConcurrentProbes = 64
	// maxProbeTimeout caps the timeout of an attempt, and also applies to attempts without a timeout.
	maxProbeTimeout = time.Hour
	// probeStartTimeout limits the start of a check's command.
	probeStartTimeout = time.Minute
	// shimPingInterval is the time before and between the pings of followShim.
	shimPingInterval = time.Second
	// maxCheckOutput is how many bytes of a failed command's output the task's log gets.
	maxCheckOutput = 1000
)

// checks is the part of the loop that runs tasks' health checks and other checks. The core decides
// when an attempt is due and what its outcome means.
type checks struct {
	*inbox.Inbox
	containerd health.Containerd // may be nil
	log        *slog.Logger
	daemon     Containers       // runs the commands of checks inside containers
	step       func(core.Event) // applies an event to the core; call it only on the loop's goroutine
	slots      *lanes.Lanes     // per-principal semaphore, so one tenant's hanging checks can't delay another's
	scans      listeners.Cache  // the sockets of tasks that sleep

	clusterRange func() netip.Prefix // see Deps
	// stoppedSince reports whether a container is frozen, or has been since the given time.
	stoppedSince   func(ids.ContainerID, time.Time) bool
	describeRoutes func(*core.PortsChecked) // sets Routed and Routes; call it only on the loop's goroutine
}

func newChecks(l *loop, d Deps) *checks {
	return &checks{
		Inbox: l.Inbox, log: l.log, daemon: d.Containers, containerd: d.Containerd, step: l.step, slots: lanes.New(maxConcurrentProbes),
		clusterRange: d.ClusterRange, describeRoutes: l.routes.describeRoutes,
		stoppedSince: func(id ids.ContainerID, t time.Time) bool {
			return l.disk.manager.StoppedSince(id, t) || l.volumeOps.PausedSince(id, t)
		},
	}
}

// attempt runs a check once, in a worker goroutine, and has the loop pass the outcome to the core.
func (c *checks) attempt(e core.Probe) {
	c.Go(func() {
		o, late := c.probe(e)
		for runsCommand(e) && c.awaitContainerd() {
			o, late = c.probe(e)
		}
		if e.Attempt.WorthLogging(time.Now(), o) { // before the core may kill the task
			c.logOutput(e.Container, services.CheckLogPrefix+o.Why, o.Output)
		}
		c.PostResult(func() {
			c.step(core.Probed{Container: e.Container, Kind: e.Kind, Number: e.Attempt.Number, Outcome: o, ShimLate: late})
		})
	})
}

// logOutput adds the output of a failed check or hook to a task's log, in one line. Status messages and events reach viewers,
// webhooks and backups, so they must not contain it.
func (c *checks) logOutput(id ids.ContainerID, lead, output string) {
	ctx, cancel := context.WithTimeout(c.Context(), pidTimeout)
	defer cancel()
	if err := c.daemon.WriteLog(ctx, id, lead+": "+strings.Join(strings.Fields(output), " ")); err != nil {
		c.log.Debug("can't add the output of a check or a hook to a task's log", "container_id", id, "err", err)
	}
}

// checkPorts reads the sockets of a container in a worker goroutine, and has the loop pass the result to the core.
func (c *checks) checkPorts(e core.CheckPorts) {
	c.Go(func() {
		result := core.PortsChecked{Container: e.Container, Unknown: true}
		if ns := c.daemon.Network(e.Container); ns != nil {
			cpu, _ := c.daemon.CPUTime(e.Container) // after an error, it is 0
			withUDP := slices.ContainsFunc(e.Ports, func(p request.Port) bool { return p.UDP })
			signs := listeners.Signs{CPU: cpu, Counts: c.daemon.SocketCounts(e.Container), WithUDP: withUDP}
			read := func() ([]listeners.Socket, error) { return listeners.Read(ns.Path(), withUDP) }
			ofCommands := func() ([]uint32, error) { return c.daemon.ExecSockets(c.Context(), e.Container) }
			sockets, err := c.scans.Get(e.Container, time.Now(), signs, read, ofCommands)
			result.Missing, result.Reason = listeners.Missing(e.Ports, sockets)
			result.Served, result.Hidden = listeners.Ports(sockets)
			result.Unknown = err != nil
			if err != nil {
				c.log.Debug("can't read the sockets of a container", "container_id", e.Container, "err", err)
			}
			if ns.Cluster != nil {
				result.Answers = visitAll(c.Context(), ns.Cluster.Address, e.Visits, result.Served)
			}
		}
		c.PostResult(func() {
			c.describeRoutes(&result)
			c.step(result)
		})
	})
}

func runsCommand(e core.Probe) bool { return probe.RunsCommand(e.Task, e.Kind) }

// awaitContainerd waits while containerd does not answer, and reports whether it had to. The caller
// then repeats its check, so that a healthy task is not killed for containerd's fault.
func (c *checks) awaitContainerd() (waited bool) {
	for c.containerd != nil && c.containerd.Silence() > 0 && pause.For(c.Context(), retryPause) == nil {
		waited = true
	}
	return waited
}

// probe waits for a free slot and runs the check. The wait does not count against the timeout. A frozen container
// is not checked, and a failure does not count if the container was frozen meanwhile. shimLate is for core.Probed.
func (c *checks) probe(e core.Probe) (o probe.Outcome, shimLate bool) {
	release, err := c.slots.Enter(c.Context(), e.Principal)
	if err != nil {
		return probe.Outcome{Skipped: true}, false
	}
	defer release()
	began := time.Now()
	if c.stoppedSince(e.Container, began) {
		return probe.Outcome{Skipped: true}, false
	}
	wasLate := c.followShim(e.Container)
	o = c.runOnce(e)
	shimLate = wasLate() || !o.OK && !c.daemon.ShimAnswers(c.Context(), e.Container)
	if o.Skipped && !shimLate && c.Context().Err() == nil {
		c.log.Warn("can't start a check; that does not count against the task", "container_id", e.Container, "err", o.Why)
	}
	o.Skipped = o.Skipped || !o.OK && c.stoppedSince(e.Container, began)
	return o, shimLate
}

// followShim pings the shim of a container while one of its checks is slow, so that even a short silence of the shim is not blamed on
// the task. The returned function ends the pings, and reports whether the shim has answered one of them late.
func (c *checks) followShim(id ids.ContainerID) (wasLate func() bool) {
	ctx, stop := context.WithCancel(c.Context())
	result := make(chan bool, 1)
	pings := time.AfterFunc(shimPingInterval, func() {
		answers := c.daemon.ShimAnswers(c.Context(), id)
		for answers && pause.For(ctx, shimPingInterval) == nil {
			answers = c.daemon.ShimAnswers(c.Context(), id)
		}
		result <- !answers
	})
	return func() bool {
		stop()
		return !pings.Stop() && <-result
	}
}

func (c *checks) runOnce(e core.Probe) probe.Outcome {
	timeout := e.Attempt.Timeout
	if timeout <= 0 || timeout > maxProbeTimeout {
		timeout = maxProbeTimeout
	}
	ctx := c.Context()
	if !runsCommand(e) { // the time of a command counts from its start
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	t := probe.Target{Network: c.networkOf(e), ClusterRange: c.clusterRange(), NotOnHost: !e.Grant.Allows(grant.Network)}
	t.Run = func(ctx context.Context, command *v1.CommandInfo) (int, string, error) {
		return c.run(ctx, e, command, timeout)
	}
	if e.Kind == probe.HealthCheck {
		return probe.RunHealthCheck(ctx, t, e.Task.GetHealthCheck())
	}
	return probe.RunCheck(ctx, t, e.Task.GetCheck())
}

// networkOf returns the path of the network namespace in which a check runs; empty for the agent's.
func (c *checks) networkOf(e core.Probe) string {
	if ns := c.daemon.Network(e.Container); ns != nil {
		return ns.Path()
	}
	if e.PID == 0 {
		return ""
	}
	return fmt.Sprintf("/proc/%d/ns/net", e.PID)
}

// run runs a check's command in the task's container. It returns the exit code (-1 if unknown) and
// the tail of the combined stdout and stderr.
func (c *checks) run(
	ctx context.Context, e core.Probe, command *v1.CommandInfo, timeout time.Duration,
) (code int, output string, err error) {
	return c.exec(ctx, e.Container, containerizer.ExecSpec{
		Shell: command.GetShell(), Value: command.GetValue(), Args: command.GetArguments(),
		Env: launch.Environment(command), User: command.GetUser(), Grant: e.Grant,
	}, timeout)
}

// exec is like run for any command, such as the hook of a snapshot.
func (c *checks) exec(
	ctx context.Context, id ids.ContainerID, command containerizer.ExecSpec, timeout time.Duration,
) (code int, output string, err error) {
	var out tailBuffer
	starting, cancel := context.WithTimeout(ctx, probeStartTimeout)
	defer cancel()
	p, err := c.daemon.Exec(starting, id, command, containerizer.Streams{Stdout: &out, Stderr: &out})
	// A missing program, or a user that is unknown or forbidden, is a fault of the task.
	_, badCommand := errors.AsType[*containerizer.CommandError](err)
	if badCommand || errors.Is(err, errs.Invalid) || errors.Is(err, errs.Forbidden) {
		return 0, "", err
	}
	if err != nil {
		return 0, "", fmt.Errorf("%w: %w", probe.ErrNotStarted, err)
	}
	defer func() {
		if err := p.Close(context.WithoutCancel(ctx)); err != nil {
			c.log.Warn("can't end the command of a check or a hook", "container_id", id, "err", err)
		}
	}()
	running, stop := context.WithTimeout(ctx, timeout)
	defer stop()
	code, unknown, err := p.Wait(running)
	if err == nil && unknown {
		code = -1
	}
	return code, out.String(), err
}
