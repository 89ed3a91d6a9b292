package wiring

import (
	"net/netip"
	"slices"
	"strings"
)

// Member is what decides which tasks a task may talk to.
type Member struct {
	Tenant   string
	Networks []string
}

// class is the set of tasks that have the same tenant and networks.
type class struct {
	Member        // Networks is sorted
	name   string // Networks as one text
	number int
	tasks  int
	local  map[netip.Addr]bool
}

func (c *class) meets(other *class) bool {
	return slices.ContainsFunc(c.Networks, func(n string) bool { return slices.Contains(other.Networks, n) })
}

// SetRemote notes a task of another agent; nil removes it. It ignores this agent's addresses:
// the masters may know them under a previous task.
func (p *Plan) SetRemote(a netip.Addr, m *Member) {
	if !p.layout.Owns(a) {
		p.setTask(a, m, false)
	}
}

// SetLocal notes a task of this agent; nil removes it.
func (p *Plan) SetLocal(a netip.Addr, m *Member) {
	p.setTask(a, m, true)
	p.setPayer(a, m)
	p.elements.include(Sources, deviceField(a)+addressField(a), m != nil)
	p.elements.include(Hairpin, addressField(a)+addressField(a), m != nil)
	if m == nil {
		for _, key := range p.exposed[a] {
			p.elements.remove(Exposed, key)
		}
		delete(p.exposed, a)
	}
}

// RemoveLocal removes a task of this agent. If the task has neither sent nor received a packet, it can have no connection, so its end
// is no reason to read the machine's flows.
func (p *Plan) RemoveLocal(a netip.Addr, wasSilent bool) {
	wasDoubted := p.doubts[single(a)] > 0
	p.SetLocal(a, nil)
	if wasSilent && !wasDoubted {
		delete(p.doubts, single(a))
	}
}

func (p *Plan) setTask(a netip.Addr, m *Member, local bool) {
	var next *class
	if m != nil {
		next = p.class(*m)
		next.tasks++ // first, so that a task that stays in its class does not dissolve it
	}
	if old := p.tasks[a]; old != nil {
		p.leave(a, old)
	}
	if next == nil {
		p.doubt(single(a))
		return
	}
	p.tasks[a] = next
	p.elements.put(Classes, addressField(a), numberField(next.number))
	if local {
		next.local[a] = true
		p.elements.put(LocalOwners, addressField(a)+TagOfTenant(next.Tenant).field(), "")
		p.admitAll(a, next, true)
	}
}

// class returns the class of m, which it creates if needed.
func (p *Plan) class(m Member) *class {
	m.Networks = slices.Compact(slices.Sorted(slices.Values(m.Networks)))
	name := strings.Join(m.Networks, "\x00")
	if c := p.classes[m.Tenant][name]; c != nil {
		return c
	}
	p.lastClass++
	c := &class{Member: m, name: name, number: p.lastClass, local: map[netip.Addr]bool{}}
	if p.classes[m.Tenant] == nil {
		p.classes[m.Tenant] = map[string]*class{}
	}
	p.classes[m.Tenant][name] = c
	p.admitEverywhere(c, true)
	return c
}

func (p *Plan) leave(a netip.Addr, c *class) {
	delete(p.tasks, a)
	p.elements.remove(Classes, addressField(a))
	if c.local[a] {
		delete(c.local, a)
		p.elements.remove(LocalOwners, addressField(a)+TagOfTenant(c.Tenant).field())
		p.admitAll(a, c, false)
	}
	c.tasks--
	if c.tasks > 0 {
		return
	}
	p.admitEverywhere(c, false)
	delete(p.classes[c.Tenant], c.name)
	if len(p.classes[c.Tenant]) == 0 {
		delete(p.classes, c.Tenant)
	}
}

// admitAll adds or removes the classes that the local task a of class c may talk to.
func (p *Plan) admitAll(a netip.Addr, c *class, in bool) {
	for _, other := range p.classes[c.Tenant] {
		if c.meets(other) {
			p.elements.include(Admits, addressField(a)+numberField(other.number), in)
		}
	}
}

// admitEverywhere adds or removes c at all local tasks that may talk to it.
func (p *Plan) admitEverywhere(c *class, in bool) {
	for _, other := range p.classes[c.Tenant] {
		if len(other.local) == 0 || !c.meets(other) {
			continue
		}
		for a := range other.local {
			p.elements.include(Admits, addressField(a)+numberField(c.number), in)
		}
	}
}
