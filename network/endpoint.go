package network

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mesos/network/request"
	"mezzo/api/wire/ingress"
	"mezzo/internal/atomicfile"
	"mezzo/network/datapath"
	"mezzo/network/dns/zone"
	"mezzo/network/wiring"
)

// Endpoint is a network namespace that joins the cluster network: that of a task, or of a whole group.
type Endpoint struct {
	// ID names the endpoint on this agent, for example by its container's ID.
	ID string `json:"id"`
	// Namespace is the path at which the network namespace is pinned. Connect creates eth0 in it.
	Namespace string `json:"namespace"`
	// Tenant must be the same text as in the view.
	Tenant string `json:"tenant"`
	// Networks are the tenant's networks that the endpoint is in, named as in the view.
	Networks []string `json:"networks"`
	// Confined is true if all these networks are internal. The endpoint then reaches nothing outside them.
	Confined bool `json:"confined,omitempty"`
	// Project and ProjectNames are as in request.Naming.
	Project      string   `json:"project,omitempty"`
	ProjectNames []string `json:"project_names,omitempty"`
	// Ports are the endpoint's port mappings. Published ports come with the view instead.
	Ports []Port `json:"ports,omitempty"`
	// Holder names the task in the error that another task gets if it asks for one of these ports.
	Holder string `json:"holder,omitempty"`
}

// Port forwards a port of this agent to an endpoint.
type Port struct {
	UDP    bool       `json:"udp,omitempty"` // otherwise TCP
	HostIP netip.Addr `json:"host_ip"`       // not set: all addresses of the agent
	Host   uint16     `json:"host"`          // the agent's port
	Target uint16     `json:"target"`        // the endpoint's port
}

// Attachment is a connected endpoint. The caller keeps it in the container's record, as JSON, and
// passes it to Recover after a restart.
type Attachment struct {
	Endpoint
	Address netip.Addr `json:"address"`
	// Gateway is the endpoint's router and name server. It is also an address of the agent's machine.
	Gateway netip.Addr `json:"gateway"`
	// Borrowed is set if Address is reserved for another principal, whose datagrams a stale route may still send there. The
	// endpoint then gets no datagram that another agent forwards from a published port.
	Borrowed bool `json:"borrowed,omitempty"`
}

func (e *Endpoint) member() *wiring.Member {
	return &wiring.Member{Tenant: e.Tenant, Networks: e.Networks}
}

func (a *Attachment) client() zone.Client {
	return zone.Client{
		Tenant: a.Tenant, Networks: a.Networks, Address: a.Address, Project: a.Project, ProjectNames: a.ProjectNames, Confined: a.Confined,
	}
}

// Connect gives an endpoint the device eth0 with an address, and forwards its ports. It starts the network if needed,
// and waits up to view.SubnetPatience for the agent's subnet. If no address is left, it waits two periods for a further block, which
// the master has sent with the launch. After an error, the endpoint is not connected.
//
// Errors: errs.Exhausted if the agent has no address for the account; errs.Conflict if a port is in use, the machine uses the
// cluster's range, or another agent has the machine's network; errs.Unsupported if the kernel lacks a feature;
// errs.Unavailable if the agent has no subnet; errs.Exists if the ID is connected.
func (n *Network) Connect(ctx context.Context, e Endpoint) (Attachment, error) {
	if err := n.awaitSubnet(ctx); err != nil {
		return Attachment{}, err
	}
	grown := n.nextGrowth()
	a, err := n.connect(e)
	for a == nil && errors.Is(err, errs.Exhausted) && n.awaitGrowth(ctx, grown) {
		grown = n.nextGrowth()
		a, err = n.connect(e)
	}
	if err != nil && a != nil {
		err = errors.Join(err, n.Disconnect(e.ID))
	}
	if err != nil {
		return Attachment{}, err
	}
	return *a, nil
}

// nextGrowth returns a channel that is closed when the agent's blocks change.
func (n *Network) nextGrowth() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.grown
}

// awaitGrowth reports whether a result of nextGrowth is closed in time.
func (n *Network) awaitGrowth(ctx context.Context, grown <-chan struct{}) bool {
	select {
	case <-grown:
		return true
	case <-ctx.Done():
	case <-time.After(2 * n.cfg.Period):
	}
	return false
}

// connect also returns the attachment with an error, if that needs to be disconnected.
func (n *Network) connect(e Endpoint) (*Attachment, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case n.closed || !n.recovered:
		return nil, fmt.Errorf("the agent is starting or stopping: %w", errs.Unavailable)
	case n.plan == nil:
		return nil, errNoSubnet
	case n.endpoints[e.ID] != nil:
		return nil, fmt.Errorf("endpoint %s: %w", e.ID, errs.Exists)
	}
	if err := n.start(); err != nil {
		return nil, request.UnavailableError(err)
	}
	if err := n.checkAddresses(e.Tenant); err != nil {
		return nil, err
	}
	owner := wiring.TagOfTenant(e.Tenant)
	address, err := n.kernel.addresses.take(owner)
	if err != nil {
		return nil, err
	}
	a := &Attachment{Endpoint: e, Address: address, Gateway: n.place.Gateway, Borrowed: n.kernel.addresses.isForeign(address, owner)}
	n.endpoints[e.ID] = a
	n.names.add(a)
	n.names.saveClient(a)
	n.plan.SetLocal(address, a.member())
	n.ports.add(a)
	n.restrictNew(a)
	if err := n.ports.bindMapped(n.plan, a); err != nil {
		return a, err
	}
	if err := n.kernel.host.Attach(e.Namespace, address); err != nil {
		return a, err
	}
	return a, n.commit()
}

