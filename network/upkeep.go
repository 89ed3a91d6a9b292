package network

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"mezzo/internal/cadence"
	"mezzo/network/datapath"
	"mezzo/network/view"
	"mezzo/network/wiring"
)

// upkeep runs a Network's background work. Most of it begins once the agent has a subnet.
type upkeep struct {
	changed  chan struct{} // has a value after another program has changed nftables or forwarding
	stale    chan struct{} // has a value if UDP flows may lead to the wrong place
	doubts   chan struct{} // has a value if TCP connections may have lost their far end
	newPeers chan struct{} // has a value if WireGuard may have peers to greet
	firewall chan struct{} // has a value if a port is new, or the machine's firewall may have changed
	cancel   []context.CancelFunc
	started  bool // start was called
	group    sync.WaitGroup
}

// roundsPerCheck is the number of periods between two checks for the changes that the kernel does not announce, as in
// WireGuard and the old kind of iptables.
const roundsPerCheck = 12

func wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// start is idempotent. The caller holds n.mu.
func (u *upkeep) start(n *Network) {
	if u.started {
		return
	}
	u.started = true
	u.run(func(ctx context.Context) { n.keepSharing(ctx) }, func(ctx context.Context) { n.keepRenewing(ctx) },
		n.keepRepaired, n.keepFlowsRight, n.keepProbing, n.keepReaching, n.keepResetting, n.keepGreeting)
}

// run runs each function until stop. The caller holds n.mu.
func (u *upkeep) run(all ...func(context.Context)) {
	ctx, cancel := context.WithCancel(context.Background())
	u.cancel = append(u.cancel, cancel)
	for _, work := range all {
		u.group.Go(func() { work(ctx) })
	}
}

// stop must not be called with n.mu, and not before n.closed is set.
func (u *upkeep) stop() {
	for _, cancel := range u.cancel {
		cancel()
	}
	u.group.Wait()
}

// rest waits, and reports whether the work should go on.
func rest(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// keepRepaired undoes what other programs do to the network, and retries what has failed.
func (n *Network) keepRepaired(ctx context.Context) {
	tick := cadence.After(n.cfg.Period)
	untilCheck := roundsPerCheck
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.upkeep.changed:
			n.repair((*datapath.Host).HasUrgentChange)
			untilCheck = 1
			rest(ctx, n.cfg.Period/50) // another program may be as stubborn
		case <-tick:
			tick = cadence.After(n.cfg.Period)
			if untilCheck == 1 {
				wake(n.upkeep.firewall)
			}
			untilCheck--
			if untilCheck <= 0 {
				n.renewFence()
			}
			gateway, started := n.repair(func(h *datapath.Host) bool {
				return untilCheck <= 0 || h.MayDiffer() || n.problems.has("tunnel") || n.problems.has("range")
			})
			if started && untilCheck <= 0 {
				n.problems.set("firewall", n.firewall.Open(ctx, gateway))
			}
			if untilCheck <= 0 {
				untilCheck = roundsPerCheck
			}
		}
	}
}

// renewFence replaces the fence, whatever another program has done to it.
func (n *Network) renewFence() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.fence(true)
}

// repair retries what has failed. It compares the kernel with the plan if mayDiffer says so, which it calls with n.mu.
func (n *Network) repair(mayDiffer func(*datapath.Host) bool) (gateway netip.Addr, started bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.fence(false)
	n.startIfNeeded()
	if n.kernel == nil {
		return gateway, false
	}
	if mayDiffer(n.kernel.host) {
		n.compare(n.kernel)
		n.problems.set("range", datapath.CheckUsed(n.plan.Layout()))
	}
	n.ports.bindAll(n.plan, nil)
	n.restrict(n.kernel)
	_ = n.commit() // an error is one of the problems
	return n.place.Gateway, true
}

