package core

import (
	"cmp"
	"fmt"
	"strings"

	"mezzo/api/bounds"
	"mezzo/api/errs"
	api "mezzo/api/services"
)

// setAside freezes a loaded service if it would launch tasks of a version that exceeds a bound. A release with wider bounds has
// stored that version. The service keeps its tasks and volumes until it is submitted again or removed.
//
// One-off jobs are skipped: they have no patterns, and the master itself refuses a task that exceeds a bound.
func setAside(s *service) {
	if s.OneOff != nil {
		return
	}
	for _, v := range s.versions {
		v.excess = cmp.Or(bounds.CheckValue(v.spec), v.patterns.Err)
	}
	if stable := s.version(s.Stable); stable != nil && stable.excess != nil {
		s.Stable = 0 // A failed update must not return to it.
	}
	excess := s.current.excess
	for _, r := range s.runs {
		if v := s.version(r.Version); r.active() && v != nil {
			excess = cmp.Or(excess, v.excess)
		}
	}
	if excess != nil && !s.Removed {
		freeze(s, fmt.Sprintf("%s%s. Its tasks stay, but none is replaced. Correct that and run `mezzo up`, or remove it with `mezzo down %s/%s`",
			api.SetAside, errs.Text(excess), s.Project, s.Name))
	}
}

func isSetAside(s *service) bool { return !s.Removed && strings.HasPrefix(s.Frozen, api.SetAside) }

// Asides returns the names of the services that are set aside, each with its reason.
func Asides(c *Core) (all [][2]string) {
	c.eachService(func(s *service) {
		if isSetAside(s) {
			all = append(all, [2]string{s.Project + "/" + s.Name, strings.TrimPrefix(s.Frozen, api.SetAside)})
		}
	})
	return all
}
