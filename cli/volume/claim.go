package volume

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
)

// Mount is a volume that a task asks for by name.
type Mount struct {
	Name, Path string
	ReadOnly   bool
	SeenOn     string // host on which this run has seen the volume; once it is set, the run never creates the volume
}

// Claim is a task's request for volumes. A detached run passes it to its background process as JSON.
type Claim struct {
	Mounts          []Mount
	Role, Principal string  // the owner of the volumes
	RoleIsDefault   bool    // the user did not choose Role
	SizeMiB         float64 // size of each new volume
	KnownNew        bool    // the user says that no absent agent has the volumes
	CreatingOn      string  // ID of the agent that was asked to create volumes; no other agent is asked afterwards
}

// Placement is where the volumes of a Claim are.
type Placement struct {
	Agent   string // ID of the only agent whose offers the task can use; empty: any agent
	Wait    string // why the task can't use any offer now; empty if it can
	Missing []Mount
	found   []Volume // in the order of the mounts
}

// Place looks for the volumes in the cluster, and remembers those that it finds. It returns an error if the
// user must decide how to go on.
func (c *Claim) Place(cluster Cluster) (Placement, error) {
	p := Placement{Agent: c.CreatingOn}
	all := List(cluster.Agents.GetAgents()...)
	for i, m := range c.Mounts {
		found := slices.DeleteFunc(slices.Clone(all), func(v Volume) bool { return v.Name != m.Name || v.Role != c.Role })
		switch {
		case len(found) > 1:
			return p, fmt.Errorf("volume %s exists on both %s and %s: remove one with `mezzo volumes rm`", m.Name, found[0].Host(), found[1].Host())
		case len(found) == 1:
			c.Mounts[i].SeenOn = found[0].Host()
			if err := p.add(found[0]); err != nil {
				return p, err
			}
		case m.SeenOn != "":
			p.Wait = fmt.Sprintf("volume %s was on %s; that agent is away, or the volume was removed", m.Name, m.SeenOn)
		case len(cluster.Agents.GetRecoveredAgents()) > 0 && !c.KnownNew:
			p.Wait = fmt.Sprintf("volume %s may be on %s, which is reconnecting", m.Name, cluster.Agents.GetRecoveredAgents()[0].GetHostname())
		default:
			if err := c.checkIsNew(m.Name, cluster, all); err != nil {
				return p, err
			}
			p.Missing = append(p.Missing, m)
		}
	}
	return p, nil
}

// add ties the placement to the agent of an existing volume.
func (p *Placement) add(v Volume) error {
	switch {
	case len(p.found) > 0 && p.found[0].Agent != v.Agent:
		return fmt.Errorf("volume %s is on %s and volume %s on %s, but a task runs on one agent",
			p.found[0].Name, p.found[0].Host(), v.Name, v.Host())
	case v.Resource.Shared != nil:
		return fmt.Errorf("volume %s is a shared volume of a framework: choose another name", v.Name)
	case !v.Agent.GetActive() || v.Agent.GetDeactivated():
		p.Wait = fmt.Sprintf("volume %s is on %s, which takes no tasks now: see `mezzo agents`", v.Name, v.Host())
	case v.In(v.Agent.GetAllocatedResources()) != nil:
		p.Wait = fmt.Sprintf("volume %s on %s is in use: see `mezzo volumes`", v.Name, v.Host())
	}
	p.Agent = v.AgentID().GetValue()
	p.found = append(p.found, v)
	return nil
}

// checkIsNew returns an error if a volume that was not found may exist nevertheless. Waiting would not be
// safe: the master forgets an absent agent after a while.
func (c *Claim) checkIsNew(name string, cluster Cluster, all []Volume) error {
	if c.KnownNew {
		return nil
	}
	const override = "or add --new-volumes to create an empty one"
	for _, v := range all {
		if c.RoleIsDefault && v.Name == name && v.Principal == c.Principal {
			return fmt.Errorf("your volume %s belongs to another role: add --role=%s to use it, %s", name, v.Role, override)
		}
	}
	if absence := cluster.absence(); absence != "" {
		return fmt.Errorf("volume %s was not found, but %s and may have it: try again when it is back, %s", name, absence, override)
	}
	return nil
}

