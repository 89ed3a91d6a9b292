package claims

import (
	"fmt"
	"path"
	"slices"
	"strings"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/state"
)

// This file asks when a new mount hides a part of the data that its service keeps. The question doesn't offer
// --keep-data, because any repair would be a guess.

// isBelow reports whether the mount point of m lies inside that of parent.
func isBelow(m, parent spec.Mount) bool {
	return parent.Target != "" && strings.HasPrefix(m.Target, parent.Target+"/")
}

// askOnce asks a question about the path target of a service. It adds the question only once, although all replicas
// of the service raise it.
func (c *Change) askOnce(q api.DataQuestion, target string) {
	if key := q.Service + " " + target; !c.posed[key] {
		c.posed[key] = true
		c.Ask(q)
	}
}

// askIfCovered asks about each new mount that hides a part of a writable volume which the service keeps as the row
// kept. For example, a new volume at /data/db hides the directory db of the volume at /data.
func (c *Change) askIfCovered(l loss, kept state.Claim) {
	key := "below " + l.was.Title() + " " + l.was.Mount.Target
	if c.posed[key] { // All replicas have the same mounts.
		return
	}
	c.posed[key] = true
	c.askAboutCovers(kept, l.was.Mounts, c.resolve(l.was.Name), l.where())
}

// askAboutCovers asks about each mount of a service that lies inside the mount of kept, unless one of the earlier mounts
// has hidden that directory already. A mount of the very directory that it covers needs no question. volume is the own
// name of the covered volume, or "" for a host path or a share. where describes the covered data for the question.
func (c *Change) askAboutCovers(kept state.Claim, earlier []spec.Mount, volume, where string) {
	outer := kept.Mount
	for _, m := range kept.Mounts {
		if !isBelow(m, outer) {
			continue
		}
		covers := func(old spec.Mount) bool {
			return isBelow(old, outer) && (old.Target == m.Target || isBelow(m, old))
		}
		same := m.Source != "" && locationOf(m) == path.Join(locationOf(outer), m.Target[len(outer.Target):])
		if same || slices.ContainsFunc(earlier, covers) {
			continue
		}
		c.askOnce(api.DataQuestion{
			Kind: api.LeavesData, Service: kept.Service, Volume: volume, Leave: "cover that directory",
			Text: fmt.Sprintf("%s may start EMPTY in %s: a new mount covers what %s has there", kept.Service, m.Target, where),
		}, m.Target)
	}
}
