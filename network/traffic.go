package network

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"mezzo/internal/cadence"
	"mezzo/network/datapath"
	"mezzo/network/wiring"
)

// This file keeps traffic away from tasks that can't answer. See docs/design/network.md#broken-connections.

// pausePerFlow limits the time spent on reading flows. It is some twenty times what a flow costs.
const pausePerFlow = 200 * time.Microsecond

// round returns the time between two pings of a peer.
func (n *Network) round() time.Duration { return n.cfg.Period / 5 }

// keepReaching pings the peers that are in use, and routes around those that don't answer.
func (n *Network) keepReaching(ctx context.Context) {
	for tick := cadence.After(n.round()); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
		tick = cadence.After(n.round()) // now, so that a round that waits for its pings does not skip the next
		own, due := n.peersToPing()
		var results map[netip.Prefix]wiring.Echo
		if len(due) > 0 {
			var err error
			if results, err = datapath.Probe(ctx, own, due, 0, n.round()); err != nil {
				n.log.Debug("pinging other agents failed", "err", err)
				continue
			}
		}
		n.recordPings(results)
	}
}

func (n *Network) peersToPing() (own netip.Prefix, due []netip.Prefix) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.kernel == nil {
		return own, nil
	}
	called, err := n.kernel.host.CalledPeers()
	if err != nil { // the table is being repaired
		n.log.Debug("can't list the agents that are in use", "err", err)
	}
	return n.place.Subnet, n.reach.Next(n.plan, append(called, n.doubted...))
}

func (n *Network) recordPings(results map[netip.Prefix]wiring.Echo) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for subnet, echo := range results {
		n.reach.Record(subnet, echo != wiring.NoEcho)
	}
	if n.kernel == nil {
		return
	}
	before := n.plan.UnreachableMachines()
	if !n.plan.SetOutages(n.reach.Outages()) {
		return
	}
	if now := n.plan.UnreachableMachines(); !slices.Equal(before, now) {
		n.log.Info("the agents that this one can't reach have changed; it avoids their backends", "unreachable", now)
	}
	n.ports.replan(n.plan)
	n.ports.sites.keeper.Wake()
	_ = n.commit() // an error is one of the problems
}

// keepResetting resets the TCP connections whose far end is gone. That reads all flows of the machine, so it
// happens only after a change and while some connection is in doubt, and less often if there are many.
func (n *Network) keepResetting(ctx context.Context) {
	// Linux answers one prompt of a connection in 500 ms (tcp_invalid_ratelimit).
	const shortestPause, longestPause = time.Second, time.Minute
	var again <-chan time.Time
	var pause time.Duration
	var repeats [2][]wiring.Prompt // those for the flows that the previous checks have deleted
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.upkeep.doubts:
			pause = 0
		case <-again:
			pause = min(2*pause+shortestPause, longestPause)
		}
		v, flows, err := n.checkConnections()
		prompts := slices.Concat(v.Reset, v.Check, repeats[0], repeats[1])
		err = errors.Join(err, datapath.SendPrompts(prompts))
		n.problems.set("connections", err)
		repeats = [2][]wiring.Prompt{v.Reset, repeats[0]}
		again = nil
		if len(prompts) > 0 || err != nil {
			again = time.After(pause)
		}
		rest(ctx, max(time.Duration(flows)*pausePerFlow, shortestPause))
	}
}

// checkConnections judges the machine's connections, and deletes the flows of the dead ones. It also returns the
// number of all flows.
func (n *Network) checkConnections() (v wiring.Verdicts, flows int, err error) {
	connections, flows, err := datapath.Connections(n.Range())
	if err != nil {
		return v, flows, err
	}
	n.mu.Lock()
	if n.kernel != nil && !n.kernel.reload { // otherwise the next load asks for a check
		v = n.plan.Judge(connections)
	}
	n.doubted = v.Peers
	n.mu.Unlock()
	if len(v.Delete) > 0 {
		n.log.Info("resetting connections to tasks that have ended or can't be reached", "connections", len(v.Delete))
		err = datapath.DeleteConnections(v.Delete)
	}
	return v, flows, err
}

// keepRenewing keeps the kernel from forgetting the flows of quiet connections.
func (n *Network) keepRenewing(ctx context.Context) {
	var last time.Time
	flows := 0
	for cadence.Wait(ctx, n.round()) == nil { // an administrator may shorten the timeouts
		place, started := n.startedPlace()
		if !started {
			continue
		}
		timeouts := datapath.FlowTimeouts()
		if time.Since(last) < max(timeouts.Interval(), time.Duration(flows)*pausePerFlow/2) {
			continue
		}
		last = time.Now()
		if count, size := datapath.FlowTable(); count == 0 && size > 0 { // a listing would still visit each bucket of the table
			continue
		}
		var prompts []wiring.Prompt
		var err error
		flows, err = datapath.EachConnection(func(c wiring.Connection, left time.Duration) {
			if p, due := place.Renew(c, left, timeouts); due {
				prompts = append(prompts, p)
			}
		})
		n.problems.set("quiet connections", errors.Join(err, datapath.SendPrompts(prompts)))
	}
}

func (n *Network) startedPlace() (place wiring.Layout, started bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.kernel == nil {
		return place, false
	}
	return n.plan.Layout(), true
}
