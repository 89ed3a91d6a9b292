package catalog

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"mezzo/api/mesos/resources"
	api "mezzo/api/mezzo/views"
	"mezzo/master/core"
	"mezzo/master/policy"
)

func (c *Catalog) updateRoles(s *core.Snapshot) {
	c.consumed, c.borrowing, c.weights = s.Consumed, s.Borrowing, s.Weights
	c.guaranteeable = s.Capacity
	c.dominant = make(map[string]api.Dominant, len(s.Shares))
	for _, share := range s.Shares {
		if share.Fraction() > 0 {
			c.dominant[share.Role] = api.Dominant{Resource: share.Resource, Used: share.Used.Float(), Total: share.Total.Float()}
		}
	}
	c.quotas = make(map[string]core.QuotaView, len(s.Quotas))
	c.offered, c.offeredIdle = map[string]resources.Quantities{}, map[string]resources.Quantities{}
	for _, q := range s.Quotas {
		c.quotas[q.Role] = q
	}
	for i := range s.Frameworks {
		for _, o := range s.Frameworks[i].Offers {
			for role := o.Role; role != "" && len(c.quotas) > 0; role = resources.Parent(role) {
				if _, ok := c.quotas[role]; ok {
					c.offered[role] = c.offered[role].Add(o.Resources.NonRevocable().Quantities())
					c.offeredIdle[role] = c.offeredIdle[role].Add(o.Resources.Revocable().Quantities())
				}
			}
		}
	}
}

// role has the sums of a role, over what one caller may see.
type role struct {
	name       string
	frameworks int
	sum        sum
	share      float64
	offered    api.Amounts
}

// roles returns the roles that vis may see, in no particular order: those that the master's /roles lists.
func (c *Catalog) roles(vis *Visibility) []*role {
	all := map[string]*role{}
	get := func(name string) *role {
		if all[name] == nil {
			all[name] = &role{name: name}
		}
		vis.Work++
		return all[name]
	}
	for _, name := range slices.Concat([]string{resources.DefaultRole}, c.namedRoles,
		slices.Collect(maps.Keys(c.weights)), slices.Collect(maps.Keys(c.capacity))) {
		get(name)
	}
	for name := range c.quotas {
		if vis.seesQuota(name) {
			get(name)
		}
	}
	for _, f := range c.frameworks {
		if f.state != api.FrameworkCompleted && vis.seesFramework(f) {
			for _, name := range f.src.Roles() {
				get(name).frameworks++
			}
			for name, part := range f.offered {
				add(&get(name).offered, part)
			}
		}
	}
	for _, a := range c.accounts {
		if (a.sum.live > 0 || a.executor && a.sum.rows > 0) && vis.seesAccount(a) {
			get(a.role).sum.add(&a.sum)
		}
	}
	delete(all, "")
	total := loadOfAmounts(c.total(vis))
	var out []*role
	for _, r := range all {
		if vis.seesRole(r.name) {
			r.share = shareOf(r.sum.load(), total)
			out = append(out, r)
		}
	}
	return out
}

// knownRoles is like roles, but follows what people know: it adds the teams that use nothing yet, and has the default role only if
// the caller sees a Mesos framework, because no team can use that role.
func (c *Catalog) knownRoles(vis *Visibility) []*role {
	all, listed := c.roles(vis), map[string]bool{}
	if !c.HasFrameworks(vis) {
		all = slices.DeleteFunc(all, func(r *role) bool { return r.name == resources.DefaultRole })
	}
	for _, r := range all {
		listed[r.name] = true
	}
	for _, team := range vis.policy.AllTeams() {
		if !listed[team] && vis.seesRole(team) && vis.policy.KnowsTeam(vis.caller, team) {
			all = append(all, &role{name: team})
		}
	}
	return all
}

// shareOf returns the largest part of total that is allocated in l.
func shareOf(l, total load) float64 {
	part := func(a, b float32) float64 { return ratio(float64(a), float64(b)) }
	return float64(int(1e4*max(part(l.cpuAllocated, total.cpuAllocated), part(l.memAllocated, total.memAllocated),
		part(l.gpuAllocated, total.gpuAllocated))+0.5)) / 1e4
}

func (c *Catalog) weightOf(role string) float64 {
	return cmp.Or(c.weights[role], policy.DefaultWeight).Float()
}

// Roles returns a page of roles.
//
// Errors: errs.Invalid.
func (c *Catalog) Roles(vis *Visibility, q *Query) (api.List[api.Role], error) {
	o := order[*role]{
		usual: "name",
		keys: map[string]func(*role) key{
			"name":          func(r *role) key { return text(r.name) },
			"share":         func(r *role) key { return number(r.share) },
			"weight":        func(r *role) key { return number(c.weightOf(r.name)) },
			"tasks":         func(r *role) key { return number(r.sum.live) },
			"cpu":           func(r *role) key { return number(thousandths(r.sum.cpus)) },
			"mem":           func(r *role) key { return number(r.sum.memBytes) },
			"cpu_allocated": func(r *role) key { return number(thousandths(r.sum.allocated.CPUs)) },
			"mem_allocated": func(r *role) key { return number(r.sum.allocated.MemBytes) },
		},
		identify: func(r *role) identity { return identity{ID: r.name} },
	}
	all := c.roles
	if q.Teams {
		all = c.knownRoles
	}
	return listOf(vis, q, o, all(vis), nil, func(r *role) (string, bool) { return "", q.matches(strings.ToLower(r.name)) },
		func(r *role) api.Role { return c.showRole(vis, r) })
}

// Role returns the details of role q.ID.
//
// Errors: errs.NotFound.
func (c *Catalog) Role(vis *Visibility, q *Query) (api.RoleDetail, error) {
	if resources.ValidateRole(q.ID) != nil || !vis.seesRole(q.ID) {
		return api.RoleDetail{}, notFound(api.KindRole, q.ID)
	}
	found := &role{name: q.ID} // a role exists without being declared
	used := vis.policy.KnowsTeam(vis.caller, q.ID) && slices.Contains(vis.policy.AllTeams(), q.ID)
	for _, r := range c.roles(vis) {
		if r.name == q.ID {
			found = r
		}
		used = used || r.name == q.ID || strings.HasPrefix(r.name, q.ID+"/")
	}
	return api.RoleDetail{Role: c.showRole(vis, found), May: vis.mayWithRole(q.ID), Unused: !used}, nil
}

func (c *Catalog) showRole(vis *Visibility, r *role) api.Role {
	out := api.Role{
		Name: r.name, Weight: c.weightOf(r.name), Frameworks: r.frameworks, Tasks: r.sum.live, Share: r.share,
		Allocated: rounded(r.sum.allocated), Used: r.sum.usage(), Reserved: rounded(c.capacity[r.name]), Offered: rounded(r.offered),
		BorrowedIdle: r.sum.borrowed.show(),
	}
	if !vis.seesQuota(r.name) { // the rest includes what other tenants use
		return out
	}
	if d, ok := c.dominant[r.name]; ok {
		out.Dominant = &d
	}
	if q, ok := c.quotas[r.name]; ok {
		out.Quota = &api.Quota{Guarantee: floats(q.Guarantee), Limit: floats(q.Limit), Consumed: floats(q.Consumed)}
	} else {
		out.Consumed = floats(c.consumed[r.name])
	}
	return out
}

func floats(q resources.Quantities) map[string]float64 {
	out := make(map[string]float64, len(q))
	for _, a := range q {
		out[a.Name] = a.Amount.Float()
	}
	return out
}
