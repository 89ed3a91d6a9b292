package clusterspec

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"mezzo/access"
	"mezzo/api/errs"
	"mezzo/api/mesos/resources"
	"mezzo/api/mesos/resources/quota"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/teams"
	"mezzo/cli/internal/amount"
)

// Share has the quota and the weight of a role. The role of a team has the team's name.
type Share struct {
	Line   int
	Quota  quota.Quota
	Weight resources.Scalar
	Force  bool // the role and the resources need not be known

	resourceLines map[string]int // by the name of each resource in Quota
}

// The weights that the masters can store, in thousandths.
const (
	defaultWeight resources.Scalar = 1000
	maxWeight     resources.Scalar = math.MaxUint32
)

// NewShare returns the share of a role for which nothing is set.
func NewShare() *Share { return &Share{Weight: defaultWeight} }

func (s *Share) isDefault() bool { return s.Quota.IsZero() && s.Weight == defaultWeight }

// share returns the share of a role. The caller must not change it.
func (c *Cluster) share(role string) *Share { return cmp.Or(c.Shares[role], NewShare()) }

// shareFields adds the share of the team or role in e, and returns the keys that describe it.
func (p *parser) shareFields(e entry) fields {
	if first := p.c.Shares[e.key]; first != nil {
		p.fail(max(e.line, first.Line), "%s is both under teams and under roles: keep it under teams", e.key)
	}
	s := &Share{Line: e.line, Weight: defaultWeight, resourceLines: map[string]int{}}
	p.c.Shares[e.key] = s
	return fields{
		"force": p.flagInto(&s.Force),
		"quota": func(n *yaml.Node) {
			p.fields(n, fields{
				"guarantee": func(n *yaml.Node) { // Only a limit of 0 differs from none.
					s.Quota.Guarantee = slices.DeleteFunc(p.amounts(n, s), func(q resources.Quantity) bool { return q.Amount == 0 })
				},
				"limit": func(n *yaml.Node) { s.Quota.Limit = p.amounts(n, s) },
			})
			_, err := quota.Check(map[string]*quota.Quota{e.key: &s.Quota})
			p.check(n.Line, err)
		},
		"weight": func(n *yaml.Node) {
			p.checked(n, func(text string) (err error) {
				if s.Weight, err = resources.ParseScalar(text); err != nil || s.Weight == 0 || s.Weight > maxWeight {
					return failure.Invalid.Errorf("a weight is a number from 0.001 to %v, not %.40q", maxWeight, text)
				}
				return nil
			})
		},
	}
}

// amounts reads a mapping such as {cpus: 2, mem: 4GiB} of a share.
func (p *parser) amounts(n *yaml.Node, s *Share) (all resources.Quantities) {
	for _, e := range p.entries(n) {
		s.resourceLines[e.key] = e.line
		p.checked(e.value, func(text string) error {
			parsed, err := amount.Parse(e.key, text)
			if err == nil {
				all = append(all, resources.Quantity{Name: e.key, Amount: parsed})
			}
			return err
		})
	}
	slices.SortFunc(all, func(a, b resources.Quantity) int { return strings.Compare(a.Name, b.Name) })
	return all
}

func (p *parser) roles(n *yaml.Node) {
	for _, e := range p.entries(n) {
		p.check(e.line, resources.ValidateRole(e.key))
		p.fields(e.value, p.shareFields(e))
	}
}

func (w *writer) roles() *yaml.Node {
	all := mapping()
	for _, role := range sortedKeys(w.Shares) {
		if w.Teams[role] == nil && !w.Shares[role].isDefault() {
			put(all, role, w.share(mapping(), role))
		}
	}
	return all
}

// share adds the keys of a role's share to n, and returns n. It sets force for each name that a new cluster may not know.
func (w *writer) share(n *yaml.Node, role string) *yaml.Node {
	s, q := w.Cluster.share(role), mapping()
	force := !w.explainsRole(role)
	add := func(key string, amounts resources.Quantities) {
		if len(amounts) == 0 {
			return
		}
		values := inline(mapping())
		for _, a := range amounts {
			put(values, a.Name, plain(amount.Format(a.Name, a.Amount)))
			force = force || !slices.Contains([]string{"cpus", "mem", "disk", resources.GPUs}, a.Name)
		}
		put(q, key, values)
	}
	add("guarantee", s.Quota.Guarantee)
	add("limit", s.Quota.Limit)
	if !s.Quota.IsZero() {
		put(n, "quota", q)
	}
	if s.Weight != defaultWeight {
		put(n, "weight", plain(s.Weight.String()))
	}
	putFlag(n, "force", force)
	return n
}

