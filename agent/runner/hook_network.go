package runner

import (
	"context"
	"log/slog"
	"net/netip"

	"mezzo/agent/core"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/network/request"
	"mezzo/api/wire/reach"
	"mezzo/containerizer/tasknet"
)

// Network is the agent's side of the networks of containers. Any goroutine may call its functions.
type Network struct {
	// Reach returns what a tenant's containers may reach now.
	Reach func(role, principal string) reach.Rules
	// ClusterRange returns the addresses of the cluster network, or the zero value.
	ClusterRange func() netip.Prefix
	// Announce waits until the other agents know the new address of a container.
	Announce func(context.Context, ids.ContainerID, []request.Port) error
	// Serve starts to serve the agent's API in a container's network namespace, and StopServing ends that, if it has begun.
	Serve       func(id ids.ContainerID, namespacePath string) error
	StopServing func(ids.ContainerID)
}

// networkHook makes a container's address known before its command starts, and lets an executor with a network of its own
// reach the agent.
type networkHook struct {
	network Network
	runtime Runtime
	log     *slog.Logger
}

func (h networkHook) prepare(l *launch) error {
	l.Plan.Spec.Reach = h.network.Reach(l.Plan.Role, l.Plan.Principal)
	l.Plan.Spec.NetworkReady = func(ctx context.Context, ns *tasknet.Namespace) error { return h.joined(ctx, l, ns) }
	return nil
}

func (h networkHook) joined(ctx context.Context, l *launch, ns *tasknet.Namespace) error {
	if ns.Cluster != nil && !l.Owner.Nested {
		var ports []request.Port
		if spec := l.Plan.Spec.Network; spec != nil {
			ports = spec.Request.Ports
		}
		if err := h.network.Announce(ctx, l.Container, ports); err != nil {
			return err
		}
	}
	if l.Plan.ServeInside {
		return h.network.Serve(l.Container, ns.Path())
	}
	return nil
}

func (h networkHook) adopt(e core.Adopt) {
	if ns := h.runtime.Network(e.Container); ns != nil && e.Owner.Executor != "" {
		if err := h.network.Serve(e.Container, ns.Path()); err != nil {
			h.log.Warn("an executor can't reconnect", "container_id", e.Container, "err", err)
		}
	}
}

func (h networkHook) undo(_ context.Context, id ids.ContainerID) { h.network.StopServing(id) }
