package catalog

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
	"mezzo/api/mesos/resources/shortage"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	api "mezzo/api/mezzo/views"
	"mezzo/api/readable"
)

// Explain puts the master's answer to EXPLAIN for framework q.ID into words. e must be the answer for the caller of vis.
// It is nil for a completed framework.
//
// Errors: errs.NotFound.
func (c *Catalog) Explain(vis *Visibility, q *Query, e *master.Response_Explain) (api.Explanation, error) {
	f, err := c.findFramework(vis, q.ID)
	if err != nil {
		return api.Explanation{}, err
	}
	out := api.Explanation{
		Summary:   fmt.Sprintf("%s is %s and holds %s.", f.name, f.state, count(int(e.GetOffersHeld()), "offer")),
		Standings: []api.Standing{}, Holders: []api.Holder{}, Advice: []api.Label{}, Obstacle: obstacle(e),
	}
	var waits reason
	if d, ok := f.wish(); ok {
		waits = newExplainer(c, vis).of(d)
		if !waits.certain {
			waits.why = cmp.Or(out.Obstacle, waits.why)
		}
		out.Waiting = fmt.Sprintf("It waits for %s: %s.", shortage.AllRounded(d.Want), waits.why)
	}
	if waits.quota {
		advise(&out, shortage.QuotaLimit)
	}
	for _, standing := range e.GetStandings()[:min(len(e.GetStandings()), maxLabels)] {
		out.Standings = append(out.Standings, c.showStanding(standing, waits.quota))
		for _, r := range standing.GetReasons() {
			advise(&out, shortage.Cause(r.GetWhy(), r.GetAtLimit(), waits.quota))
		}
	}
	for _, h := range e.GetHolders() {
		out.Holders = append(out.Holders, api.Holder{
			Framework: h.GetFrameworkId().GetValue(), Name: readable.Cut(h.GetName(), maxName),
			Agents: int(h.GetAgents()), Offers: int(h.GetOffersHeld()), Tasks: int(h.GetTasks()), OldestOffer: timeOfInfo(h.GetOldestOffer()),
		})
	}
	return out, nil
}

// obstacle returns the allocator's first reason that says more than a guess would, or "". For example, "refused" only means
// that the framework has declined an offer that was too small.
func obstacle(e *master.Response_Explain) string {
	for _, s := range e.GetStandings() {
		for _, r := range s.GetReasons() {
			if !slices.Contains([]string{"refused", "eligible", "below minimum"}, r.GetWhy()) && r.GetDetail() != "" {
				return r.GetWhy() + ": " + r.GetDetail()
			}
		}
	}
	return ""
}

// advise adds the advice for a cause, unless there is none or e has it.
func advise(e *api.Explanation, cause string) {
	if l := (api.Label{Key: cause, Value: shortage.Advice(cause)}); l.Value != "" && !slices.Contains(e.Advice, l) {
		e.Advice = append(e.Advice, l)
	}
}

// agentRef returns the link to an agent, or nil if id is nil.
func (c *Catalog) agentRef(id *v1.AgentID) *api.Ref {
	if id == nil {
		return nil
	}
	if a := c.agentByID[ids.AgentID(id.GetValue())]; a != nil {
		return new(a.ref())
	}
	return &api.Ref{Kind: api.KindAgent, ID: id.GetValue(), Name: id.GetValue()}
}

func (c *Catalog) showStanding(s *master.Response_Explain_Standing, overQuota bool) api.Standing {
	out := api.Standing{
		Role: s.GetRole(), Reasons: []api.Reason{}, Requests: []api.Request{},
		Summary: shortage.Standing(s.GetRole(), s.GetDominant(), s.GetUsed(), s.GetTotal(), s.GetBefore()),
	}
	for _, r := range s.GetReasons() {
		if r.GetWhy() == shortage.RoleRefused {
			out.Summary = fmt.Sprintf("Role %s is refused, so it gets no offers.", s.GetRole())
		}
		shown := api.Reason{
			Why: r.GetWhy(), Detail: r.GetDetail(), Agents: int(r.GetAgents()),
			Example: c.agentRef(r.GetExample()), Until: timeOfInfo(r.GetUntil()),
			Advice: shortage.Advice(shortage.Cause(r.GetWhy(), r.GetAtLimit(), overQuota)),
		}
		if slices.ContainsFunc(out.Reasons, func(earlier api.Reason) bool { return earlier.Advice == shown.Advice }) {
			shown.Advice = ""
		}
		out.Reasons = append(out.Reasons, shown)
	}
	for _, r := range s.GetRequests()[:min(len(s.GetRequests()), maxLabels)] {
		wanted, _ := resources.FromProto(r.GetResources()) // the master has checked them
		out.Requests = append(out.Requests, api.Request{Amounts: rounded(amountsOf(wanted)), Agent: c.agentRef(r.GetAgentId())})
	}
	return out
}

// count returns, for example, "no offers", "1 offer" or "2 offers".
func count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return cmp.Or(strings.TrimPrefix(fmt.Sprint(n), "0"), "no") + " " + noun + "s"
}
