package network

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	wire "github.com/miekg/dns"
	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/internal/setns"
	"mezzo/network/datapath"
	"mezzo/network/dns/zone"
	"mezzo/network/sitenet"
)

// This file tries the cluster network as a task sees it, for `mezzo doctor`. It connects two empty network namespaces in the
// way of tasks, so their packets pass the same devices and the same rules of the machine's firewall.

// trialTenant is the tenant of these namespaces. No role begins with a slash, so no task shares a network with them. They may
// reach everything outside, because the trial is about the machine, and not about a team's rules.
const trialTenant = "/doctor "

const (
	// A task's attempt counts as failed after trialAttempts tries. Load must not cause a finding.
	trialAttempts = 3
	trialTimeout  = 2 * time.Second
	// quickTimeout is for the attempts that can't cause a finding: those of the machine itself, and the traced ones.
	quickTimeout = time.Second
	// maxCandidates is the number of addresses from which a trial picks each of its targets on other machines.
	maxCandidates = 4
	// spareAddresses are the addresses of the subnet that a trial leaves to tasks.
	spareAddresses = 16
)

// Destination is a kind of thing that tasks must reach.
type Destination string

// The destinations of a trial.
const (
	NameServer   Destination = "names"   // the agent's name server
	LocalTask    Destination = "task"    // a task on the same machine
	OtherMachine Destination = "machine" // the API of a master or of another agent
	Outside      Destination = "outside" // the machine's name server or its gateway
)

// Attempt is the result of a trial for one destination.
type Attempt struct {
	Destination Destination
	Address     netip.AddrPort
	Err         error          // nil if a task reaches the address
	Drop        *datapath.Drop // what has stopped the task's packets; nil if no rule of nftables has

	try func(timeout time.Duration) error // makes the attempt once, in the caller's namespace
}

// Trial is the result of Try.
type Trial struct {
	// Attempts is empty if the machine has no cluster network yet. It has a destination on another machine only if the machine
	// itself gets an answer from there.
	Attempts []Attempt
}

// Try finds out what a task on this machine reaches, and which rule stops it. It never starts the network, and leaves nothing
// behind. It takes about a second, and up to 12 s if packets vanish.
func (n *Network) Try(ctx context.Context) (t Trial, err error) {
	n.trying.Lock()
	defer n.trying.Unlock()
	n.mu.Lock()
	if n.kernel == nil || n.closed {
		n.mu.Unlock()
		return t, nil
	}
	isCrowded := len(n.endpoints) > n.kernel.addresses.pool.Size()-spareAddresses
	machines := n.otherAPIs()
	n.mu.Unlock()
	switch {
	case isCrowded:
		return t, fmt.Errorf("the agent's subnet has no address to spare: %w", errs.Exhausted)
	case ctx.Err() != nil:
		return t, context.Cause(ctx)
	}
	client, err := n.connectEmpty("trial-client")
	if err != nil {
		return t, err
	}
	defer func() { err = errors.Join(err, client.close()) }()
	server, err := n.connectEmpty("trial-server")
	if err != nil {
		return t, err
	}
	defer func() { err = errors.Join(err, server.close()) }()
	var listener net.Listener // the kernel completes a connection without an Accept
	err = server.do(func() (err error) {
		listener, err = net.Listen("tcp4", net.JoinHostPort(server.Address.String(), "0"))
		return err
	})
	if err != nil {
		return t, err
	}
	defer listener.Close()
	names, replica := netip.AddrPortFrom(client.Gateway, 53), netip.MustParseAddrPort(listener.Addr().String())
	t.Attempts = append([]Attempt{
		{Destination: NameServer, Address: names, try: func(timeout time.Duration) error { return lookUp(names, timeout) }},
		{Destination: LocalTask, Address: replica, try: func(timeout time.Duration) error { return knock(replica, timeout) }},
	}, pickAnswering(machines, outsideAddresses())...)
	client.attempt(ctx, t.Attempts)
	if ctx.Err() != nil { // the attempts were cut short
		t.Attempts = nil
	}
	return t, context.Cause(ctx)
}

// CheckJoin returns why no task can join the cluster network on this machine, as when another program has the tunnel's port. It
// connects an empty namespace to find out. It returns nil if nothing has needed the network yet, if the agent is not meant to have it,
// like the second one of a machine, or if tenants have used up its addresses.
func (n *Network) CheckJoin() error {
	n.trying.Lock()
	defer n.trying.Unlock()
	if !n.shouldWork() {
		return nil
	}
	e, err := n.connectEmpty("trial-join")
	if err == nil {
		return e.close()
	}
	if errors.Is(err, errs.Exhausted) || !n.shouldWork() {
		return nil
	}
	return err
}

func (n *Network) shouldWork() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.plan != nil && !n.closed && (n.kernel != nil || n.broken)
}

// otherAPIs returns some addresses of masters and agents on other machines. The caller holds n.mu.
func (n *Network) otherAPIs() []netip.AddrPort {
	all := n.apis()
	for _, machine := range slices.SortedFunc(maps.Values(n.plan.ActivePeers()), netip.Addr.Compare) {
		all = append(all, netip.AddrPortFrom(machine, n.limits.AgentPort))
	}
	return withoutOwn(slices.DeleteFunc(all, func(a netip.AddrPort) bool { return a.Port() == 0 || a.Addr() == n.place.Gateway }))
}

