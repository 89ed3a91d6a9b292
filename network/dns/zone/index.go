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

	account    *account
	limit      int  // for account.bytes
	bytes      *int // its part of account.bytes
	incomplete bool // it lacks some owners of source, for lack of room
}

func newIndex(a *account, limit int) *index {
	return &index{
		byName: make(map[string]map[owner][]record), seen: make(map[owner]*view.Network), account: a, limit: limit, bytes: new(int),
	}
}

func (x *index) hasRoom() bool { return x.account.bytes < x.limit }

// follow makes x show n. It compares all owners, but computes the records only of those that have changed.
func (x *index) follow(n *view.Network) {
	if x.source == n && (!x.incomplete || !x.hasRoom()) {
		return
	}
	x.source, x.memo, x.incomplete = n, nil, false
	var added []owner // services first, because they matter most
	keep := func(o owner) {
		if x.seen[o] == nil {
			added = append(added, o)
		} else {
			x.seen[o] = n
		}
	}
	for s := range n.Services() {
		keep(owner{service: s})
	}
	for e := range n.Endpoints() {
		keep(owner{endpoint: e})
	}
	for o, last := range x.seen {
		if last != n {
			x.remove(o)
		}
	}
	for _, o := range added {
		if x.incomplete = !x.hasRoom(); x.incomplete {
			break
		}
		x.add(o)
	}
}

// add adds the records of a new owner.
func (x *index) add(o owner) {
	x.seen[o] = x.source
	for _, r := range o.records() {
		if !r.fits() {
			continue
		}
		if x.byName[r.name] == nil {
			x.byName[r.name] = make(map[owner][]record)
			x.charge(nameBytes)
		}
		x.charge(r.size())
		r.from = o
		x.byName[r.name][o] = append(x.byName[r.name][o], r)
	}
}

func (r record) fits() bool { return fits(r.name) && fits(r.target.Host) && fits(r.pointer) }

func (x *index) remove(o owner) {
	for _, r := range o.records() {
		if r.fits() {
			x.charge(-r.size())
		}
		owners, known := x.byName[r.name]
		if delete(owners, o); known && len(owners) == 0 {
			delete(x.byName, r.name)
			x.charge(-nameBytes)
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
