package speccheck

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	specs "github.com/opencontainers/runtime-spec/specs-go"

	"mezzo/api/mezzo/shares"
	"mezzo/api/wire/grant"
)

// mountOptions lists the known types of mounts, each with its known options, without their values. The
// options "suid", "dev" and "shared" are missing on purpose.
var mountOptions = map[string][]string{
	"bind":   {"bind", "rbind", "rprivate", "nosuid", "nodev", "noexec", "ro"},
	"tmpfs":  {"nosuid", "nodev", "noexec", "exec", "ro", "rw", "strictatime", "mode", "size", "uid", "gid"},
	"proc":   {"nosuid", "nodev", "noexec"},
	"mqueue": {"nosuid", "nodev", "noexec"},
	"devpts": {"nosuid", "noexec", "newinstance", "ptmxmode", "mode", "gid", "max"},
	"sysfs":  {"nosuid", "nodev", "noexec", "ro", "rw"},
	"cgroup": {"nosuid", "nodev", "noexec", "ro", "rw", "relatime"},
}

// kernelMounts has the only place for each file system of the kernel. Elsewhere, the masked and read-only
// paths would not apply to it.
var kernelMounts = map[string]string{
	"proc": "/proc", "mqueue": "/dev/mqueue", "devpts": "/dev/pts", "sysfs": "/sys", "cgroup": "/sys/fs/cgroup",
}

// mounts checks what the container can see of the host's files.
func (c checker) mounts() error {
	for _, m := range c.s.Mounts {
		if err := c.mount(m); err != nil {
			return err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(c.f.Staged)) {
		if err := c.source(c.f.Staged[name]); err != nil {
			return err
		}
	}
	for _, dir := range c.f.Hidden {
		if !HasImage(c.s) && !slices.Contains(c.s.Linux.MaskedPaths, dir) {
			return refuse("can see %s", dir)
		}
	}
	return nil
}

// mount checks one mount of the spec.
func (c checker) mount(m specs.Mount) error {
	if err := onlyFields(m, "Destination", "Type", "Source", "Options"); err != nil {
		return err
	}
	options, known := mountOptions[m.Type]
	if place, isKernel := kernelMounts[m.Type]; !known || isKernel && m.Destination != place {
		return refuse("mounts a file system of type %q at %q", m.Type, m.Destination)
	}
	for _, o := range m.Options {
		if name, _, _ := strings.Cut(o, "="); !slices.Contains(options, name) || strings.Contains(o, ",") {
			return refuse("mounts %q with the option %q", m.Destination, o)
		}
	}
	readOnly := slices.Contains(m.Options, "ro") && !slices.Contains(m.Options, "rw")
	if (m.Type == "sysfs" || m.Type == "cgroup") && !readOnly {
		return c.privileged("it can write %s", m.Destination)
	}
	_, staged := c.f.Staged[m.Source]
	isHostRoot := !HasImage(c.s) && m.Source == m.Destination // part of the host's files, which files has checked
	if m.Type != "bind" || staged || isHostRoot {
		return nil
	}
	return c.source(Source{Path: path.Clean(m.Source), ReadOnly: readOnly})
}

// OfHost reports whether a mount shows shared storage, or files of the host that the agent has not given to the container.
func (f Facts) OfHost(s Source) bool {
	contains := func(dir string) bool { return dir != "" && (s.Path == dir || strings.HasPrefix(s.Path, dir+"/")) }
	isLent := s.ReadOnly && (slices.Contains(f.Lent, s.Path) || slices.ContainsFunc(f.Bundles, contains))
	return s.Share || !isLent && !slices.ContainsFunc(f.Own, contains)
}

// source checks what a bind mount shows.
func (c checker) source(s Source) error {
	s.Share = false // Share has checked the permission for it
	if !c.f.OfHost(s) {
		return nil
	}
	return c.g.CheckHost(grant.Paths, fmt.Sprintf("it mounts the host's %.200q", s.Path))
}

// Share returns an errs.Forbidden unless a grant allows a share. Call it before mounting the share, because mounting
// makes the agent connect to its server.
func Share(g *grant.Grant, s shares.Share) error {
	return g.CheckHost(s.Name(), "it mounts that share")
}
