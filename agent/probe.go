package agent

import (
	"context"
	"log/slog"
	"time"

	"mezzo/agent/core"
	"mezzo/agent/launch"
	"mezzo/agent/probe"
	"mezzo/agent/prober"
	"mezzo/api/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/containerizer"
	"mezzo/internal/lanes"
)

const (
	// maxProbes is how many attempts of one principal may be under way at once.
	maxProbes = 64
	// maxProbe bounds an attempt that has no timeout of its own.
	maxProbe = time.Hour
	// maxSaid is how many bytes of a command's output a status update quotes.
	maxSaid = 300
)

// checks makes the attempts of tasks' health checks and other checks.
type checks struct {
	*inbox
	log    *slog.Logger
	daemon Containers
	step   func(core.Event)
	slots  *lanes.Lanes // attempts under way, by principal: checks that hang must not delay those of others
}

// attempt makes one attempt, in a worker, and reports its outcome to the core.
func (c *checks) attempt(e core.Probe) {
	c.workers.Go(func() {
		o := c.probe(e)
		c.result(func() {
			c.step(core.Probed{Container: e.Container, Kind: e.Kind, Number: e.Attempt.Number, Outcome: o})
		})
	})
}

func (c *checks) probe(e core.Probe) probe.Outcome {
	leave, err := c.slots.Enter(c.ctx, e.Principal)
	if err != nil {
		return probe.Outcome{Why: "the agent ends"}
	}
	defer leave()
	timeout := e.Attempt.Timeout
	if timeout <= 0 || timeout > maxProbe {
		timeout = maxProbe
	}
	ctx, cancel := context.WithTimeout(c.ctx, timeout)
	defer cancel()
	t := prober.Target{PID: e.PID, Run: func(ctx context.Context, command *v1.CommandInfo) (int, string, error) {
		return c.run(ctx, e.Container, command)
	}}
	if e.Kind == probe.HealthCheck {
		return prober.HealthCheck(ctx, t, e.Task.GetHealthCheck())
	}
	return prober.Check(ctx, t, e.Task.GetCheck())
}

// run runs a check's command in the task's container.
func (c *checks) run(ctx context.Context, id ids.ContainerID, command *v1.CommandInfo) (code int, said string, err error) {
	var out tail
	p, err := c.daemon.Exec(ctx, id, containerizer.ExecSpec{
		Shell: command.GetShell(), Value: command.GetValue(), Args: command.GetArguments(),
		Env: launch.Environment(command), User: command.GetUser(),
	}, containerizer.Streams{Stdout: &out, Stderr: &out})
	if err != nil {
		return 0, "", err
	}
	defer func() {
		if err := p.Close(context.WithoutCancel(ctx)); err != nil {
			c.log.Warn("can't end the command of a check", "container_id", id, "err", err)
		}
	}()
	code, unknown, err := p.Wait(ctx)
	if err == nil && unknown {
		code = -1
	}
	return code, out.String(), err
}