// ReserveForUDP reserves an endpoint's address for its principal, and waits for the disk. Call it before a task starts that publishes
// a UDP port on all agents, because these may keep that route after the task has ended; see docs/design/network.md#stale-routes.
//
// Errors: errs.Exhausted if the address is reserved for another principal; errs.Unavailable if the endpoint is not connected.
func (n *Network) ReserveForUDP(id string) error {
	file, err := n.reserveForUDP(id)
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), atomicfile.SyncDir(n.cfg.Dir))
}

// reserveForUDP returns the file to which it has written the reservation.
func (n *Network) reserveForUDP(id string) (*os.File, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	a := n.endpoints[id]
	if a == nil || n.kernel == nil || !n.owns(a.Address) {
		return nil, fmt.Errorf("endpoint %s is not in the cluster network: %w", id, errs.Unavailable)
	}
	all, owner := n.kernel.addresses, wiring.TagOfTenant(a.Tenant)
	if a.Borrowed || all.isForeign(a.Address, owner) {
		return nil, fmt.Errorf("this agent had only addresses left that are reserved for the UDP ports of other teams, so the task "+
			"can't publish a UDP port: run it on another agent, or ask an admin to end the reservations "+
			"(docs/guides/network.md#reserved-addresses): %w", errs.Exhausted)
	}
	return all.file, all.setReservation(a.Address, owner)
}

// Disconnect removes an endpoint's device and ports, and frees its address. It does nothing for an unknown ID, and
// works even if the namespace is gone. It takes some 30 ms, but delays no other call. After an error, call it again.
func (n *Network) Disconnect(id string) error {
	a, device := n.withdraw(id)
	if a == nil {
		return nil
	}
	wasSilent, err := datapath.DetachTask(a.Address, device)
	if err != nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.endpoints[id] != a { // a concurrent call has done the rest
		return nil
	}
	delete(n.endpoints, id)
	delete(n.leaving, id)
	if n.plan != nil && n.owns(a.Address) {
		n.plan.RemoveLocal(a.Address, wasSilent)
	}
	if n.kernel != nil {
		n.kernel.addresses.release(a.Address)
		n.noteEgress(n.kernel, n.kernel.host.RemoveEgress(a.Address))
		_ = n.commit() // it is reported and tried again, and the device is gone anyway
	}
	n.problems.set("discard", n.discardIfUnused())
	return nil
}

// withdraw ends an endpoint's ports, its use of the name server, and the repair of its device. device is the result of
// datapath.Host.Forget.
func (n *Network) withdraw(id string) (a *Attachment, device int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	a = n.endpoints[id]
	if a != nil {
		n.names.remove(a)
		n.ports.remove(n.plan, a)
		n.leaving[id] = true
	}
	if a != nil && n.kernel != nil {
		device = n.kernel.host.Forget(a.Address)
	}
	return a, device
}

// Recover takes over the endpoints that were connected before the agent restarted, and deletes the devices of
// all others. Call it before Connect; further calls do nothing. If the network can't be started, that is one of Problems
// and no error.
func (n *Network) Recover(live []Attachment) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.recovered { // the agent repeats its recovery if containerd fails during it
		return nil
	}
	n.recovered = true
	for _, a := range live {
		n.endpoints[a.ID] = &a
		n.names.add(&a)
		n.ports.add(&a)
	}
	n.names.endRecovery()
	if n.cfg.NoHTTPS {
		n.problems.set("stored sites", n.ports.sites.keeper.Store(&ingress.Table{}))
	}
	if !n.closed {
		n.upkeep.run(n.keepReadingFirewall, n.ports.sites.keeper.Run)
	}
	if n.plan != nil {
		n.planEndpoints()
	}
	n.startIfNeeded()
	if n.inherited && n.kernel == nil { // otherwise the start has done it
		return errors.Join(n.detachStrays(), n.discardIfUnused())
	}
	return nil
}

// detachStrays deletes the devices that no endpoint has.
func (n *Network) detachStrays() error {
	known := map[netip.Addr]bool{}
	for _, a := range n.endpoints {
		known[a.Address] = n.plan == nil || n.owns(a.Address)
	}
	attached, err := datapath.Attached()
	for _, address := range attached {
		if !known[address] {
			err = errors.Join(err, datapath.Detach(address))
		}
	}
	return err
}
