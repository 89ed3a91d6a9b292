package httpapi

import (
	"cmp"
	"maps"
	"net/http"
	"slices"

	"mezzo/allocator"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/master/core"
	"mezzo/master/policy"
)

// roleTally collects the state of one role for /roles and GET_ROLES. Fields exclude child roles
// unless noted otherwise.
type roleTally struct {
	name       string               // the role's path
	weight     policy.Weight        // policy.DefaultWeight unless it is set
	frameworks []string             // IDs of the frameworks subscribed to the role
	allocated  resources.Quantities // used by tasks and executors; excludes offers
	offered    resources.Quantities
	reserved   resources.Quantities
	quota      allocator.Quota      // zero: none
	consumed   resources.Quantities // counts against quota; includes the roles below
	share      *allocator.Share     // nil: neither the role nor one below it has frameworks
}

// tallyRoles returns all known roles, sorted by name: the default one, those listed in allowed (the
// value of --roles), and those that have frameworks, resources, reservations, a weight or a quota.
func tallyRoles(s *core.Snapshot, allowed []string) []*roleTally {
	known := map[string]*roleTally{}
	// tally returns the role's entry, creating it if necessary.
	tally := func(name string) *roleTally {
		t := known[name]
		if t == nil {
			t = &roleTally{name: name, weight: cmp.Or(s.Weights[name], policy.DefaultWeight)}
			known[name] = t
		}
		return t
	}
	tally(resources.DefaultRole)
	for _, name := range allowed {
		tally(name)
	}
	for name := range s.Weights {
		tally(name)
	}
	for i := range s.Quotas {
		tally(s.Quotas[i].Role).quota = s.Quotas[i].Quota
	}
	for i := range s.Agents {
		for item := range s.Agents[i].Total.Reserved("").All() { // "" selects the reservations of all roles
			if name := item.ReservedTo(); item.Kind() == resources.KindScalar {
				t := tally(name)
				t.reserved = t.reserved.Add(resources.Quantities{{Name: item.Name(), Amount: item.Scalar()}})
			} else {
				tally(name) // ranges and sets are not summed, but the role is still listed
			}
		}
	}
	for i := range s.Frameworks {
		f := &s.Frameworks[i]
		for _, name := range f.Roles() {
			tally(name).frameworks = append(tally(name).frameworks, string(f.ID))
		}
		for name, part := range f.Used().Allocations() {
			tally(name).allocated = tally(name).allocated.Add(part.Quantities())
		}
		for _, o := range f.Offers {
			tally(o.Role).offered = tally(o.Role).offered.Add(o.Resources.Quantities())
		}
	}
	for i := range s.Shares {
		if t := known[s.Shares[i].Role]; t != nil {
			t.share = &s.Shares[i]
		}
	}
	out := make([]*roleTally, 0, len(known))
	for _, name := range slices.Sorted(maps.Keys(known)) {
		known[name].consumed = s.Consumed[name]
		out = append(out, known[name])
	}
	return out
}

// showRoles returns all roles for GET_ROLES. allowed is the value of --roles.
func showRoles(s *core.Snapshot, allowed []string) []*v1.Role {
	var out []*v1.Role
	for _, t := range tallyRoles(s, allowed) {
		weight := t.weight.Float()
		role := &v1.Role{Name: &t.name, Weight: &weight, Resources: t.allocated.Add(t.offered).Resources().Proto()}
		for _, id := range t.frameworks {
			role.Frameworks = append(role.Frameworks, &v1.FrameworkID{Value: &id})
		}
		out = append(out, role)
	}
	return out
}

// roleModel is the JSON form of a role in /roles.
type roleModel struct {
	Name       string             `json:"name"`
	Weight     float64            `json:"weight"`
	Frameworks []string           `json:"frameworks"`
	Resources  map[string]float64 `json:"resources"` // allocated or offered
	Allocated  map[string]float64 `json:"allocated"`
	Offered    map[string]float64 `json:"offered"`
	Reserved   map[string]float64 `json:"reserved"`
	Quota      quotaModel         `json:"quota"`           // empty maps if the role has none
	Share      *shareModel        `json:"share,omitempty"` // missing if the role has nothing
}

// shareModel describes how much of its dominant resource a role uses, including its child roles. It
// is a mezzo extension.
type shareModel struct {
	Resource string  `json:"resource"`
	Used     float64 `json:"used"`
	Total    float64 `json:"total"`
}

type quotaModel struct {
	Role      string             `json:"role"`
	Guarantee map[string]float64 `json:"guarantee"`
	Limit     map[string]float64 `json:"limit"`
	Consumed  map[string]float64 `json:"consumed"` // includes the roles below it
}

func modelRole(t *roleTally) roleModel {
	m := roleModel{
		Name:       t.name,
		Weight:     t.weight.Float(),
		Frameworks: append([]string{}, t.frameworks...), // never nil, so that it encodes as []
		Resources:  modelQuantities(t.allocated.Add(t.offered)),
		Allocated:  modelQuantities(t.allocated),
		Offered:    modelQuantities(t.offered),
		Reserved:   modelQuantities(t.reserved),
		Quota: quotaModel{
			Role: t.name, Guarantee: modelQuantities(t.quota.Guarantee), Limit: modelQuantities(t.quota.Limit),
			Consumed: modelQuantities(t.consumed),
		},
	}
	if s := t.share; s != nil && s.Total > 0 {
		m.Share = &shareModel{s.Resource, s.Used.Float(), s.Total.Float()}
	}
	return m
}

func modelQuantities(q resources.Quantities) map[string]float64 {
	out := map[string]float64{}
	for _, a := range q {
		out[a.Name] = a.Amount.Float()
	}
	return out
}

// roles serves GET /roles.
func (h *endpoints) roles(w http.ResponseWriter, r *http.Request) {
	s, err := h.reader.readCurrent(r.Context())
	if err != nil {
		Fail(w, err)
		return
	}
	list, hidden := []roleModel{}, h.reader.hiddenRoleFunc(r.Context())
	for _, t := range tallyRoles(s, h.cfg.Roles) {
		if !hidden(t.name) {
			list = append(list, modelRole(t))
		}
	}
	RespondJSON(w, r, map[string]any{"roles": list})
}
