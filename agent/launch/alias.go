package launch

import (
	"path"
	"slices"
	"strings"

	"mezzo/containerizer"
)

// A volume's source can be a path in a sandbox, and another volume can be mounted at that path. We call the
// first one an alias. Marathon uses an alias to put a persistent volume at an absolute path:
//
//	persistent volume    container_path: pgdata
//	alias                host_path: pgdata, container_path: /var/lib/postgresql/data
//
// Mesos mounts persistent volumes into the sandbox on the host, so the alias finds the volume there. mezzo
// mounts them only in the container, so that removing a sandbox can never delete a volume's data. This
// file therefore gives each alias the source of the volume that it refers to.

// maxAliasMounts bounds the mounts that the aliases of one container result in. An alias of a directory
// repeats all mounts below it, so a chain of aliases could multiply them.
const maxAliasMounts = 1024

// relativeTo returns p relative to dir, and whether p is dir or below it. It returns "" for dir itself.
func relativeTo(dir, p string) (rel string, ok bool) {
	rest, ok := strings.CutPrefix(p, dir)
	return strings.TrimPrefix(rest, "/"), ok && (rest == "" || rest[0] == '/')
}

// overlap reports whether two clean paths are equal, or one is below the other.
func overlap(a, b string) bool {
	_, aContainsB := relativeTo(a, b)
	_, bContainsA := relativeTo(b, a)
	return aContainsB || bContainsA
}

// redirect returns the mounts that make alias show what is at the path source, given that others are
// mounted. The first replaces alias. The rest repeat the mounts below source. A mount is read-only if the
// alias or the original is.
func redirect(alias containerizer.Mount, source string, others []containerizer.Mount) []containerizer.Mount {
	result := []containerizer.Mount{alias}
	deepest := "" // target of the mount that result[0] comes from
	for _, m := range others {
		m.ReadOnly = m.ReadOnly || alias.ReadOnly
		if rel, ok := relativeTo(m.Target, source); ok && len(m.Target) > len(deepest) {
			deepest = m.Target
			m.Target = alias.Target
			m.Subpath = path.Join(m.Subpath, rel)
			m.CopyFromImage = m.CopyFromImage && rel == ""
			result[0] = m
		} else if rel, ok := relativeTo(source, m.Target); ok && rel != "" {
			m.Target = path.Join(alias.Target, rel)
			result = append(result, m)
		}
	}
	return result
}

// aliases resolves the aliases among the mounts of one container.
type aliases struct {
	plan *Plan
	// resolved has the replacements for each mount, by its index. An entry is nil while it is computed.
	resolved map[int][]containerizer.Mount
	count    int // number of mounts that aliases have resulted in
}

// resolveAliases replaces the aliases among the mounts of p, in whatever order they were declared. It adds
// the sources that remain in the sandbox to p.Dirs.
func (p *Plan) resolveAliases() error {
	a := aliases{plan: p, resolved: make(map[int][]containerizer.Mount)}
	var declared, repeated []containerizer.Mount
	for i := range p.Spec.Mounts {
		mounts, err := a.resolve(i)
		if err != nil {
			return err
		}
		declared = append(declared, mounts[0])
		repeated = append(repeated, mounts[1:]...)
	}
	p.Spec.Mounts = declared
	for _, m := range repeated {
		if !p.hasMountAt(m.Target) {
			p.Spec.Mounts = append(p.Spec.Mounts, m)
		}
	}
	for i := range p.Spec.Mounts {
		m := &p.Spec.Mounts[i]
		if dir, ok := relativeTo(p.Spec.Sandbox, m.Source); ok && dir != "" {
			p.Dirs = append(p.Dirs, path.Join(dir, m.Subpath))
			m.Source, m.Subpath = path.Join(m.Source, m.Subpath), ""
		} else if dir, ok := relativeTo(p.groupSandbox, m.Source); ok && p.groupSandbox != "" {
			// No task can replace a directory directly in the group's sandbox, but a task can plant a symlink below one.
			// The containerizer follows no symlink of a Subpath out of its Source.
			top, rest, _ := strings.Cut(dir, "/")
			m.Source, m.Subpath = path.Join(p.groupSandbox, top), path.Join(rest, m.Subpath)
		}
	}
	return nil
}

// resolve returns the mounts that replace mount i.
func (a *aliases) resolve(i int) ([]containerizer.Mount, error) {
	s := &a.plan.Spec
	m := s.Mounts[i]
	if mounts, seen := a.resolved[i]; seen && mounts == nil {
		return nil, invalid("volume at %q: its source leads back to itself through other volumes", m.Target)
	} else if seen {
		return mounts, nil
	}
	source, others := m.Source, a.plan.groupMounts
	if rel, ok := relativeTo(s.Sandbox, m.Source); ok {
		if len(a.resolved) >= maxAliasMounts {
			return nil, errTooManyAliases
		}
		a.resolved[i] = nil
		source, others = path.Join(sandboxInContainer(s), rel), nil
		for j, other := range s.Mounts {
			// A mount above the sandbox, such as /tmp, does not change what is in the sandbox.
			if _, ok := relativeTo(sandboxInContainer(s), other.Target); !ok || j == i || !overlap(source, other.Target) {
				continue
			}
			mounts, err := a.resolve(j)
			if err != nil {
				return nil, err
			}
			others = append(others, mounts...)
		}
	} else if _, ok := relativeTo(a.plan.groupSandbox, m.Source); !ok || len(others) == 0 {
		return []containerizer.Mount{m}, nil
	}
	a.resolved[i] = redirect(m, source, others)
	a.count += len(a.resolved[i])
	if a.count > maxAliasMounts {
		return nil, errTooManyAliases
	}
	return a.resolved[i], nil
}

var errTooManyAliases = invalid("container.volumes: the volumes with a source in a sandbox need more than %d mounts", maxAliasMounts)

// hasMountAt reports whether p mounts something at target.
func (p *Plan) hasMountAt(target string) bool {
	return slices.ContainsFunc(p.Spec.Mounts, func(m containerizer.Mount) bool { return m.Target == target })
}

// sandboxInContainer returns the path at which a container sees its sandbox.
func sandboxInContainer(s *containerizer.Spec) string {
	if s.Image == "" {
		return s.Sandbox
	}
	return containerizer.SandboxPath
}
