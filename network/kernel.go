package network

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"

	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/internal/dirlock"
	"mezzo/network/datapath"
)

// kernel is what a Network has while it is started.
type kernel struct {
	lock      *os.File // on Config.Dir; it tells other agents of the machine that this one is alive
	host      *datapath.Host
	addresses *addresses
	reload    bool // the kernel may differ from the plan in unknown ways
}

// starting orders the starts of the agents in one process, as in `mezzo local`.
var starting sync.Mutex

func (n *Network) needed() bool {
	return len(n.endpoints) > 0 || len(n.ports.claims) > 0 || n.ports.sites.keeper.HasSites()
}

// startIfNeeded starts the network for existing endpoints, published ports and sites. Before Recover it starts only the
// name server, for tasks that have outlived the previous agent: their resolvers wait only a few seconds.
func (n *Network) startIfNeeded() {
	if n.kernel != nil || n.closed {
		return
	}
	switch {
	case n.plan == nil:
	case !n.recovered && n.inherited:
		_, _ = n.names.start(n.place.Gateway) // start tries again, and reports the error
	case n.recovered && (n.inherited || n.needed()):
		n.upkeep.start(n)
		n.problems.set("start", n.start())
	default:
		n.problems.set("start", nil)
	}
	n.closeClearTunnel()
}

// fence keeps the machine's processes out of the other agents' tunnels while it has a subnet, but no network.
func (n *Network) fence(renew bool) {
	if n.kernel == nil && n.plan != nil && !n.closed {
		n.upkeep.start(n)
		n.problems.set("fence", datapath.Fence(n.place.Host, uint16(n.cfg.TunnelPort), renew))
	}
}

// start builds the network, or takes over that of the previous agent. It does nothing if it has succeeded before.
func (n *Network) start() (err error) {
	if n.kernel != nil {
		return nil
	}
	starting.Lock()
	defer starting.Unlock()
	n.broken = false
	if err := n.checkOwner(); err != nil {
		return err
	}
	k := &kernel{reload: true}
	defer func() {
		n.broken = err != nil && !errors.Is(err, errs.Unsupported) && !errors.Is(err, errs.Forbidden) // these agents can never have it
		if err != nil {
			err = errors.Join(err, n.abandon(k))
		}
	}()
	if err := os.MkdirAll(n.cfg.Dir, 0o700); err != nil {
		return err
	}
	if k.lock, err = dirlock.Take(n.cfg.Dir); err != nil {
		return err
	}
	dnsPorts, err := n.names.start(n.place.Gateway)
	if err != nil {
		return err
	}
	n.names.saveClients()
	var key *datapath.PrivateKey
	if n.place.Encrypted {
		key = n.key.get(false)
	}
	k.host, err = datapath.Open(datapath.Config{
		Layout: n.layout(), Owner: n.cfg.Dir, RunDir: n.cfg.RunDir, Machine: n.place.Host, TunnelPort: uint16(n.cfg.TunnelPort),
		NoOffload: n.cfg.NoOffload, DNSPorts: dnsPorts, TaskCgroup: n.cfg.TaskCgroup, Unowned: n.cfg.UnownedTable,
		Changed: n.upkeep.changed, MaxFlows: n.cfg.MaxFlows, MTU: n.cfg.MTU, Key: key, Listen: n.cfg.Listen,
	})
	if err != nil {
		return err
	}
	overlap := datapath.CheckUsed(n.plan.Layout())
	if overlap != nil && !n.inherited { // running tasks keep their network
		return overlap
	}
	n.problems.set("range", overlap)
	if k.addresses, err = openAddresses(n.cfg.Dir, n.layout(), n.endpoints); err != nil {
		return err
	}
	if err := n.detachStrays(); err != nil {
		return err
	}
	for id, a := range n.endpoints {
		if n.owns(a.Address) && !n.leaving[id] {
			k.host.Adopt(a.Namespace, a.Address)
		}
	}
	n.ports.reserveUDP(k.addresses)
	n.ports.bindAll(n.plan, k.host.Forwards)
	n.restrict(k)
	if err := n.load(k); err != nil {
		return err
	}
	n.kernel = k
	n.problems.set("fence", nil)
	n.problems.set("start", nil)
	n.problems.set("firewall", n.firewall.Open(context.Background(), n.place.Gateway))
	n.upkeep.start(n)
	n.log.Info("the cluster network is up", "subnet", n.place.Subnet, "mtu", k.host.MTU(), "encrypted", n.place.Encrypted,
		"tasks", len(n.endpoints))
	return nil
}

