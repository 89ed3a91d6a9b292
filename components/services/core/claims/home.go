package claims

import (
	"cmp"
	"fmt"
	"slices"

	"mezzo/api/errs"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/components/services/core/placement"
	"mezzo/components/services/core/proposal"
	"mezzo/components/services/core/state"
	"mezzo/internal/sorted"
)

// checkHomes checks that each replica of a service can run where its data is, and offers to move data that is in the wrong place.
func (c *Change) checkHomes(next *spec.Service) {
	if next.Global { // It leaves the agents that fail a constraint.
		return
	}
	claims := c.claimsAfter[next.Name]
	byReplica := map[int][]*state.Volume{}
	for _, row := range c.rows(claims) {
		if v := c.lookup(row.Name); v != nil && v.Agent != "" && row.Replica <= claims.Replicas {
			byReplica[row.Replica] = append(byReplica[row.Replica], v)
		}
	}
	draft := state.Draft(next)
	for _, number := range sorted.Keys(byReplica) {
		if c.Refused() {
			return
		}
		all := byReplica[number]
		if number > 0 {
			all = slices.Concat(byReplica[0], all)
		}
		if number > 0 && len(byReplica[0]) > 0 { // The shared ones have had their turn.
			checkTogether(c.Proposal, next, all)
		} else if unmet := checkHome(c.Proposal, draft, all); unmet.Rejects() {
			c.askToMove(draft, all[0], unmet)
		}
	}
}

// checkTogether refuses volumes of one task that are on different agents.
func checkTogether(p *proposal.Proposal, next *spec.Service, all []*state.Volume) bool {
	for _, v := range all[1:] {
		if first := all[0]; !p.Store.Cluster.Same(first.Place(), v.Place()) {
			p.Refuse(errs.Conflict, next.Name, "%s is on %s and %s on %s, but a task runs on one agent; run `mezzo volumes move %s %[2]s` first",
				first.Title(), first.Host, v.Title(), v.Host, v.CurrentName())
			return false
		}
	}
	return true
}

// checkHome returns why a task can't run on the agent of its volumes, of which there is at least one.
func checkHome(p *proposal.Proposal, draft *state.Version, all []*state.Volume) placement.Reason {
	n := p.Store.Cluster.Home(all[0])
	switch {
	case !checkTogether(p, draft.Spec, all):
	case n == nil || n.Verdict >= state.Missing:
		p.Warn("%s will wait: its volume %s is on %s, which is away", draft.Spec.Name, all[0].CurrentName(), all[0].Host)
	default:
		return placement.Ineligible(draft, n)
	}
	return placement.Reason{}
}

func refuseHome(p *proposal.Proposal, next *spec.Service, v *state.Volume, unmet placement.Reason) {
	advice := "move the volume, or change the agent's settings"
	if unmet.Code == placement.Constraint {
		advice = "change the constraint"
	}
	p.Refuse(errs.Conflict, next.Name, "its %s is on %s, which %s; %s", v.Title(), v.Host, unmet.Text, advice)
}

// askToMove offers to move a volume to an agent that suits a version.
func (c *Change) askToMove(draft *state.Version, v *state.Volume, unmet placement.Reason) {
	suits := func(n *state.Node) bool { return n.Registered() && placement.Eligible(draft, n) }
	writesToHost := slices.ContainsFunc(draft.Spec.Task.Mounts, state.WritesToPath)
	if writesToHost || !slices.ContainsFunc(c.Store.Cluster.Sorted(), suits) {
		refuseHome(c.Proposal, draft.Spec, v, unmet)
		return
	}
	q := api.DataQuestion{
		Kind: api.NeedsMove, Service: draft.Spec.Name, Volume: v.Name,
		Text: fmt.Sprintf("the %s of %s is on %s, which %s", v.Title(), draft.Spec.Name, v.Host, unmet.Text),
		Keep: "move the data with the service, as `mezzo volumes move` does",
	}
	if c.Ask(q) != "" {
		c.later = append(c.later, func() {
			v.Edit().Follows = cmp.Or(c.Author.Name, "mezzo up")
			c.Store.VolumeMayLeave.Notify()
		})
	}
}