// compare fixes the differences between the kernel and the plan, and logs and counts them. The next commit replaces a changed table.
func (n *Network) compare(k *kernel) {
	const maxLogged = 20
	if k.reload { // the next commit loads everything
		return
	}
	differences, needsLoad, err := k.host.Repair(n.plan.UnreachableMachines())
	k.reload = needsLoad
	n.problems.set("repair", err)
	if len(differences) > 0 {
		n.repairs.Add(int64(len(differences)))
		n.log.Warn("the kernel differed from the plan of the cluster network; repairing it", "count", len(differences),
			"differences", strings.Join(differences[:min(len(differences), maxLogged)], "; "))
	}
}

// Repairs returns the number of routes, devices and other objects that the network has found changed, and has repaired.
func (n *Network) Repairs() int64 { return n.repairs.Load() }

// keepFlowsRight deletes the UDP flows to removed backends. That reads all flows of the machine, so it happens
// outside the lock, for many changes at once, and during at most a fifth of the time.
func (n *Network) keepFlowsRight(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.upkeep.stale:
		}
		stale, ok := n.takeStale()
		for ok {
			began := time.Now()
			machine, err := datapath.MachineAddresses()
			if err == nil {
				err = datapath.DeleteFlows(func(f wiring.Flow) bool { return stale.Has(f, machine) })
			}
			n.problems.set("flows", err)
			if err == nil {
				rest(ctx, max(4*time.Since(began), n.cfg.Period/50))
				break
			}
			ok = rest(ctx, n.cfg.Period)
		}
	}
}

func (n *Network) takeStale() (wiring.Stale, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.kernel == nil || n.kernel.reload || !n.plan.HasStale() {
		return wiring.Stale{}, false
	}
	return n.plan.TakeStale(), true
}

// keepProbing finds out whether the tunnel to other agents works, also for packets of full size.
func (n *Network) keepProbing(ctx context.Context) {
	var paths wiring.Paths
	for cadence.Wait(ctx, n.cfg.Period) == nil {
		place, peers, mtu := n.activePeers()
		if due := paths.Next(peers); len(due) > 0 {
			results, err := datapath.Probe(ctx, place.Subnet, due, mtu, min(n.cfg.Period, 2*time.Second))
			if err != nil {
				n.log.Debug("probing the cluster network failed", "err", err)
				continue
			}
			for subnet, echo := range results {
				paths.Record(subnet, echo)
			}
		}
		n.problems.set("tunnel", aboutMachines(append(paths.Faulty(wiring.NoEcho), n.unreachableMachines()...), fmt.Sprintf(
			"nothing comes back through the tunnel from %%s: if `mezzo agents` shows it as ACTIVE, allow UDP port %d between the agents "+
				"in all firewalls, and give all agents the same --network_tunnel_port", n.cfg.TunnelPort)))
		n.problems.set("mtu", aboutMachines(paths.Faulty(wiring.SmallEcho), fmt.Sprintf(
			"small packets reach %%s through the tunnel, but those of %d bytes get lost: start all agents with a --network_mtu "+
				"that is %d less than the smallest MTU between them, and restart their tasks", mtu, datapath.Overhead(place.Encrypted))))
	}
}

func (n *Network) activePeers() (place view.Config, peers map[netip.Prefix]netip.Addr, mtu int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.kernel == nil {
		return place, nil, 0
	}
	return n.place, n.plan.ActivePeers(), n.kernel.host.MTU()
}

func (n *Network) unreachableMachines() []netip.Addr {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.kernel == nil {
		return nil
	}
	return n.plan.UnreachableMachines()
}

// aboutMachines returns an error that names the machines in place of format's %s, or nil if there are none.
func aboutMachines(machines []netip.Addr, format string) error {
	if len(machines) == 0 {
		return nil
	}
	slices.SortFunc(machines, netip.Addr.Compare)
	machines = slices.Compact(machines)
	which := machines[0].String()
	if len(machines) > 1 {
		which += fmt.Sprintf(" (and %d more)", len(machines)-1)
	}
	return fmt.Errorf(format, which)
}