// explainsRole reports whether c itself shows that a role is no typo: it is that of a team or above one, it belongs to the account
// of a framework, or a rule lets frameworks register in it.
func (c *Cluster) explainsRole(role string) bool {
	top, _, _ := strings.Cut(role, "/")
	if a := c.Accounts[top]; c.Teams[role] != nil || role == resources.DefaultRole || a != nil && a.Level == access.Framework {
		return true
	}
	for team := range c.Teams {
		if strings.HasPrefix(team, role+"/") {
			return true
		}
	}
	for key := range c.Rules {
		if key.Action == access.RegisterFrameworks && key.Object == role {
			return true
		}
	}
	return false
}

// shares plans the quotas and weights of all roles, including those of teams.
func (p *planner) shares() {
	after := maps.Clone(p.have.Shares)
	for _, role := range sortedKeys(p.want.Shares) {
		p.checkShare(role, p.want.Shares[role])
		after[role] = p.want.Shares[role]
	}
	for _, role := range sortedKeys(p.have.Shares) {
		switch {
		case p.want.Shares[role] != nil || p.have.Shares[role].isDefault():
		case p.have.Teams[role] != nil && role != teams.Default: // it goes with its team
			if !p.teamRemains(role) {
				after[role] = NewShare()
			}
		case role == teams.Default && p.prunes("teams", "the quota and weight of team "+role),
			role != teams.Default && p.prunes("roles", "the quota and weight of role "+role):
			after[role] = NewShare()
		}
	}
	quotas, weights := map[string]quota.Quota{}, map[string]resources.Scalar{}
	for _, role := range sortedKeys(after) {
		want, have, kind := after[role], p.have.share(role), "role"
		if p.want.Teams[role] != nil || p.have.Teams[role] != nil {
			kind = "team"
		}
		guarantee := p.differ(kind, role, "quota.guarantee", amountsText(have.Quota.Guarantee), amountsText(want.Quota.Guarantee))
		limit := p.differ(kind, role, "quota.limit", amountsText(have.Quota.Limit), amountsText(want.Quota.Limit))
		if guarantee != nil || limit != nil {
			quotas[role] = want.Quota
		}
		if p.differ(kind, role, "weight", have.Weight.String(), want.Weight.String()) != nil {
			weights[role] = want.Weight
		}
	}
	if len(quotas) > 0 {
		p.checkQuotas(after, quotas)
		p.step(setShares, &Change{Kind: "quotas"}, 0, Step{Quotas: quotas})
	}
	if len(weights) > 0 {
		p.step(setShares, &Change{Kind: "weights"}, 0, Step{Weights: weights})
	}
}

func amountsText(amounts resources.Quantities) string {
	var parts []string
	for _, a := range amounts {
		parts = append(parts, a.Name+":"+amount.Format(a.Name, a.Amount))
	}
	return strings.Join(parts, " ")
}

// checkShare refuses the names in a share that are probably mistyped, because they would limit nothing.
func (p *planner) checkShare(role string, s *Share) {
	if p.want.Teams[role] == nil && p.teamRemains(role) {
		p.refuse(s.Line, failure.Invalid, "%s is a team: move its quota and weight under teams", role)
	}
	if s.Force {
		return
	}
	if !p.want.explainsRole(role) {
		if err := p.have.Names.CheckRole(role); err != nil {
			p.refuseName(s.Line, err)
		}
	}
	for name, line := range s.resourceLines {
		if err := p.have.Names.CheckResource(name); err != nil {
			p.refuseName(line, err)
		}
	}
}

// checkQuotas refuses quotas that contradict each other, and asks about the changed ones that the cluster can't honour now.
func (p *planner) checkQuotas(after map[string]*Share, changed map[string]quota.Quota) {
	all := map[string]*quota.Quota{}
	for role, s := range after {
		if !s.Quota.IsZero() {
			all[role] = &s.Quota
		}
	}
	guaranteed, err := quota.Check(all)
	if err != nil {
		p.refuse(0, failure.Invalid, "the quotas contradict each other: %s", errs.Text(err))
		return
	}
	scarce := map[string]bool{}
	for _, role := range sortedKeys(changed) {
		for _, g := range changed[role].Guarantee {
			if sum, capacity := guaranteed.Get(g.Name), p.have.Capacity.Get(g.Name); sum > capacity && !scarce[g.Name] {
				scarce[g.Name] = true
				p.ask("all guarantees together would be %s %s, and the agents have %s",
					amount.Format(g.Name, sum), g.Name, amount.Format(g.Name, capacity))
			}
		}
		for _, l := range changed[role].Limit {
			if used := p.have.Consumed[role].Get(l.Name); used > l.Amount {
				p.ask("%s uses %s %s, above its new limit of %s", role, amount.Format(l.Name, used), l.Name, amount.Format(l.Name, l.Amount))
			}
		}
	}
}
