package core

import (
	"slices"
	"strings"

	"mezzo/api/errs"
	"mezzo/api/services/spec"
	"mezzo/api/shares"
)

// A share ties no service to an agent. Its writers run at most once by default (see spec.Service.IsAtMostOnce), so they move
// only after they have stopped, or were fenced.

// UseSharedPaths turns a submitted service's mounts of shared host paths into shares. declared lists the shared paths of
// all agents, as shares.Attribute does. Call it before the submission is planned.
func UseSharedPaths(c *Core, project string, next *spec.Service, declared string) {
	t := &next.Task
	var current []spec.Mount
	if s := c.service(project, next.Name); s != nil && s.current != nil {
		current = s.current.spec.Task.Mounts
	}
	for i, m := range t.Mounts {
		if m.Kind != spec.HostMount || m.TimeZone() {
			continue
		}
		name := shares.PathPrefix + m.Source
		// The path stays shared while all agents that declare it are away. Otherwise any empty directory would do.
		wasShared := slices.ContainsFunc(current, func(old spec.Mount) bool { return old.Source == name })
		if wasShared || shares.Root(declared, m.Source) != "" {
			t.Mounts[i].Kind, t.Mounts[i].Source = spec.ShareMount, name
		}
	}
}

// missingShare returns a shared path that a version mounts and an agent does not declare, or "".
func missingShare(v *version, n *node) string {
	for _, m := range v.spec.Task.Mounts {
		if path, ok := strings.CutPrefix(m.Source, shares.PathPrefix); ok && shares.Root(n.Attributes[shares.Attribute], path) == "" {
			return path
		}
	}
	return ""
}

// soleShare returns a share to which a service writes without expecting further writers, or "".
func soleShare(s *spec.Service) string {
	if i := slices.IndexFunc(s.Task.Mounts, writesToShare); i >= 0 && !s.Global && s.IsAtMostOnce() {
		return s.Task.Mounts[i].Source
	}
	return ""
}

func writesToShare(m spec.Mount) bool { return m.Kind == spec.ShareMount && !m.ReadOnly }

// removedShareWriters returns the tasks of removed services that write to the same files of a share as s. They may belong to
// s under its former name.
func removedShareWriters(s *service) (all []*task) {
	if soleShare(s.current.spec) == "" {
		return nil
	}
	shared := func(m spec.Mount) bool {
		same := func(own spec.Mount) bool {
			return writesToShare(own) && own.Source == m.Source && own.Subpath == m.Subpath
		}
		return writesToShare(m) && slices.ContainsFunc(s.current.spec.Task.Mounts, same)
	}
	s.core.eachService(func(other *service) {
		if !other.Removed || other == s {
			return
		}
		for _, sl := range other.slots {
			for _, t := range sl.Tasks {
				if soleShare(t.version.spec) != "" && slices.ContainsFunc(t.version.spec.Task.Mounts, shared) {
					all = append(all, t)
				}
			}
		}
	})
	return all
}

// releaseShares settles the services that may have waited for a task that has ended; see removedShareWriters.
func releaseShares(t *task) {
	if s := t.slot.service; s.Removed && soleShare(t.version.spec) != "" {
		s.core.eachServiceAndOneOff(func(other *service) {
			if slices.Contains(other.binders, t) {
				other.unsettle()
			}
		})
	}
}

// checkFailover refuses failover for a service that writes to no share. Its lease would only stop it, and never let it move.
func checkFailover(p *proposal, next *spec.Service) {
	if next.Task.Failover && !next.Task.WritesToShare() {
		p.refuse(errs.Invalid, next.Name, "failover is for a service that writes to NFS or to a path in the agents' --shared_paths; "+
			"for a volume, use `mezzo volumes protect --failover`")
	}
}
