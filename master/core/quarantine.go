package core

import (
	"fmt"
	"slices"
	"strings"

	"mezzo/api/errs"
	"mezzo/api/limits/bounds"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
	"mezzo/api/readable"
	"mezzo/internal/sorted"
	"mezzo/master/framework"
	"mezzo/master/policy"
)

// A release with wider bounds may have stored a record that this one would refuse. The master loads it, quarantines it, and
// reports it until an admin removes it. Nothing that exists changes, and nothing new can use the record:
//
//   - A framework keeps its tasks. It gets no offers, and its failover timeout does not run. It can subscribe again with a
//     description that is within the bounds.
//   - The quota, the weight and the reservations of a role stay as they are, with their volumes. No framework can subscribe in the
//     role. It costs as little as a valid one, because resources.Parent skips its further levels.

// Quarantined is a record that exceeds a bound, or that this release can't follow.
type Quarantined struct {
	Framework ids.FrameworkID // set if the record is a framework
	Agent     ids.AgentID     // set if it is a reservation on this agent
	Role      string          // for the record of a role: its parent, which is within the bound
	What      string          // such as "the quota of role b/x/…"
	Why       string          // the bound, and the command that removes the record
}

// Quarantined returns the records in s that are quarantined.
func (s *Snapshot) Quarantined() (all []Quarantined) {
	for i := range s.Frameworks {
		all = append(all, quarantinedFramework(&s.Frameworks[i].Framework)...)
	}
	for _, q := range s.Quotas {
		all = append(all, quarantinedQuota(q.RoleQuota)...)
	}
	all = append(all, quarantinedWeights(s.Weights)...)
	for i := range s.Agents {
		all = append(all, quarantinedReservations(s.Agents[i].ID, s.Agents[i].Total)...)
	}
	return all
}

func quarantinedFramework(f *framework.Framework) []Quarantined {
	if f.Quarantine == "" {
		return nil
	}
	return []Quarantined{{Framework: f.ID, What: "framework " + string(f.ID), Why: fmt.Sprintf(
		"%s. Its tasks go on, and it can subscribe again within the bounds. `mezzo frameworks teardown %s` removes it with its tasks",
		f.Quarantine, f.ID)}}
}

func quarantinedQuota(q policy.RoleQuota) []Quarantined {
	return quarantinedRole("the quota", q.Role, "An operator can remove it with `mezzo roles quota rm ROLE`; "+
		"`mezzo roles quota ls -o json` prints the whole name")
}

func quarantinedWeights(weights map[string]policy.Weight) (all []Quarantined) {
	const fix = "An operator can remove it with `mezzo roles weights set ROLE=1`; `mezzo roles weights ls -o json` prints the whole name"
	for _, role := range sorted.Keys(weights) {
		all = append(all, quarantinedRole("the weight", role, fix)...)
	}
	return all
}

func quarantinedReservations(id ids.AgentID, total resources.Resources) (all []Quarantined) {
	var previous string
	for r := range total.All() {
		if role := r.ReservedTo(); role != previous {
			previous = role
			all = append(all, quarantinedRole("a reservation", role, "Its volumes keep their data. `mezzo volumes rm` removes those, and "+
				"a POST to /unreserve the reservation; a static one is in the agent's --resources")...)
		}
	}
	for i := range all {
		all[i].Agent = id
		all[i].What += " on agent " + string(id)
	}
	slices.SortFunc(all, func(a, b Quarantined) int { return strings.Compare(a.What, b.What) })
	return slices.Compact(all)
}

// quarantinedRole returns the entry for a record of a role, or nothing if the role is within its bound.
func quarantinedRole(what, role, fix string) []Quarantined {
	err := bounds.Role.Check(role)
	if err == nil {
		return nil
	}
	return []Quarantined{{
		Role: resources.Parent(role), What: what + " of role " + readable.Cut(role, 60),
		Why: "the role " + errs.Text(err) + ". No framework can use it. " + fix,
	}}
}

// logQuarantined tells the admin of records that the master has just loaded or got from an agent.
func (c *Core) logQuarantined(all []Quarantined) {
	for _, a := range all {
		c.trace(Warn, "stored record set aside", "record", a.What, "reason", a.Why)
	}
}
