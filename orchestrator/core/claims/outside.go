package claims

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/shares"
	"mezzo/orchestrator/core/state"
)

// askAboutOutside applies the rule of mounts.go to host paths and shares. mezzo does not manage these files, so it
// assumes that a writable mount has data, and can't offer --keep-data. used contains the mounts with which the service
// of before has run.
func (c *Change) askAboutOutside(before *state.Claims, used []spec.Mount, successors []*state.Claims) {
	for _, was := range used {
		keeps := func(after *state.Claims) bool { return isSameOutside(mountAt(after.Mounts, was.Target), was) }
		if !state.WritesToPath(was) && !state.WritesToShare(was) {
			continue
		}
		if i := slices.IndexFunc(successors, keeps); i >= 0 {
			c.noteTakeover(takeover{state.Claim{Claims: before, Mount: was}, successors[i].Service, "", locationOf(was)})
			current := cmp.Or(c.Store.ClaimsOfService(before.Project, before.Service), before)
			if !slices.Equal(current.Mounts, successors[i].Mounts) {
				c.askAboutCovers(state.Claim{Claims: successors[i], Mount: was}, slices.Concat(used, current.Mounts), "", locationOf(was))
			}
			continue
		}
		q := api.DataQuestion{Kind: api.LeavesData, Service: before.Service, Leave: leaveText}
		q.Text = fmt.Sprintf("%s data in %s, which stays in %s", c.describeLoser(state.Claim{Claims: before}), was.Target, locationOf(was))
		switch m := mountAt(successors[0].Mounts, was.Target); {
		case c.isReplaced(before) || m.Target == "":
		case locationOf(m) == locationOf(was):
			q.Text, q.Leave = describeReadOnly(before.Service, locationOf(was), was.Target), readOnlyText
		default:
			q.Text = fmt.Sprintf("%s would get other data in %s, which may be EMPTY; its data stays in %s",
				before.Service, m.Target, locationOf(was))
		}
		c.askOnce(q, was.Target)
	}
}

// mountAt returns the mount with a mount point, or the zero Mount.
func mountAt(mounts []spec.Mount, target string) spec.Mount {
	if i := slices.IndexFunc(mounts, func(m spec.Mount) bool { return m.Target == target }); i >= 0 {
		return mounts[i]
	}
	return spec.Mount{}
}

// isSameOutside reports whether two mounts show the same directory, and either both or neither can write to it.
func isSameOutside(a, b spec.Mount) bool {
	return locationOf(a) == locationOf(b) && a.ReadOnly == b.ReadOnly
}

// locationOf returns the directory that a mount shows. A host path keeps its location when agents begin to share it.
func locationOf(m spec.Mount) string {
	return path.Join(strings.TrimPrefix(m.Source, shares.PathPrefix), m.Subpath)
}

// usedMounts returns the mounts with which the service of after has last run. It omits a mount if the current version
// already replaces it in the same way as after does, because a user has agreed to that.
func (c *Change) usedMounts(after *state.Claims) (all []spec.Mount) {
	s := c.Store.Service(c.project(), after.Service)
	if s == nil {
		if down := c.Store.ClaimsOfService(c.project(), after.Service); down != nil {
			return down.Mounts
		}
		return nil
	}
	for _, v := range usedVersions(s) {
		for _, was := range v.Spec.Task.Mounts {
			current := mountAt(s.Current.Spec.Task.Mounts, was.Target)
			if isSameOutside(current, was) || !isSameOutside(current, mountAt(after.Mounts, was.Target)) || v.Number > s.CurrentNumber {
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
