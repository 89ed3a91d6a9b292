package agent

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"time"

	"mezzo/agent/core"
	"mezzo/agent/health"
	"mezzo/agent/launch"
	"mezzo/agent/probe"
	v1 "mezzo/api/mesos/v1"
	"mezzo/containerizer"
	"mezzo/internal/lanes"
	"mezzo/internal/pause"
)

const (
	// maxConcurrentProbes limits the check attempts that run at once for one principal.
	maxConcurrentProbes = 64
	// maxProbeTimeout caps the timeout of an attempt, and also applies to attempts without a timeout.
	maxProbeTimeout = time.Hour
	// maxCheckOutput is how many bytes of a command's output a status update quotes.
	maxCheckOutput = 300
)

// checks is the part of the loop that runs tasks' health checks and other checks. The core decides
// when an attempt is due and what its outcome means.
type checks struct {
	*inbox
	containerd health.Containerd // may be nil
	log        *slog.Logger
	daemon     Containers       // runs the commands of checks inside containers
	step       func(core.Event) // applies an event to the core; call it only on the loop's goroutine
	slots      *lanes.Lanes     // per-principal semaphore, so one tenant's hanging checks can't delay another's

	clusterRange func() netip.Prefix // see Deps
}

// attempt runs a check once, in a worker goroutine, and has the loop pass the outcome to the core.
func (c *checks) attempt(e core.Probe) {
	c.workers.Go(func() {
		o := c.probe(e)
		for runsCommand(e) && c.awaitContainerd() {
			o = c.probe(e)
		}
		c.postResult(func() {
			c.step(core.Probed{Container: e.Container, Kind: e.Kind, Number: e.Attempt.Number, Outcome: o})
		})
	})
}

func runsCommand(e core.Probe) bool {
	if e.Kind == probe.HealthCheck {
		return e.Task.GetHealthCheck().GetCommand() != nil
	}
	return e.Task.GetCheck().GetCommand() != nil
}

// awaitContainerd waits while containerd does not answer, and reports whether it had to. The caller
// then repeats its check, so that a healthy task is not killed for containerd's fault.
func (c *checks) awaitContainerd() (waited bool) {
	for c.containerd != nil && c.containerd.Silence() > 0 && pause.For(c.ctx, retryPause) == nil {
		waited = true
	}
	return waited
}

// probe waits for a free slot and runs the check. The wait does not count against the timeout.
func (c *checks) probe(e core.Probe) probe.Outcome {
	release, err := c.slots.Enter(c.ctx, e.Principal)
	if err != nil {
		return probe.Outcome{Why: "the agent is shutting down"}
	}
	defer release()
	timeout := e.Attempt.Timeout
	if timeout <= 0 || timeout > maxProbeTimeout {
		timeout = maxProbeTimeout
	}
	ctx, cancel := context.WithTimeout(c.ctx, timeout)
	defer cancel()
	t := probe.Target{Network: c.networkOf(e), ClusterRange: c.clusterRange()}
	t.Run = func(ctx context.Context, command *v1.CommandInfo) (int, string, error) { return c.run(ctx, e, command) }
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
func (c *checks) run(ctx context.Context, e core.Probe, command *v1.CommandInfo) (code int, output string, err error) {
	var out tailBuffer
	p, err := c.daemon.Exec(ctx, e.Container, containerizer.ExecSpec{
		Shell: command.GetShell(), Value: command.GetValue(), Args: command.GetArguments(),
		Env: launch.Environment(command), User: command.GetUser(), Grant: e.Grant,
	}, containerizer.Streams{Stdout: &out, Stderr: &out})
	if err != nil {
		return 0, "", err
	}
	defer func() {
		if err := p.Close(context.WithoutCancel(ctx)); err != nil {
			c.log.Warn("can't end the command of a check", "container_id", e.Container, "err", err)
		}
	}()
	code, unknown, err := p.Wait(ctx)
	if err == nil && unknown {
		code = -1
	}
	return code, out.String(), err
}
