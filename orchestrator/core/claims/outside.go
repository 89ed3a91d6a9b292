package claims

import (
	"fmt"
	"path"
	"slices"
	"strings"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/shares"
	"mezzo/orchestrator/core/state"
)

// askAboutOutside asks before another mount replaces a host path or a share to which a service may have written. mezzo
// does not manage that data, so it can't offer --keep-data. A mount that is only removed needs no question, because
// many of these mounts are sockets or log directories.
func (c *Change) askAboutOutside(next *spec.Service) {
	if len(next.Task.Mounts) == 0 {
		return
	}
	for _, was := range c.usedMounts(next) {
		if !state.WritesToPath(was) && !state.WritesToShare(was) {
			continue
		}
		if m, ok := replacementOf(was, next.Task.Mounts); ok {
			c.askOnce(api.DataQuestion{
				Kind: api.LeavesData, Service: next.Name, Leave: "leave that data where it is",
				Text: fmt.Sprintf("%s would get other data in %s, which may be EMPTY; its data stays in %s", next.Name, m.Target, locationOf(was)),
			}, m.Target)
		}
	}
}

// leavesHostPath reports whether the service with these claims may have written to a host path that no service of the file mounts.
func (c *Change) leavesHostPath(before *state.Claims) bool {
	mounted := map[string]bool{}
	for _, next := range c.Next {
		for _, m := range next.Task.Mounts {
			mounted[locationOf(m)] = true
		}
	}
	isLeft := func(m spec.Mount) bool { return state.WritesToPath(m) && !mounted[locationOf(m)] }
	return slices.ContainsFunc(before.Mounts, isLeft) && c.Store.Volumes[state.HostPathsName(before.Project, before.Service)].HasData()
}

// replacementOf returns the mount that shows other files than was does at the same mount point, if there is one.
func replacementOf(was spec.Mount, mounts []spec.Mount) (spec.Mount, bool) {
	for _, m := range mounts {
		if m.Target == was.Target && locationOf(m) != locationOf(was) {
			return m, true
		}
	}
	return spec.Mount{}, false
}

// locationOf returns the directory that a mount shows. A host path keeps its location when agents begin to share it.
func locationOf(m spec.Mount) string {
	return path.Join(strings.TrimPrefix(m.Source, shares.PathPrefix), m.Subpath)
}

// usedMounts returns the mounts with which the service of next has last run. It omits a mount if the current version
// already replaces it in the same way as next does, because a user has agreed to that.
func (c *Change) usedMounts(next *spec.Service) (all []spec.Mount) {
	s := c.Store.Service(c.project(), next.Name)
	if s == nil {
		if down := c.Store.ClaimsOfService(c.project(), next.Name); down != nil {
			return down.Mounts
		}
		return nil
	}
	for _, v := range usedVersions(s) {
		for _, was := range v.Spec.Task.Mounts {
			current, replaced := replacementOf(was, s.Current.Spec.Task.Mounts)
			if _, replacedAgain := replacementOf(current, next.Task.Mounts); !replaced || replacedAgain || v.Number > s.CurrentNumber {
				all = append(all, was)
			}
		}
	}
	return all
}

// usedVersions returns the versions after the stable one that may have started, or else the stable version, if any. It
// includes a version that restored masters have adopted, but no version from which the service was rolled back.
func usedVersions(s *state.Service) (all []*state.Version) {
	started := s.VersionsRun()
	for _, launched := range s.Ahead { // The order does not matter.
		started = append(started, launched)
	}
	for _, v := range s.Versions {
		if v.Number > s.StableNumber && (v.Number <= s.CurrentNumber || v.IsPlaceholder()) && slices.Contains(started, v.Number) {
			all = append(all, v)
		}
	}
	if stable := s.Stable(); len(all) == 0 && stable != nil {
		all = append(all, stable)
	}
	return all
}