// outsideAddresses returns the TCP port 53 of some of the machine's name servers and gateways. It need not be open.
func outsideAddresses() (all []netip.AddrPort) {
	_ = sitenet.EachUse(func(u sitenet.Use) bool { // the trial goes on with those that were found
		if a := netip.AddrPortFrom(u.Network.Addr(), 53); u.Kind != sitenet.Route && !slices.Contains(all, a) {
			all = append(all, a)
		}
		return len(all) < maxCandidates
	})
	return withoutOwn(all)
}

// withoutOwn returns the first maxCandidates addresses that are not this machine's.
func withoutOwn(all []netip.AddrPort) []netip.AddrPort {
	own, _ := datapath.MachineAddresses() // it has loopback at least
	all = slices.DeleteFunc(all, func(a netip.AddrPort) bool { return a.Addr().IsLoopback() || slices.Contains(own, a.Addr()) })
	return all[:min(len(all), maxCandidates)]
}

// pickAnswering returns an attempt for one address of each list that answers the machine itself. A refusal is an answer too, but
// an open port is better, because a firewall can refuse as well.
func pickAnswering(machines, outside []netip.AddrPort) (attempts []Attempt) {
	all := slices.Concat(machines, outside)
	answers := make([]error, len(all))
	var group sync.WaitGroup
	for i, a := range all {
		group.Go(func() { answers[i] = knock(a, quickTimeout) })
	}
	group.Wait()
	isRefusal := func(err error) bool { return errors.Is(err, syscall.ECONNREFUSED) }
	pick := func(d Destination, addresses []netip.AddrPort, answers []error) {
		i := slices.Index(answers, nil)
		if i < 0 {
			i = slices.IndexFunc(answers, isRefusal)
		}
		if i < 0 {
			return
		}
		attempts = append(attempts, Attempt{Destination: d, Address: addresses[i], try: func(timeout time.Duration) error {
			if err := knock(addresses[i], timeout); answers[i] == nil || !isRefusal(err) {
				return err
			}
			return nil
		}})
	}
	pick(OtherMachine, machines, answers[:len(machines)])
	pick(Outside, outside, answers[len(machines):])
	return attempts
}

// knock opens a TCP connection, and closes it.
func knock(to netip.AddrPort, timeout time.Duration) error {
	conn, err := net.DialTimeout("tcp4", to.String(), timeout)
	if err != nil {
		return errors.Unwrap(err) // without the address
	}
	return conn.Close()
}

// lookUp asks for a name that the agent answers itself. Any answer counts.
func lookUp(server netip.AddrPort, timeout time.Duration) error {
	query := new(wire.Msg).SetQuestion(wire.Fqdn("doctor."+zone.Domain), wire.TypeA)
	_, _, err := (&wire.Client{Timeout: timeout}).Exchange(query, server.String())
	if failure, ok := errors.AsType[*net.OpError](err); ok {
		return failure.Err
	}
	return err
}

// emptyTask is a network namespace without processes that is connected like a task's. It ends with the agent at the latest.
type emptyTask struct {
	Attachment
	network   *Network
	namespace *os.File
}

func (n *Network) connectEmpty(id string) (*emptyTask, error) {
	e := &emptyTask{network: n}
	err := setns.OnSpareThread(func() (err error) {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return os.NewSyscallError("unshare", err)
		}
		e.namespace, err = os.Open("/proc/thread-self/ns/net")
		return err
	})
	if err != nil {
		return nil, err
	}
	e.Endpoint = Endpoint{ID: id, Namespace: fmt.Sprint("/proc/self/fd/", e.namespace.Fd()), Tenant: trialTenant, Networks: []string{"trial"}}
	a, err := n.connect(e.Endpoint)
	if err != nil {
		return nil, errors.Join(err, e.close())
	}
	e.Attachment = *a
	return e, nil
}

func (e *emptyTask) do(f func() error) error { return setns.Network(e.Namespace, f) }

func (e *emptyTask) close() error {
	return errors.Join(e.network.Disconnect(e.ID), e.namespace.Close())
}

// attempt makes all attempts at once. Then it traces the failed ones, one by one.
func (e *emptyTask) attempt(ctx context.Context, attempts []Attempt) {
	once := func(a *Attempt, timeout time.Duration) error { return e.do(func() error { return a.try(timeout) }) }
	var group sync.WaitGroup
	for i := range attempts {
		group.Go(func() {
			a := &attempts[i]
			a.Err = once(a, trialTimeout)
			for tries := 1; tries < trialAttempts && a.Err != nil && ctx.Err() == nil; tries++ {
				a.Err = once(a, trialTimeout)
			}
		})
	}
	group.Wait()
	for i := range attempts {
		a := &attempts[i]
		if a.Err == nil || ctx.Err() != nil {
			continue
		}
		var err error
		a.Drop, err = datapath.Trace(e.Address, func() { _ = once(a, quickTimeout) })
		if err != nil {
			e.network.log.Debug("can't trace the packets of a trial", "err", err)
		}
	}
}