// abandon undoes a start that has failed. It leaves the network of running tasks alone, with their name server.
func (n *Network) abandon(k *kernel) error {
	n.ports.unbindAll(n.plan)
	if n.inherited {
		return k.close()
	}
	if owner, _ := datapath.Owner(); owner == n.cfg.Dir && k.host != nil {
		_ = k.host.Remove() // it fails for the same reason as the start
	}
	return errors.Join(n.names.stop(), k.close())
}

// discardIfUnused removes the network of the previous process once its last task has ended, if this one has no subnet,
// as after a change of the agent's ID. Its ports would lead nowhere for ever.
func (n *Network) discardIfUnused() error {
	if !n.inherited || n.plan != nil || len(n.endpoints) > 0 {
		return nil
	}
	n.inherited = false
	return datapath.Discard(n.cfg.RunDir, uint16(n.cfg.TunnelPort))
}

// checkOwner fails if another agent uses this machine's network, or has left running tasks in it.
func (n *Network) checkOwner() error {
	owner, exists := datapath.Owner()
	if !exists || owner == n.cfg.Dir || owner == "" {
		return nil
	}
	lock, err := dirlock.Take(owner)
	if errors.Is(err, errs.Conflict) {
		return fmt.Errorf("the agent with the directory %s has the cluster network of this machine, and only one can: "+
			"run the task there, or on the host's network: %w", owner, errs.Conflict)
	}
	if err == nil {
		_ = lock.Close()
	}
	tasks, err := datapath.Attached()
	if len(tasks) > 0 {
		return fmt.Errorf("%d tasks of the stopped agent with the directory %s use the cluster network of this machine: "+
			"end them, or cut them off with `ip link delete mzvx`: %w", len(tasks), owner, errs.Conflict)
	}
	return err
}

// load replaces what the kernel has with the plan.
func (n *Network) load(k *kernel) error {
	err := k.host.Load(n.plan.All())
	k.reload = err != nil
	if err == nil {
		n.plan.SuspectAll()
		wake(n.upkeep.stale)
		wake(n.upkeep.doubts)
		wake(n.upkeep.newPeers)
	}
	return err
}

// commit writes the plan's changes to the kernel, or the whole plan if that fails.
func (n *Network) commit() error {
	k := n.kernel
	if !k.reload {
		err := k.host.Apply(n.plan.Changes())
		if err != nil {
			n.log.Warn("a change of the cluster network failed; building it again", "err", err)
			k.reload = true
		}
	}
	var err error
	if k.reload {
		err = n.load(k)
		n.problems.set("load", err)
	}
	if n.plan.HasStale() {
		wake(n.upkeep.stale)
	}
	if k.host.HasNewPeers() {
		wake(n.upkeep.newPeers)
	}
	if n.plan.HasDoubts() {
		wake(n.upkeep.doubts)
	}
	return err
}

// stop ends this process's part in the network, and removes the network unless something needs it.
func (n *Network) stop() error {
	err := n.names.stop()
	n.ports.unbindAll(nil)
	k := n.kernel
	if k == nil {
		return err
	}
	n.kernel = nil
	n.problems.set("repair", nil)
	n.inherited = len(n.endpoints) > 0 || n.closed && n.needed()
	if !n.inherited {
		err = errors.Join(err, k.host.Remove())
	}
	return errors.Join(err, k.close())
}

func (k *kernel) close() (err error) {
	if k.addresses != nil {
		err = k.addresses.file.Close()
	}
	if k.host != nil {
		err = errors.Join(err, k.host.Close())
	}
	if k.lock != nil {
		// A child process shares the lock until it executes its program, so closing alone could fail the next start.
		err = errors.Join(err, unix.Flock(int(k.lock.Fd()), unix.LOCK_UN), k.lock.Close())
	}
	return err
}
