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

// This file asks when a new mount hides a part of a volume that its service keeps. The question doesn't offer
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
// kept. For example, a new volume at /data/db hides the directory db of the volume at /data. A mount of the very
// directory that it covers needs no question.
func (c *Change) askIfCovered(l loss, kept state.Claim) {
	was := l.was
	key := "below " + was.Title() + " " + was.Mount.Target
	if c.posed[key] { // All replicas have the same mounts.
		return
	}
	c.posed[key] = true
	for _, m := range kept.Mounts {
		if !isBelow(m, was.Mount) {
			continue
		}
		covers := func(old spec.Mount) bool {
			return isBelow(old, was.Mount) && (old.Target == m.Target || isBelow(m, old))
		}
		subpath := path.Join(was.Mount.Subpath, m.Target[len(was.Mount.Target)+1:])
		same := m.Kind == spec.VolumeMount && m.Source == kept.Mount.Source && m.Subpath == subpath
		if same || slices.ContainsFunc(was.Mounts, covers) {
			continue
		}
		c.askOnce(api.DataQuestion{
			Kind: api.LeavesData, Service: kept.Service, Volume: c.resolve(was.Name), Leave: "cover that directory",
			Text: fmt.Sprintf("%s may start EMPTY in %s: a new mount covers what %s has there", kept.Service, m.Target, l.where()),
		}, m.Target)
	}
}
