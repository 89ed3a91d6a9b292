package stopfirst

import (
	"slices"

	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/state"
)

// An update that needs a port waits until the old tasks of the port's holder have stopped. That never happens if the holder's own
// update waits for it in turn, as when services swap their ports, or when a service gives a port to one of its dependencies. In
// such a cycle, all old tasks with the port stop at once.

// Update is an unfinished update of a service.
type Update struct {
	Next   *spec.Service
	Awaits []spec.Dependency // the dependencies for which it still waits
}

// Updates contains the unfinished updates of a project, by the name of the service.
type Updates map[string]Update

// UpdatesOf returns the rollouts of a project that are in progress.
func UpdatesOf(p *state.Project) Updates {
	all := Updates{}
	for name, s := range p.Services {
		switch {
		case s.Removed || !s.Rollout.InProgress():
		case s.Rollout.Released():
			all[name] = Update{Next: s.Current.Spec}
		default:
			all[name] = Update{s.Current.Spec, s.Current.Spec.DependsOn}
		}
	}
	return all
}

// Taker returns a service that needs a port of the old version v, and for which the update of v's service waits, directly or through
// other services. It also returns that port. The name is "" if there is no such cycle.
func (all Updates) Taker(v *state.Version) (name string, port int) {
	s := v.Service()
	if !givesUpPort(v.Spec, all[s.Name].Next) {
		return "", 0
	}
	names := sorted.Keys(all)
	holders := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		other := s.Parent.Services[name]
		return other == nil || !slices.ContainsFunc(other.Versions, func(old *state.Version) bool {
			return old.Tasks > 0 && givesUpPort(old.Spec, all[name].Next)
		})
	})
	awaited, isSeen := []string{s.Name}, map[string]bool{s.Name: true}
	await := func(name string) {
		if _, updates := all[name]; updates && !isSeen[name] {
			awaited, isSeen[name] = append(awaited, name), true
		}
	}
	for i := 0; i < len(awaited); i++ {
		u := all[awaited[i]]
		if port := passedPort(v.Spec, all[s.Name].Next, u.Next); port != 0 {
			return awaited[i], port
		}
		for _, d := range u.Awaits {
			await(d.Service)
		}
		for _, holder := range holders {
			passes := func(old *state.Version) bool {
				return old.Tasks > 0 && passedPort(old.Spec, all[holder].Next, u.Next) != 0
			}
			if slices.ContainsFunc(s.Parent.Services[holder].Versions, passes) {
				await(holder)
			}
		}
	}
	return "", 0
}

// TakerOf returns the service for which the tasks of the old version v must stop now, or ""; see Updates.Taker.
func TakerOf(v *state.Version) string {
	s := v.Service()
	if !s.Rollout.InProgress() || !givesUpPort(v.Spec, s.Current.Spec) {
		return ""
	}
	name, _ := UpdatesOf(s.Parent).Taker(v)
	if name == "" || !s.Parent.Services[name].Rollout.Released() {
		return ""
	}
	return name
}

// HasLostPort reports whether an old version must start no task, because another service is taking over one of its ports.
func HasLostPort(v *state.Version) bool {
	s := v.Service()
	return givesUpPort(v.Spec, s.Current.Spec) && slices.ContainsFunc(s.Parent.Sorted(), func(other *state.Service) bool {
		return !other.Removed && other.Rollout.Released() && passedPort(v.Spec, s.Current.Spec, other.Current.Spec) != 0
	})
}

// givesUpPort reports whether old publishes a port that next does not. next may be nil.
func givesUpPort(old, next *spec.Service) bool { return next != nil && passedPort(old, next, old) != 0 }

// passedPort returns a port that old publishes, that the same service's spec next does not, and that taker does, or 0.
func passedPort(old, next, taker *spec.Service) int {
	for _, p := range old.Task.Ports {
		same := func(q spec.Port) bool { return q.Published == p.Published && q.UDP == p.UDP && q.Host == "" }
		if p.Host == "" && !slices.ContainsFunc(next.Task.Ports, same) && slices.ContainsFunc(taker.Task.Ports, same) {
			return p.Published
		}
	}
	return 0
}
