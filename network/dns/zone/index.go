package zone

import "mezzo/network/view"

// owner is the endpoint or the service that records come from. The view replaces them when they change, so
// the pointers show whether the records are up to date.
type owner struct {
	endpoint *view.Endpoint
	service  *view.Service
}

func (o owner) records() []record {
	if o.service != nil {
		return serviceRecords(o.service)
	}
	return endpointRecords(o.endpoint)
}

// isOf reports whether o belongs to a project, which is empty for none.
func (o owner) isOf(project string) bool {
	if o.service != nil {
		_, suffix := splitService(o.service.Name)
		return project != "" && suffix == project
	}
	return project != "" && o.endpoint.Project == project
}

// index has the records of one network.
type index struct {
	source *view.Network                 // the state that it shows
	byName map[string]map[owner][]record // has no empty element
	seen   map[owner]*view.Network       // each owner in byName, with the latest state that has it
	memo   memo                          // for the clients whose first network this is
}

func newIndex() *index {
	return &index{byName: make(map[string]map[owner][]record), seen: make(map[owner]*view.Network)}
}

// follow makes x show n. It compares all owners, but computes the records only of those that have changed.
func (x *index) follow(n *view.Network) {
	if x.source == n {
		return
	}
	x.source, x.memo = n, nil
	for e := range n.Endpoints() {
		x.keep(owner{endpoint: e})
	}
	for s := range n.Services() {
		x.keep(owner{service: s})
	}
	for o, last := range x.seen {
		if last != n {
			x.remove(o)
		}
	}
}

// keep notes that the current state has an owner, and adds its records if it is new.
func (x *index) keep(o owner) {
	isNew := x.seen[o] == nil
	x.seen[o] = x.source
	if !isNew {
		return
	}
	for _, r := range o.records() {
		if !fits(r.name) || !fits(r.target.Host) || !fits(r.pointer) {
			continue
		}
		if x.byName[r.name] == nil {
			x.byName[r.name] = make(map[owner][]record)
		}
		r.from = o
		x.byName[r.name][o] = append(x.byName[r.name][o], r)
	}
}

func (x *index) remove(o owner) {
	for _, r := range o.records() {
		delete(x.byName[r.name], o)
		if len(x.byName[r.name]) == 0 {
			delete(x.byName, r.name)
		}
	}
	delete(x.seen, o)
}

// find returns the records of a name, with the meaning that they have for a client.
func (x *index) find(c Client, name string) (found []record) {
	for _, records := range x.byName[name] {
		for _, r := range records {
			found = x.resolve(found, c, r)
		}
	}
	return found
}

// resolve appends what a record means to a client.
func (x *index) resolve(found []record, c Client, r record) []record {
	switch {
	case r.use == taskList, r.use == serviceAlias && x.byName[roundRobinOf(r.from.service.Name)] != nil:
		return x.listTasks(found, c, r.from)
	case r.use == serviceAlias && x.serves(c, r.from.service), r.use == hostname && r.address == c.Address:
		r.address, r.rank = c.Address, own
	}
	return append(found, r)
}

// serves reports whether a client is a task of a service.
func (x *index) serves(c Client, s *view.Service) bool {
	if !c.Address.Is4() {
		return false
	}
	for o := range x.byName[reverse(c.Address)] {
		if o.endpoint != nil && o.endpoint.Service == s.Name {
			return true
		}
	}
	return false
}

// listTasks appends the addresses of a service's tasks. These see all of each other, so that they can form a cluster. The
// rest of the project gets unready tasks only while none is ready, and other clients never do.
func (x *index) listTasks(found []record, c Client, service owner) []record {
	tasks := x.byName[tasksOf(service.service.Name)]
	anyReady := false
	for o := range tasks {
		anyReady = anyReady || o.endpoint.Ready
	}
	isMember := x.serves(c, service.service)
	found = append(found, record{from: service}) // the name exists in any case
	for o := range tasks {
		if e := o.endpoint; e.Ready || isMember || !anyReady && o.isOf(c.Project) {
			found = append(found, record{from: service, address: e.Address, rank: doubtfulIf(e.Suspect)})
		}
	}
	return found
}
