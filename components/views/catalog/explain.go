package catalog

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"mezzo/api/ids"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/readable"
	"mezzo/api/resources/shortage"
	api "mezzo/api/views"
)

// Explain puts the master's answer to EXPLAIN for framework q.ID into words. e must be the answer for the caller of s.
// It is nil for a completed framework.
//
// Errors: errs.NotFound.
func (c *Catalog) Explain(s *Sight, q *Query, e *master.Response_Explain) (api.Explanation, error) {
	f, err := c.findFramework(s, q.ID)
	if err != nil {
		return api.Explanation{}, err
	}
	out := api.Explanation{
		Summary:   fmt.Sprintf("%s is %s and holds %s.", f.name, f.state, count(int(e.GetOffersHeld()), "offer")),
		Standings: []api.Standing{}, Holders: []api.Holder{},
	}
	var waits reason
	if d, ok := f.wish(); ok {
		waits = newReasons(c, s).of(d)
		out.Waiting = fmt.Sprintf("It waits for %s: %s.", shortage.AllRounded(d.Want), waits.why)
	}
	for _, standing := range e.GetStandings()[:min(len(e.GetStandings()), maxLabels)] {
		out.Standings = append(out.Standings, showStanding(c, standing, waits.quota))
	}
	for _, h := range e.GetHolders() {
		out.Holders = append(out.Holders, api.Holder{
			Framework: h.GetFrameworkId().GetValue(), Name: readable.Cut(h.GetName(), maxName),
			Agents: int(h.GetAgents()), Offers: int(h.GetOffersHeld()), Tasks: int(h.GetTasks()),
		})
	}
	return out, nil
}

func showStanding(c *Catalog, s *master.Response_Explain_Standing, overQuota bool) api.Standing {
	out := api.Standing{
		Role: s.GetRole(), Reasons: []api.Reason{},
		Summary: shortage.Standing(s.GetRole(), s.GetDominant(), s.GetUsed(), s.GetTotal(), s.GetBefore()),
	}
	for _, r := range s.GetReasons() {
		shown := api.Reason{
			Why: r.GetWhy(), Detail: r.GetDetail(), Agents: int(r.GetAgents()),
			Advice: shortage.Advice(shortage.Cause(r.GetWhy(), r.GetDetail(), overQuota)),
		}
		if slices.ContainsFunc(out.Reasons, func(earlier api.Reason) bool { return earlier.Advice == shown.Advice }) {
			shown.Advice = ""
		}
		if a := c.agentByID[ids.AgentID(r.GetExample().GetValue())]; a != nil {
			shown.Example = new(a.ref())
		}
		out.Reasons = append(out.Reasons, shown)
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