// Allows reports whether the task may use an offer.
func (p Placement) Allows(o *v1.Offer) bool {
	return p.Wait == "" && (p.Agent == "" || p.Agent == o.GetAgentId().GetValue())
}

// Take returns the volumes as resources of the task, and whether the offer contains them all.
func (c *Claim) Take(p Placement, o *v1.Offer) (taken []*v1.Resource, ok bool) {
	if !p.Allows(o) || len(p.Missing) > 0 {
		return nil, false
	}
	for i, v := range p.found {
		r := proto.CloneOf(v.In(o.GetResources()))
		if r == nil {
			return nil, false
		}
		r.Disk.Volume = &v1.Volume{ContainerPath: proto.String(c.Mounts[i].Path), Mode: v1.Volume_RW.Enum()}
		if c.Mounts[i].ReadOnly {
			r.Disk.Volume.Mode = v1.Volume_RO.Enum()
		}
		taken = append(taken, r)
	}
	return taken, true
}

// Create returns the operations that create the missing volumes with an offer, or nil if the offer is not
// suitable. It prefers disk that is already reserved for the role, as after an interrupted first run.
func (c *Claim) Create(p Placement, o *v1.Offer) (ops []*v1.Offer_Operation) {
	if !p.Allows(o) || len(p.Missing) == 0 {
		return nil
	}
	left := proto.CloneOf(o).GetResources()
	slices.SortStableFunc(left, func(a, b *v1.Resource) int { return len(b.GetReservations()) - len(a.GetReservations()) })
	for _, m := range p.Missing {
		i := slices.IndexFunc(left, func(r *v1.Resource) bool {
			return r.GetName() == "disk" && r.Disk == nil && r.Revocable == nil && r.GetScalar().GetValue() >= c.SizeMiB
		})
		if i < 0 {
			return nil
		}
		*left[i].Scalar.Value -= c.SizeMiB
		ops = append(ops, c.createOn(proto.CloneOf(left[i]), m)...)
	}
	c.CreatingOn = o.GetAgentId().GetValue()
	return ops
}

// createOn returns the operations that turn a part of disk into the volume of m. It changes disk.
func (c *Claim) createOn(disk *v1.Resource, m Mount) (ops []*v1.Offer_Operation) {
	var principal *string
	if c.Principal != "" {
		principal = proto.String(c.Principal)
	}
	disk.Scalar.Value = proto.Float64(c.SizeMiB)
	if reservationOf(disk).GetRole() != c.Role {
		disk.Reservations = append(disk.Reservations, &v1.Resource_ReservationInfo{
			Type: v1.Resource_ReservationInfo_DYNAMIC.Enum(), Role: proto.String(c.Role), Principal: principal,
			Labels: &v1.Labels{Labels: []*v1.Label{{Key: proto.String(label), Value: &m.Name}}},
		})
		ops = append(ops, &v1.Offer_Operation{
			Type: v1.Offer_Operation_RESERVE.Enum(), Reserve: &v1.Offer_Operation_Reserve{Resources: []*v1.Resource{proto.CloneOf(disk)}},
		})
	}
	disk.Disk = &v1.Resource_DiskInfo{
		Persistence: &v1.Resource_DiskInfo_Persistence{Id: &m.Name, Principal: principal},
		// Each launch sets its own path.
		Volume: &v1.Volume{ContainerPath: &m.Name, Mode: v1.Volume_RW.Enum()},
	}
	return append(ops, &v1.Offer_Operation{
		Type: v1.Offer_Operation_CREATE.Enum(), Create: &v1.Offer_Operation_Create{Volumes: []*v1.Resource{disk}},
	})
}
