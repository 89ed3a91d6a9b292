// Package tasknet manages the network namespaces of containers. It creates a namespace, has it connected to
// the cluster network and to CNI networks, lets several containers share it, and removes it with the last one.
//
// No process holds a namespace. It is pinned by a bind mount in a directory below /run, so it outlives the
// agent, and ends with the machine:
//
//	OWNER/record.json   its members, and its connections once they are complete
//	OWNER/net           the network namespace
//
// The record names a member before anything is created, and until everything is removed. Whenever the agent
// is killed, Recover thus finds a member for each leftover, and that member's Leave removes it.
package tasknet

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/network/request"
	"mezzo/containerizer/hostids"
	"mezzo/internal/lanes"
	"mezzo/internal/tenantfs"
	"mezzo/network"
	"mezzo/network/cni"
)

// Cluster connects namespaces to the cluster network. *network.Network implements it.
type Cluster interface {
	Connect(ctx context.Context, e network.Endpoint) (network.Attachment, error)
	ReserveForUDP(id string) error
	Disconnect(id string) error
	Recover(live []network.Attachment) error
}

// Plugins connects namespaces to a site's own networks. *cni.Networks implements it.
type Plugins interface {
	Add(ctx context.Context, r cni.Request) ([]cni.Attachment, error)
	Del(ctx context.Context, id ids.ContainerID) error
	Containers() ([]ids.ContainerID, error)
}

// Links are the networks that an agent can connect to. Each may be nil.
type Links struct {
	Cluster Cluster
	Plugins Plugins
}

// Spec describes a namespace. Only the Spec of the first member counts, except for published UDP ports.
type Spec struct {
	Owner    ids.ContainerID // the task, executor, group or standalone container that the namespace belongs to
	Tenant   string          // as request.Tenant returns it
	Holder   string          // names the owner in the error of another task that asks for one of its ports
	Hostname string          // for members that set none
	Request  request.Request // its networks and port mappings; it must be Connected
}

// Store holds the namespaces of one agent. It is safe for concurrent use.
type Store struct {
	dir   string
	links Links
	log   *slog.Logger
	locks *lanes.Lanes // serializes Join and Leave for one owner

	counters counters // has its own lock, which comes before mu

	mu      sync.Mutex
	records map[ids.ContainerID]record          // by owner; the same as on disk. A record is replaced, never changed.
	owners  map[ids.ContainerID]ids.ContainerID // by member; has exactly the members of all records
}

// New returns the Store in dir, which must be on a file system that a reboot empties. It touches no file. Call
// Recover before the first Join.
func New(dir string, links Links, log *slog.Logger) *Store {
	return &Store{
		dir: dir, links: links, log: log, locks: lanes.New(1),
		records: make(map[ids.ContainerID]record), owners: make(map[ids.ContainerID]ids.ContainerID),
	}
}

// Join makes a container a member of the namespace of spec.Owner. If it is the first, Join creates and connects
// the namespace; users and groups then become Namespace.Users and Namespace.Groups. Join is
// idempotent. The caller must call Leave, also after an error.
//
// Errors: errs.Unsupported if the agent lacks such networks; those of Cluster.Connect, Cluster.ReserveForUDP and Plugins.Add.
func (s *Store) Join(ctx context.Context, member ids.ContainerID, spec Spec, users, groups hostids.Mapping) (*Namespace, error) {
	unlock, err := s.locks.Enter(ctx, string(spec.Owner))
	if err != nil {
		return nil, err
	}
	defer unlock()
	rec := s.record(spec.Owner)
	if !slices.Contains(rec.Members, member) {
		rec.Members = append(slices.Clip(rec.Members), member)
		if err := s.save(spec.Owner, rec); err != nil {
			return nil, err
		}
	}
	if rec.Namespace != nil {
		return rec.Namespace, s.reserve(rec.Namespace, spec.Request)
	}
	if err := s.dismantle(ctx, spec.Owner); err != nil { // an earlier attempt may have left something
		return nil, err
	}
	if rec.Namespace, err = s.create(ctx, spec, users, groups); err != nil {
		return nil, err
	}
	if err := s.save(spec.Owner, rec); err != nil {
		return nil, err
	}
	return rec.Namespace, s.reserve(rec.Namespace, spec.Request)
}

// reserve reserves the address of a namespace if a member publishes a UDP port on all agents.
func (s *Store) reserve(ns *Namespace, r request.Request) error {
	isForwarded := func(p request.Port) bool { return p.UDP && p.Scope == request.Everywhere }
	if ns.Cluster == nil || !slices.ContainsFunc(r.Ports, isForwarded) {
		return nil
	}
	return s.links.Cluster.ReserveForUDP(ns.Cluster.ID)
}

// create pins and connects a namespace.
func (s *Store) create(ctx context.Context, spec Spec, users, groups hostids.Mapping) (*Namespace, error) {
	r := spec.Request
	switch {
	case !r.Connected():
		return nil, fmt.Errorf("the network of container %s is gone: %w", spec.Owner, errs.Conflict)
	case len(r.Networks) > 0 && s.links.Cluster == nil, len(r.CNI) > 0 && s.links.Plugins == nil:
		return nil, request.UnavailableError(fmt.Errorf("it runs tasks only on the host's network: %w", errs.Unsupported))
	}
	ns := &Namespace{Owner: spec.Owner, Dir: s.path(spec.Owner), Users: users, Groups: groups, Hostname: spec.Hostname}
	if err := pin(ns); err != nil {
		return nil, fmt.Errorf("create the task's network namespace: %w", err)
	}
	plugins := cni.Request{ID: spec.Owner, Namespace: ns.Path()}
	if len(r.Networks) > 0 {
		attachment, err := s.links.Cluster.Connect(ctx, endpoint(spec, ns.Path()))
		if err != nil {
			return nil, fmt.Errorf("join the network %s: %w", r.Networks[0].Name, err)
		}
		ns.Cluster = &attachment
		plugins.FirstInterface = 1
	}
	if len(r.CNI) == 0 {
		return ns, nil
	}
	for _, n := range r.CNI {
		plugins.Networks = append(plugins.Networks, n.Proto())
	}
	var err error
	ns.CNI, err = s.links.Plugins.Add(ctx, plugins)
	return ns, err
}

