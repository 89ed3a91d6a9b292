// Package edit provides the OCI spec edits that several isolators share. Every edit is idempotent.
//
//mezzo:pure package
package edit

import (
	"slices"

	specs "github.com/opencontainers/runtime-spec/specs-go"
)

// Linux returns the Linux part of a spec. It adds an empty one if there is none.
func Linux(s *specs.Spec) *specs.Linux {
	if s.Linux == nil {
		s.Linux = &specs.Linux{}
	}
	return s.Linux
}

// EnsureNamespace gives the container a new namespace of this kind. It does nothing if the spec
// already lists that kind, even if the entry joins an existing namespace.
func EnsureNamespace(s *specs.Spec, kind specs.LinuxNamespaceType) {
	l := Linux(s)
	has := func(n specs.LinuxNamespace) bool { return n.Type == kind }
	if !slices.ContainsFunc(l.Namespaces, has) {
		l.Namespaces = append(l.Namespaces, specs.LinuxNamespace{Type: kind})
	}
}

// SetMount adds m to the spec. It replaces a mount with the same destination.
func SetMount(s *specs.Spec, m specs.Mount) {
	same := func(o specs.Mount) bool { return o.Destination == m.Destination }
	if i := slices.IndexFunc(s.Mounts, same); i >= 0 {
		s.Mounts[i] = m
		return
	}
	s.Mounts = append(s.Mounts, m)
}
