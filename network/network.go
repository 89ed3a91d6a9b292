// Package network is an agent's side of the cluster network. It connects the network namespaces of tasks,
// applies what the masters say about the rest of the cluster, holds published ports, and runs the name server.
//
//	containerizer ── Connect, Disconnect ─▶ Network ─▶ wiring.Plan ─▶ datapath.Host ─▶ kernel
//	view ─────────── Apply ───────────────▶         ─▶ dns.Server, relay.Relay, proxy.Keeper
//
// The machine has at most a datapath.Fence until a task or a published port needs the network. What the kernel holds
// outlives the agent, so traffic goes on while it is down, and package standby answers for names. A new agent calls Apply
// with its saved view and Recover with its containers' records, and the network is built again from these two.
package network

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"mezzo/api/errs"
	"mezzo/api/wire/routes"
	"mezzo/network/datapath"
	"mezzo/network/dns/standby"
	"mezzo/network/proxy"
	"mezzo/network/proxy/trust"
	"mezzo/network/relay"
	"mezzo/network/sitenet"
	"mezzo/network/view"
	"mezzo/network/wiring"
)

// DefaultTunnelPort is the UDP port of the tunnel, with VXLAN and with WireGuard.
const DefaultTunnelPort = 4789

const (
	minMTU, maxMTU = 576, 65000
	defaultPeriod  = 5 * time.Second
	maxRelayed     = 4096 // connections and UDP flows, half of them for one principal; each takes up to six file descriptors
)

// Config has an agent's settings for the cluster network.
type Config struct {
	// Dir is for the network's own files. It is created when needed.
	Dir string
	// RunDir is for facts about the machine that must end with a reboot. All agents of a machine have the same. Empty means Dir.
	RunDir string
	// MTU is that of tasks, in bytes. 0 means that of the device with the agent's address, less datapath.Overhead.
	MTU int
	// TunnelPort is a UDP port, the same on all agents. 0 means DefaultTunnelPort.
	TunnelPort int
	// Listen keeps the tunnel's port off all cards but the one with this address, unless it is the zero value.
	Listen netip.Addr
	// NoOffload makes the kernel compute the checksums of packets in the tunnel, for drivers that get them wrong.
	NoOffload bool
	// TaskCgroup is the cgroup v2 directory that contains all tasks, or empty. Without it, a task on the host's
	// network that runs as the host's root reaches all tenants.
	TaskCgroup string
	// Period is the time between two rounds of probes and repairs. Peers that are in use are pinged five times as often.
	// 0 means 5 s.
	Period time.Duration
	// MaxFlows is the number of tracked flows that accounts share. 0 means the kernel's nf_conntrack_max.
	MaxFlows int
	// UnownedTable lets other programs change the nftables table, as they always can before Linux 6.9.
	UnownedTable bool
	// NoHTTPS keeps the HTTPS proxy from running on this agent. The other agents still reach its backends.
	NoHTTPS bool
	// TrustedProxies lists the load balancers and CDNs whose word on a visitor's address the HTTPS proxy believes.
	TrustedProxies trust.List
}

// Deps are what a Network needs from its caller.
type Deps struct {
	Log *slog.Logger
}

// Network is the cluster network on one agent. Its methods are safe for concurrent use.
type Network struct {
	cfg       Config            // with defaults
	log       *slog.Logger      // never nil
	problems  *problems         // has its own lock
	names     *names            // has its own lock, because queries must not wait for the kernel
	key       keyFile           // has its own lock
	upkeep    upkeep            // the background work
	firewall  datapath.Firewall // needs no lock
	addresses atomic.Value      // a copy of place.Range
	repairs   atomic.Int64      // see Repairs
	trying    sync.Mutex        // is held during Try, and taken before mu

	mu        sync.Mutex             // guards the rest, and orders the changes of the kernel
	place     view.Config            // the latest that had a subnet
	blocks    routes.Blocks          // the further blocks that came with place, and since
	grown     chan struct{}          // is closed and replaced when blocks changes
	placed    chan struct{}          // is closed while plan is not nil
	plan      *wiring.Plan           // nil while the agent has no subnet
	endpoints map[string]*Attachment // by ID
	leaving   map[string]bool        // the IDs of the endpoints for which Disconnect was called
	ports     ports                  // published ports and port mappings
	reach     wiring.Reach           // which peers answer; it outlives a plan
	doubted   []netip.Prefix         // the peers at the far ends of connections that may be dead
	limits    Limits                 // see Restrict
	kernel    *kernel                // nil until the network is needed, and while it can't be started
	broken    bool                   // the latest start has failed, although this agent could have the network
	recovered bool                   // Recover was called, so endpoints is complete
	inherited bool                   // the kernel has the network of this agent's previous process
	closed    bool                   // Close was called
}

