package state

import (
	"slices"
	"time"

	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/sites"
)

// SiteFacts is what the shell has found out about sites just before a submission or a command.
type SiteFacts struct {
	Answers []Answer // the results of Store.Visits; a replica that has not answered has none
	Silent  []string // the host names of those visits for which no replica has answered, sorted
}

// Visit is a request for "/" that the shell has an agent send to a replica.
type Visit struct {
	Task, Agent string // IDs
	Address     string // the task's
	Route       sites.Route
	IsPreview   bool // the task does not have the route yet
}

// Answer is the result of a Visit.
type Answer struct {
	Visit
	IsGood bool // see sites.IsGoodAnswer
}

// An update compares the answers of a few replicas, for the first few host names of a service.
const maxVisitedNames, maxVisitedTasks = 8, 3

// Visits returns the requests that show what visitors get before some services of a project change to the specs in next. They go to
// the ready replicas that have the host names now, in any service, and to the replicas that may take over such a name in place.
func (s *Store) Visits(project string, next []*spec.Service) (all []Visit) {
	visit := func(t *Task, r sites.Route) Visit {
		return Visit{Task: t.ID, Agent: t.Agent, Address: t.Address, Route: r}
	}
	byName := map[string][]Visit{}
	s.EachService(func(service *Service) {
		for _, t := range service.servingTasks() {
			for _, r := range t.Routes() {
				if len(byName[r.Name]) < maxVisitedTasks {
					byName[r.Name] = append(byName[r.Name], visit(t, r))
				}
			}
		}
	})
	for _, wanted := range next {
		if Draft(wanted).Checked() {
			continue
		}
		routes := slices.DeleteFunc(wanted.ServedRoutes(), func(r sites.Route) bool { return len(byName[r.Name]) == 0 })
		for _, r := range routes[:min(len(routes), maxVisitedNames)] {
			all = append(all, byName[r.Name]...)
			lacking := slices.DeleteFunc(s.Service(project, wanted.Name).servingTasks(), func(t *Task) bool {
				return slices.Contains(t.Routes(), r) || !slices.Contains(t.Listening.Ports(), r.Port)
			})
			for _, t := range lacking[:min(len(lacking), maxVisitedTasks)] {
				preview := visit(t, r)
				preview.IsPreview = true
				all = append(all, preview)
			}
		}
	}
	return all
}

// servingTasks returns the tasks that were ready at their latest status update, and are not lost. s may be nil.
func (s *Service) servingTasks() []*Task {
	if s == nil || s.OneOff != nil {
		return nil
	}
	return slices.DeleteFunc(s.AllTasks(), func(t *Task) bool { return !t.Serving() || t.Lost() })
}

// answered returns VersionRecord.Answered for the service's next version. Only a server error excuses the next version, and
// silence does not. If no replica could be asked for a host name, the current version's requirement stays in force. Its replicas may
// have crashed, or its update may have stopped the old ones.
func (s *Service) answered(next *spec.Service) sites.RouteList {
	var earlier []sites.Route
	if s.Current != nil && !s.Removed {
		earlier = s.Current.Answered.Routes()
	}
	return sites.ListRoutes(slices.DeleteFunc(next.ServedRoutes(), func(r sites.Route) bool {
		hasAnswer := false
		for _, a := range s.Store.Sites.Answers {
			if a.Route.Name == r.Name && !a.IsPreview {
				if a.IsGood {
					return false
				}
				hasAnswer = true
			}
		}
		wasRequired := slices.ContainsFunc(earlier, func(e sites.Route) bool { return e.Name == r.Name })
		return hasAnswer || !wasRequired && !slices.Contains(s.Store.Sites.Silent, r.Name)
	}))
}

// mayReroute reports whether the service's running tasks may get the host names of next. They may not if one of them fails for a
// name that other replicas serve. The update then replaces them, and so requires a good answer before a task gets the name.
func (s *Service) mayReroute(next *spec.Service) bool {
	if sites.ListRoutes(next.Task.Routes()) == sites.ListRoutes(s.Current.Spec.Task.Routes()) {
		return true
	}
	required := s.answered(next).Routes()
	fails := func(a Answer) bool { return a.IsPreview && !a.IsGood && slices.Contains(required, a.Route) }
	return !slices.ContainsFunc(s.Store.Sites.Answers, fails)
}

// AnswersToAwait returns the label labels.AwaitAnswers for a new task. Once a version has proven itself, a task that replaces a
// crashed one must get traffic even while the site's database is down.
func (v *Version) AnswersToAwait() sites.RouteList {
	if r := &v.service.Rollout; v.Good && (r.Trigger != Deploy || !r.Updating()) {
		return ""
	}
	return v.Answered
}

// Routes returns the host names that the task should have: those of its version, and FormerRoutes.
func (t *Task) Routes() []sites.Route {
	return append(t.Version.Spec.Task.Routes(), t.FormerRoutes.Routes()...)
}

// HasName reports whether a host name is among the task's Routes.
func (t *Task) HasName(name string) bool {
	return slices.ContainsFunc(t.Routes(), func(r sites.Route) bool { return r.Name == name })
}

// AwaitsRoutes reports whether the task's host names have changed, and its agent has not confirmed that yet.
func (t *Task) AwaitsRoutes() bool {
	return t.RoutesDigest != "" && t.RoutesDigest != sites.ListRoutes(t.Routes()).Digest()
}

// ListensFor reports whether the task listens on the ports of the host names that a version would add to it.
func (t *Task) ListensFor(next *spec.Service) bool {
	own, open := t.Routes(), t.Listening.Ports()
	return !slices.ContainsFunc(next.Task.Routes(), func(r sites.Route) bool {
		return !slices.Contains(own, r) && !slices.Contains(open, r.Port)
	})
}

// followRoutes records that the task's version has changed. before has its Routes until then.
func (t *Task) followRoutes(before []sites.Route) {
	r, names := t.Edit(), t.Version.Spec.Task.Hosts()
	if had := sites.ListRoutes(before); r.RoutesDigest == "" && had != sites.ListRoutes(t.Version.Spec.Task.Routes()) {
		r.RoutesDigest = had.Digest()
	}
	r.FormerRoutes = sites.ListRoutes(slices.DeleteFunc(before, func(old sites.Route) bool { return slices.Contains(names, old.Name) }))
	t.RoutesSent = time.Time{}
}
