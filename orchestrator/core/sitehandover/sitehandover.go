// Package sitehandover keeps a site up while its host name moves to another service of the team. The tasks that have the name keep
// running until the new service, the name's heir, has a task that has proven itself:
//
//	web v1 (shop.example)   ready ─────────────────────────▶ stops
//	web v2                     starts ─▶ ready
//	front v1 (shop.example)                 starts ─▶ ready ─▶ proven
//
// The old tasks stay in their slots, but their own rollout succeeds without their end, because the heir often depends on that
// service. If the heir fails, a rollback finds the old tasks still running. They stop first only if package stopfirst says so.
//
// If only its host names change, a task is not replaced. It takes the new version, and keeps the name as one of its FormerRoutes.
//
// A handover is not stored. Each answer follows from the versions and the tasks, so a new leader continues a handover.
// See docs/design/https.md#when-a-name-moves.
//
//mezzo:pure package
package sitehandover

import (
	"fmt"
	"maps"
	"slices"

	"mezzo/orchestrator/core/state"
	"mezzo/orchestrator/core/stopfirst"
)

// Handover lists the host names that a service must serve until their heirs do. It is valid until the model changes.
type Handover struct {
	service *state.Service
	names   []string         // sorted
	heirs   []*state.Service // of each name
}

// Of returns the handover of a service, which usually has no names.
func Of(s *state.Service) Handover {
	h := Handover{service: s}
	for _, name := range FormerNames(s) {
		isBackend := func(t *state.Task) bool { return serves(t) && t.HasName(name) }
		if heir := waitingHeir(s, name); heir != nil && slices.ContainsFunc(s.AllTasks(), isBackend) {
			h.names, h.heirs = append(h.names, name), append(h.heirs, heir)
		}
	}
	if h.IsPending() && slices.ContainsFunc(stopsWith(s), stopfirst.IsInTheWay) {
		return Handover{service: s}
	}
	return h
}

// FormerNames returns the host names that a service has given up, and that its reachable tasks still have. The result is sorted.
func FormerNames(s *state.Service) (names []string) {
	for _, v := range s.Versions {
		if v.Tasks == 0 || v == s.Current && !s.Removed {
			continue
		}
		isReachable := func(t *state.Task) bool { return t.Version == v && !t.Lost() }
		for _, name := range v.Spec.Task.Hosts() {
			if (s.Removed || !hasName(s.Current, name)) && slices.ContainsFunc(s.AllTasks(), isReachable) {
				names = append(names, name)
			}
		}
	}
	for _, sl := range s.Slots {
		for _, t := range sl.Tasks {
			for _, r := range t.FormerRoutes.Routes() {
				if (s.Removed || !hasName(s.Current, r.Name)) && !t.Lost() {
					names = append(names, r.Name)
				}
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func hasName(v *state.Version, name string) bool {
	return v != nil && slices.Contains(v.Spec.Task.Hosts(), name)
}

// serves reports whether visitors can get an answer from a task.
func serves(t *state.Task) bool { return t.Stays() && (t.Serving() || t.IsFallback()) }

// waitingHeir returns another service than s that should serve a name. It returns nil if there is none, or if one serves the name.
func waitingHeir(s *state.Service, name string) (heir *state.Service) {
	isServed := false
	works := func(t *state.Task) bool { return t.IsProven() && t.ConfirmedReady() && hasName(t.Version, name) }
	s.Store.EachService(func(other *state.Service) {
		if other != s && wants(other, name) {
			heir = other
			isServed = isServed || hasName(other.Current, name) && slices.ContainsFunc(other.AllTasks(), works)
		}
	})
	if isServed {
		return nil
	}
	return heir
}

// wants reports whether a service should run tasks with a name. If the update that gave it the name has been rolled back, it still
// counts for as long as the rest of that release stays in force. Otherwise the failure would end the site.
func wants(s *state.Service, name string) bool {
	if s.Removed || s.Stopped() {
		return false
	}
	if r := &s.Rollout; r.WentBack() && r.Release == s.Parent.Release && hasName(s.Version(r.Version), name) {
		return true
	}
	return hasName(s.Current, name) && (s.Replicas > 0 || s.Current.Spec.Global)
}

// stopsWith returns a service, and the removed services that stop only after it.
func stopsWith(s *state.Service) []*state.Service {
	all := []*state.Service{s}
	for i := 0; i < len(all) && s.Removed; i++ {
		for _, other := range s.Parent.Sorted() {
			if other.Removed && all[i].DependsOn(other) && !slices.Contains(all, other) {
				all = append(all, other)
			}
		}
	}
	return all
}

// IsPending reports whether the service must keep serving a name.
func (h Handover) IsPending() bool { return len(h.names) > 0 }

// Needs reports whether a task serves one of the names.
func (h Handover) Needs(t *state.Task) bool {
	return slices.ContainsFunc(h.names, t.HasName) && serves(t)
}

// MayDelayUpdate reports whether the handover is pending, and the service's own update may wait for its end, instead of stopping
// the old tasks first. It may not if an heir could wait for that update in turn, as when the heir depends on the service, or
// when two services swap their names.
func (h Handover) MayDelayUpdate() bool {
	for _, heir := range h.heirs {
		for _, name := range append(heir.AllDependencies(state.MaxServices), heir.Name) {
			if s := heir.Parent.Services[name]; s.Exists() && len(FormerNames(s)) > 0 {
				return false
			}
		}
	}
	return h.IsPending()
}

// DelayUpdate keeps the service's rollout from failing while it waits for an heir, which has its own deadline.
func (h Handover) DelayUpdate() {
	if slices.ContainsFunc(h.heirs, func(heir *state.Service) bool { return heir.Rollout.InProgress() }) {
		h.service.RestartDeadline()
	}
}

// Explain describes the handover for the service's status, or returns "" if it is not pending.
func (h Handover) Explain() string {
	if !h.IsPending() {
		return ""
	}
	return fmt.Sprintf("its old tasks serve %s until %s does", h.names[0], h.heirs[0].Title())
}

// Watcher has a service reconciled when other services change its handover. The zero value is ready to use.
type Watcher struct {
	pending map[*state.Service]outcome // as of each service's last reconciliation
}

// outcome is what a service's controller takes from a Handover.
type outcome struct {
	names    int
	mayDelay bool
}

func outcomeOf(s *state.Service) outcome {
	h := Of(s)
	return outcome{len(h.names), h.MayDelayUpdate()}
}

// Watch notes the handover of a service that has just been reconciled.
func (w *Watcher) Watch(s *state.Service) {
	now := outcomeOf(s)
	if now.names == 0 {
		delete(w.pending, s)
		return
	}
	if w.pending == nil {
		w.pending = map[*state.Service]outcome{}
	}
	w.pending[s] = now
}

// Wake marks the services dirty whose handover has changed. An update that has waited gets its whole deadline again.
func (w *Watcher) Wake() {
	for _, s := range slices.SortedFunc(maps.Keys(w.pending), state.CompareServices) {
		if before := w.pending[s]; outcomeOf(s) != before {
			if before.mayDelay && s.Rollout.InProgress() {
				s.RestartDeadline()
			}
			s.MarkDirty()
		}
	}
}