// New returns a network without endpoints. It changes nothing on the machine.
//
// Errors: errs.Invalid.
func New(cfg Config, d Deps) (*Network, error) {
	if cfg.MTU != 0 && (cfg.MTU < minMTU || cfg.MTU > maxMTU) {
		return nil, fmt.Errorf("--network_mtu must be between %d and %d: %w", minMTU, maxMTU, errs.Invalid)
	}
	if cfg.TunnelPort < 0 || cfg.TunnelPort > 65535 {
		return nil, fmt.Errorf("--network_tunnel_port must be between 1 and 65535: %w", errs.Invalid)
	}
	dir, err := filepath.Abs(cfg.Dir)
	if err != nil {
		return nil, err
	}
	cfg.Dir = dir
	cfg.RunDir = cmp.Or(cfg.RunDir, dir)
	cfg.TunnelPort = cmp.Or(cfg.TunnelPort, DefaultTunnelPort)
	cfg.Period = cmp.Or(cfg.Period, defaultPeriod)
	n := &Network{
		cfg: cfg, log: d.Log, problems: &problems{log: d.Log, current: map[string]Problem{}},
		upkeep: upkeep{
			changed: make(chan struct{}, 1), stale: make(chan struct{}, 1), doubts: make(chan struct{}, 1), newPeers: make(chan struct{}, 1),
			firewall: make(chan struct{}, 1),
		},
		key:    keyFile{log: d.Log, path: filepath.Join(dir, "wireguard.key")},
		placed: make(chan struct{}), grown: make(chan struct{}), endpoints: map[string]*Attachment{}, leaving: map[string]bool{},
	}
	n.names = &names{
		log: d.Log, problems: n.problems, period: cfg.Period, files: standby.Files(filepath.Join(dir, "names")),
		standbyWanted: make(chan struct{}, 1),
	}
	n.names.previous = n.names.files.Clients()
	owner, _ := datapath.Owner()
	n.inherited = owner == dir
	n.ports = ports{claims: map[claimID]*claim{}, borrowed: map[netip.Addr]bool{}, limit: relay.NewLimit(maxRelayed), problems: n.problems}
	n.ports.carrier = relay.NewCarrier(d.Log)
	n.ports.tunnel = frontend(netip.Addr{}, uint16(cfg.TunnelPort), true)
	n.ports.sites = sites{ports: map[string]view.Port{}, keeper: proxy.NewKeeper(proxy.Config{
		Dir: ProxyDir(dir), Period: cfg.Period, Log: d.Log, Network: n.forProxy, Problem: func(err error) { n.problems.set("proxy", err) },
		Trusted: cfg.TrustedProxies,
	})}
	return n, nil
}

// Apply makes a change of the view take effect, and returns when the kernel and the HTTPS proxy have it. It waits at most three
// seconds for the proxy. It only notes the change if the network has not been started. After an error, the network keeps trying.
func (n *Network) Apply(c view.Change) error {
	n.mu.Lock()
	if n.closed {
		n.mu.Unlock()
		return nil
	}
	sitesChanged := n.ports.sites.apply(c)
	err := n.apply(c, sitesChanged)
	recovered := n.recovered
	n.mu.Unlock()
	if keeper := n.ports.sites.keeper; sitesChanged && recovered && keeper.HasSites() {
		keeper.Sync()
	}
	return err
}

func (n *Network) apply(c view.Change, sitesChanged bool) (err error) {
	if c.All {
		err = n.replan(c.Config, c.Blocks)
		n.fence(true)
	}
	if n.plan == nil {
		return err
	}
	if c.Used != nil {
		n.plan.SetUsed(c.Used)
	}
	if c.Grown {
		n.grow(c.Blocks)
	}
	for _, subnet := range c.RemovedPeers {
		n.plan.SetPeer(subnet, wiring.Peer{})
	}
	for _, p := range c.Peers {
		n.plan.SetPeer(p.Subnet, wiring.Peer{Machine: p.Host, Key: p.Key, Blocks: p.Blocks})
	}
	for _, a := range c.RemovedMembers {
		n.plan.SetRemote(a, nil)
	}
	for _, m := range c.Members {
		n.plan.SetRemote(m.Address, &wiring.Member{Tenant: m.Tenant, Networks: m.Networks})
	}
	for _, a := range c.RemovedFrontends {
		n.plan.RemoveFrontend(wiring.Frontend{Addr: a})
	}
	for _, f := range c.Frontends {
		var backends []netip.AddrPort
		for _, a := range slices.Concat(f.Backends, f.Unready) {
			backends = append(backends, netip.AddrPortFrom(a, 0))
		}
		n.plan.SetFrontend(wiring.Frontend{Addr: f.Address}, backends)
		n.plan.Reserve(wiring.Frontend{Addr: f.Address}, f.Peers)
	}
	n.ports.publish(n.plan, c)
	if sitesChanged {
		n.ports.sites.replan(n.plan)
	}
	if len(n.ports.unbound) > 0 {
		wake(n.upkeep.firewall)
	}
	if n.kernel == nil {
		n.plan.Changes() // a start loads everything
		n.ports.unbound = nil
		n.names.apply(c)
		if c.All || !n.problems.has("start") { // otherwise upkeep tries again, less often
			n.startIfNeeded()
		}
		return err
	}
	if len(c.Ports) > 0 {
		n.ports.reserveUDP(n.kernel.addresses)
	}
	n.ports.bindNew(n.plan)
	err = errors.Join(err, n.commit())
	n.names.apply(c) // last, so that no name leads to an address that the kernel does not know yet
	return err
}