// endpoint describes a namespace to the cluster network. Published ports are missing, because the masters
// announce them.
func endpoint(spec Spec, path string) network.Endpoint {
	e := network.Endpoint{
		ID: string(spec.Owner), Namespace: path, Tenant: spec.Tenant, Networks: spec.Request.NetworkNames(), Holder: spec.Holder,
		Project: spec.Request.Project, ProjectNames: spec.Request.ProjectNames, Confined: spec.Request.Confined(),
	}
	for _, p := range spec.Request.Ports {
		if p.Scope == request.Mapped {
			e.Ports = append(e.Ports, network.Port{UDP: p.UDP, Host: p.Port, Target: p.Target})
		}
	}
	return e
}

// Leave ends a container's membership. If it was the last member, Leave disconnects and removes the namespace.
// It does nothing for other containers. After an error the container is still a member, so call Leave again.
func (s *Store) Leave(ctx context.Context, member ids.ContainerID) error {
	s.mu.Lock()
	owner, isMember := s.owners[member]
	s.mu.Unlock()
	if !isMember {
		return nil
	}
	unlock, err := s.locks.Enter(ctx, string(owner))
	if err != nil {
		return err
	}
	defer unlock()
	rec := s.record(owner)
	if others := slices.DeleteFunc(slices.Clone(rec.Members), func(id ids.ContainerID) bool { return id == member }); len(others) > 0 {
		return s.save(owner, record{Members: others, Namespace: rec.Namespace})
	}
	if rec.Namespace != nil { // from now on, no container must join it
		if err := s.save(owner, record{Members: rec.Members}); err != nil {
			return err
		}
	}
	if err := s.dismantle(ctx, owner); err != nil {
		return err
	}
	if err := tenantfs.RemoveAll(s.path(owner)); err != nil {
		return err
	}
	s.remember(owner, record{})
	return nil
}

// dismantle undoes create, or any part of it. The pins go last, because plugins clean up more if they can
// enter the namespace. A plugin's failure must not keep the rest in place, so it is left to Sweep.
func (s *Store) dismantle(ctx context.Context, owner ids.ContainerID) error {
	s.counters.close(owner)
	s.releasePlugins(ctx, owner)
	if s.links.Cluster != nil {
		if err := s.links.Cluster.Disconnect(string(owner)); err != nil {
			return fmt.Errorf("disconnect the task's network: %w", err)
		}
	}
	return unpin(s.path(owner))
}

func (s *Store) releasePlugins(ctx context.Context, owner ids.ContainerID) {
	if s.links.Plugins == nil {
		return
	}
	if err := s.links.Plugins.Del(ctx, owner); err != nil {
		s.log.Warn("can't release a container's addresses in a CNI network; retrying later", "container_id", owner, "err", err)
	}
}

// Sweep has the plugins release what they still hold for namespaces that are gone, as after a failure or a reboot.
func (s *Store) Sweep(ctx context.Context) {
	if s.links.Plugins == nil {
		return
	}
	owners, err := s.links.Plugins.Containers()
	if err != nil {
		s.log.Warn("can't list the containers in CNI networks", "err", err)
	}
	isGone := func(owner ids.ContainerID) bool { return len(s.record(owner).Members) == 0 }
	for _, owner := range owners {
		if !isGone(owner) {
			continue
		}
		unlock, err := s.locks.Enter(ctx, string(owner))
		if err != nil {
			return
		}
		if isGone(owner) { // a relaunch may have come first
			s.releasePlugins(ctx, owner)
		}
		unlock()
	}
}

// Of returns the namespace of a member, or nil if the container is in none that is complete.
func (s *Store) Of(member ids.ContainerID) *Namespace {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.records[s.owners[member]].Namespace
}

// Recover reads the records of an earlier process, and lets the cluster network resume. It returns all members.
// The caller must call Leave for those that it does not keep. A leftover without a record gets a made-up member.
//
// A cluster network that can't resume is only logged, because tasks on the host's network must still run.
func (s *Store) Recover() (members []ids.ContainerID, err error) {
	entries, err := os.ReadDir(s.dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("list the networks of containers: %w", err)
	}
	var live []network.Attachment
	for _, e := range entries {
		owner := ids.ContainerID(e.Name())
		rec, err := s.load(owner)
		if err != nil {
			return nil, err
		}
		if len(rec.Members) == 0 {
			rec.Members = []ids.ContainerID{"network-of-" + owner}
		}
		s.remember(owner, rec)
		members = append(members, rec.Members...)
		if rec.Namespace != nil && rec.Namespace.Cluster != nil {
			live = append(live, *rec.Namespace.Cluster)
		}
	}
	if s.links.Cluster != nil {
		if err := s.links.Cluster.Recover(live); err != nil {
			s.log.Error("can't resume the cluster network; tasks on the host's network are not affected", "err", err)
		}
	}
	return members, nil
}

func (s *Store) path(owner ids.ContainerID) string { return filepath.Join(s.dir, string(owner)) }
