package agent

import (
	"context"

	"mezzo/agent/core"
	"mezzo/agent/inbox"
	"mezzo/agent/scrape"
)

// serviceTasks is core.Core.ServiceTasks for the handlers of the HTTP API, which call it from their own goroutines.
func (l *loop) serviceTasks(ctx context.Context, principal, project, service string) ([]core.Task, error) {
	return inbox.Ask(ctx, l.Inbox, func() []core.Task { return l.core.ServiceTasks(principal, project, service) })
}

// dialTask returns the function with which a scrape connects to a running task.
func (c *checks) dialTask(t core.Task) scrape.Dial {
	if ns := c.daemon.Network(t.Container); ns != nil && ns.Owner == t.Container {
		return scrape.InOwnNetwork(ns.Path())
	}
	return scrape.InSharedNetwork(t.PID)
}