// replan begins a new plan with the local endpoints. If the agent's place has changed, it stops the network first.
func (n *Network) replan(place view.Config, blocks routes.Blocks) (err error) {
	if n.kernel != nil && (place != n.place || !slices.Equal(blocks, n.blocks)) {
		err = n.stop()
	}
	had := n.plan != nil
	n.plan = nil
	if place.Subnet.IsValid() {
		n.place = place
		n.setBlocks(blocks)
		n.addresses.Store(place.Range)
		n.plan = wiring.New(n.layout())
		n.plan.SetOutages(n.reach.Outages())
		n.planEndpoints()
	}
	switch {
	case n.plan != nil && !had:
		close(n.placed)
	case n.plan == nil && had:
		n.placed = make(chan struct{})
	}
	if n.kernel != nil {
		n.kernel.reload = true
	}
	return err
}

// layout returns the agent's place, without the used blocks. The caller holds n.mu.
func (n *Network) layout() wiring.Layout {
	c := n.place
	return wiring.Layout{Range: c.Range, Services: c.Services, Gateway: c.Gateway, Subnet: c.Subnet, Blocks: n.blocks}
}

// owns reports whether an address is in the agent's subnet or in one of its further blocks. The caller holds n.mu.
func (n *Network) owns(a netip.Addr) bool { return n.layout().Owns(a) }

// grow adds those of the agent's further blocks that are new. It disturbs no task.
func (n *Network) grow(blocks routes.Blocks) {
	for _, block := range blocks {
		if n.owns(block.Addr()) {
			continue
		}
		n.log.Info("the agent has got a further block of addresses", "block", block)
		n.plan.AddBlock(block)
		if n.kernel != nil {
			n.kernel.addresses.add(block, n.endpoints)
		}
	}
	n.setBlocks(blocks)
}

// setBlocks wakes the calls of Connect that wait for an address, if the blocks have changed.
func (n *Network) setBlocks(blocks routes.Blocks) {
	if !slices.Equal(blocks, n.blocks) {
		n.blocks = blocks
		close(n.grown)
		n.grown = make(chan struct{})
	}
}

// planEndpoints adds the endpoints to the plan. It cuts off those of a subnet or a block that the agent no longer has.
func (n *Network) planEndpoints() {
	for _, a := range n.endpoints {
		if n.owns(a.Address) {
			n.plan.SetLocal(a.Address, a.member())
		} else {
			n.ports.remove(n.plan, a)
		}
	}
	n.ports.replan(n.plan)
}

// SetMasters sets the addresses behind the names leader.mesos and master.mesos. leader is the zero value if it is unknown.
// All tasks reach these addresses.
func (n *Network) SetMasters(leader netip.AddrPort, all []netip.AddrPort) {
	n.names.setMasters(leader, all)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.restrict(n.kernel)
}

// SaveView keeps an encoded routes.Saved for the standby name server, which answers from it while the agent does not.
// Calls must not overlap.
func (n *Network) SaveView(saved []byte) error { return n.names.files.SaveView(saved) }

// Range returns the addresses of the cluster network. It is the zero value until the agent has a subnet.
// It does not wait for the kernel.
func (n *Network) Range() netip.Prefix {
	r, _ := n.addresses.Load().(netip.Prefix)
	return r
}

// MachineNetworks returns the networks that the cluster's range and its new subnets should avoid on this machine.
func (n *Network) MachineNetworks() []netip.Prefix {
	networks, err := sitenet.Networks()
	if err != nil {
		n.log.Debug("can't list the machine's routes", "err", err)
	}
	return networks
}

// Close stops the name server and the relays. It leaves the rest running if a task, a published port or a site
// needs it, and otherwise removes the network from the machine.
func (n *Network) Close() error {
	n.mu.Lock()
	n.closed = true
	n.mu.Unlock()
	n.upkeep.stop()
	n.mu.Lock()
	defer n.mu.Unlock()
	return errors.Join(n.stop(), n.ports.carrier.Close())
}

// awaitSubnet returns once the masters have given the agent a subnet.
func (n *Network) awaitSubnet(ctx context.Context) error {
	n.mu.Lock()
	placed := n.placed
	n.mu.Unlock()
	select {
	case <-placed:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(view.SubnetPatience):
		return errNoSubnet
	}
}

var errNoSubnet = fmt.Errorf("the masters have given this agent no subnet of the cluster network: "+
	"an admin can check with `mezzo doctor` that it reaches them; if `mezzo network subnets` shows no free subnet, "+
	"start them with a larger --network_range: %w", errs.Unavailable)
