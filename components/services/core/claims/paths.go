package claims

import (
	"fmt"
	"path"
	"slices"
	"strings"

	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/components/services/core/state"
)

// The core does not know where a program looks for its data. So a plan asks whenever a path that has shown some data no longer does,
// also if the service keeps the volume. These questions offer no way to keep the data, because that would be a guess.

// isBelow reports whether the mount point of m lies inside that of parent.
func isBelow(m, parent spec.Mount) bool {
	return parent.Target != "" && strings.HasPrefix(m.Target, parent.Target+"/")
}

// askOnce asks a question about a path of a service, unless it has been asked for another replica. It reports whether the user agrees.
func (c *Change) askOnce(q api.DataQuestion, target string) bool {
	key := q.Service + " " + target
	if c.posed[key] {
		return c.Choice.Leave
	}
	c.posed[key] = true
	return c.Ask(q) != ""
}

// askIfCovered asks about each new mount below a row that keeps its data. Configuration, which is read-only, needs no question.
func (c *Change) askIfCovered(l loss) {
	was := l.was
	key := "below " + was.Title() + " " + was.Mount.Target
	if was.Mount.ReadOnly || c.posed[key] { // All replicas have the same mounts.
		return
	}
	c.posed[key] = true
	for _, m := range l.heirs[0].Mounts {
		if m.ReadOnly || m.Kind == spec.BundleMount || !isBelow(m, was.Mount) {
			continue
		}
		covers := func(old spec.Mount) bool {
			return isBelow(old, was.Mount) && (old.Target == m.Target || isBelow(m, old))
		}
		subpath := path.Join(was.Mount.Subpath, m.Target[len(was.Mount.Target)+1:])
		same := m.Kind == spec.VolumeMount && m.Source == l.heirs[0].Mount.Source && m.Subpath == subpath
		if same || slices.ContainsFunc(was.Mounts, covers) {
			continue
		}
		c.askOnce(api.DataQuestion{
			Kind: api.LeavesData, Service: l.heirs[0].Service, Volume: l.data.Name, Leave: "cover that directory",
			Text: fmt.Sprintf("%s may start EMPTY in %s: a new mount covers what %s has there", l.heirs[0].Service, m.Target, l.where()),
		}, m.Target)
	}
}

// askIfMoved asks if the data of a row gets another mount point, and reports whether it does. next is the new spec of the row's
// service. If it is nil, any new service may be that one.
func (c *Change) askIfMoved(l loss, next *spec.Service) (moved bool) {
	for _, claims := range c.after {
		if next != nil && claims.Service != next.Name || next == nil && !c.isNew(claims.Service) {
			continue
		}
		var targets []string
		for _, m := range claims.Mounts {
			heir, ok := heirAt(claims, m, l.was)
			if ok && state.WritesToVolume(m) && c.lookup(heir.Name) == l.data {
				targets = append(targets, m.Target)
			}
		}
		if len(targets) == 0 || slices.Contains(targets, l.was.Mount.Target) {
			continue
		}
		moved = true
		c.askOnce(api.DataQuestion{
			Kind: api.LeavesData, Service: claims.Service, Volume: l.data.Name, Leave: "mount it there",
			Text: fmt.Sprintf("%s would get volume %s in %s instead of %s; if its program still uses that path, it starts EMPTY",
				claims.Service, l.data.CurrentName(), targets[0], l.was.Mount.Target),
		}, l.was.Mount.Target)
	}
	return moved
}

// askIfRenamed asks if a new service with an empty volume may be that of a row, which this file is the first to lack.
func (c *Change) askIfRenamed(l loss) {
	isEmpty := func(m spec.Mount) bool {
		return state.WritesToVolume(m) && !c.lookup(spec.ForSlot(m.Source, 1)).HasData()
	}
	i := slices.IndexFunc(c.after, func(claims *state.Claims) bool {
		return c.isNew(claims.Service) && slices.ContainsFunc(claims.Mounts, isEmpty)
	})
	if i < 0 || c.File == nil || l.data.Dropped {
		return
	}
	q := api.DataQuestion{
		Kind: api.StartsEmpty, Service: c.after[i].Service, Volume: l.data.Name, Leave: "start empty, and leave that data where it is",
		Text: fmt.Sprintf("if %s is the new name of %s, it would start EMPTY; the data in %s stays in %s. To keep it, "+
			"rename one thing at a time", c.after[i].Service, l.was.Service, l.was.Mount.Target, l.where()),
	}
	if c.askOnce(q, l.was.Title()) {
		c.leave(l)
	}
}
