package containerizer

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/containerd/containerd/v2/core/containers"
	"github.com/containerd/containerd/v2/pkg/oci"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	specs "github.com/opencontainers/runtime-spec/specs-go"
)

// newSpec returns the base OCI spec of a container, which defines what the container sees and runs.
// The isolators add privileges and resource limits later.
//
// ctx must carry the containerd namespace, which becomes part of the cgroup path. s and opened come
// from openSources: opened[i] is the open source of s.Mounts[i], and the sandbox may follow as an
// extra element. The runtime will find source i at staging.mountPoint(i). hidden lists the host directories
// that no container may see.
func newSpec(
	ctx context.Context, s *Spec, opened sources, staging stagingDir, config *ocispec.ImageConfig, acct account, hidden []string,
) (*specs.Spec, error) {
	args, err := argv(s, config)
	if err != nil {
		return nil, err
	}
	cwd, err := workingDir(s, config)
	if err != nil {
		return nil, err
	}
	o, err := oci.GenerateSpec(ctx, nil, &containers.Container{ID: string(s.ID)})
	if err != nil {
		return nil, fmt.Errorf("make spec: %w", err)
	}
	o.Hostname = s.Hostname
	o.Process.Args = slices.Concat(s.Wrapper, args)
	o.Process.Env = environ(s, config, acct.home)
	o.Process.Cwd = cwd
	o.Process.User = acct.User
	if s.TTY != nil {
		o.Process.Terminal = true
		o.Process.ConsoleSize = &specs.Box{Height: uint(s.TTY.Rows), Width: uint(s.TTY.Columns)}
	}
	o.Linux.Namespaces = slices.DeleteFunc(o.Linux.Namespaces, func(n specs.LinuxNamespace) bool {
		return n.Type == specs.NetworkNamespace // share the host's network
	})
	o.Linux.MaskedPaths = append(o.Linux.MaskedPaths, maskedPaths(s, opened, hidden)...)
	o.Mounts, err = mounts(s, opened, staging, o.Mounts, hidden)
	return o, err
}

// maxTerminals is the number of pseudoterminals that a container can have. All come from one table of the kernel.
const maxTerminals = 256

// mounts returns the container's mounts: the kernel's file systems, the sandbox, and those of the Spec.
func mounts(s *Spec, opened sources, staging stagingDir, defaults []specs.Mount, hidden []string) ([]specs.Mount, error) {
	// containerd's default tmpfs on /run would hide the files that the image or the host has there.
	list := slices.DeleteFunc(defaults, func(m specs.Mount) bool { return m.Destination == "/run" })
	for i, m := range list {
		if m.Type == "devpts" {
			list[i].Options = append(slices.Clip(m.Options), fmt.Sprint("max=", maxTerminals))
		}
	}
	list = append(list, specs.Mount{
		Destination: "/sys/fs/cgroup", Type: "cgroup", Source: "cgroup",
		Options: []string{"ro", "nosuid", "noexec", "nodev"},
	})
	if s.Image == "" {
		host, err := hostMounts(hidden)
		if err != nil {
			return nil, err
		}
		// The kernel's file systems come later, so that they cover the host's.
		list = append(host, list...)
		return append(list, mountsWithoutImage(s, opened, staging)...), nil
	}
	// The sandbox is normally mounted by its path. In a user namespace it needs an idmapped mount,
	// so it is staged like the other sources (see mapUsers).
	if i := opened.sandboxIndex(); i >= 0 {
		list = append(list, bindAsIs(staging.mountPoint(i), SandboxPath))
	} else {
		list = append(list, bind(s.Sandbox, SandboxPath))
	}
	for i, m := range s.Mounts {
		list = append(list, bindAsIs(staging.mountPoint(i), m.Target))
	}
	return list, nil
}

// mountsWithoutImage returns the sandbox mount and the Spec's mounts for a container without an
// image. It omits a nested mount, such as /data/cache below /data, because the runtime would create
// its mount point on the host. stagingDir.bind mounts it inside its parent instead (see nest).
func mountsWithoutImage(s *Spec, opened sources, staging stagingDir) (list []specs.Mount) {
	// The sandbox is in opened if it contains another mount or lies inside one. Otherwise mount it by its path.
	if opened.sandboxIndex() < 0 {
		list = append(list, bind(s.Sandbox, s.Sandbox))
	}
	for i, m := range opened {
		if m.parent < 0 { // not nested
			list = append(list, bindAsIs(staging.mountPoint(i), m.Target))
		}
	}
	return list
}

// orderMounts sorts the volumes and tmpfs mounts of a container with an image so that none hides another:
// /data comes before /data/cache, in whatever order they were declared. Without an image, nest does that.
func orderMounts(s *Spec, o *specs.Spec) {
	if s.Image == "" {
		return
	}
	targets := []string{SandboxPath}
	for _, m := range s.Mounts {
		targets = append(targets, m.Target)
	}
	for _, t := range s.Tmpfs {
		targets = append(targets, t.Target)
	}
	// The runtime's own mounts have the rank 0, and so does the sandbox unless a tmpfs is above it.
	rank := make(map[string]int)
	for _, target := range targets {
		rank[target] = strings.Count(target, "/")
	}
	if !slices.ContainsFunc(s.Tmpfs, func(t Tmpfs) bool { return within(SandboxPath, t.Target) }) {
		rank[SandboxPath] = 0
	}
	slices.SortStableFunc(o.Mounts, func(a, b specs.Mount) int { return rank[a.Destination] - rank[b.Destination] })
}

// bindAsIs returns a bind mount of a source in the staging directory (see stagingDir). It does not add
// options such as "ro", because the staged mount already has them.
func bindAsIs(source, target string) specs.Mount {
	return specs.Mount{Destination: target, Type: "bind", Source: source, Options: []string{"rbind", "rprivate"}}
}

// coverSandboxes hides other containers' sandboxes from a container without an image, by mounting an
// empty tmpfs over the directory that contains them. This also lets a non-root user reach its own
// sandbox, since on the host only root can traverse that directory.
func (c *Containerizer) coverSandboxes(s *Spec, o *specs.Spec) {
	dirIndex := slices.IndexFunc(c.cfg.Sandboxes, func(dir string) bool { return isBelow(s.Sandbox, dir) })
	if s.Image == "" && dirIndex >= 0 {
		coverAboveSandbox(s, o, c.cfg.Sandboxes[dirIndex])
	}
}

// coverAboveSandbox mounts an empty tmpfs over dir, which contains the sandbox of a container without an image.
func coverAboveSandbox(s *Spec, o *specs.Spec, dir string) {
	if !slices.ContainsFunc(o.Mounts, func(m specs.Mount) bool { return m.Destination == s.sandboxTop() }) {
		return // the sandbox is nested in a volume (see nest)
	}
	mountBeforeSandbox(s, o, specs.Mount{
		Destination: dir, Type: "tmpfs", Source: "tmpfs",
		Options: []string{"nosuid", "nodev", "noexec", "mode=0711", "size=64k"},
	})
}

// sandboxTop returns the target of the mount that brings the sandbox into a container without an image.
func (s *Spec) sandboxTop() string { return cmp.Or(s.Siblings, s.Sandbox) }

// bind returns a recursive bind mount of a directory, with nosuid and nodev.
func bind(source, target string) specs.Mount {
	return specs.Mount{Destination: target, Type: "bind", Source: source, Options: []string{"rbind", "rprivate", "nosuid", "nodev"}}
}

// bindFile is like bind, for a regular file. Nothing can be mounted below a file, so "ro" protects all of it.
// The recursive "rro" would add nothing, and crun fails on it for a file.
func bindFile(source, target string, readOnly bool) specs.Mount {
	m := bind(source, target)
	if readOnly {
		m.Options = append(m.Options, "ro")
	}
	return m
}

// maskedPaths returns the paths at which hidden directories would be visible in the container, so
// that the runtime can mask them.
func maskedPaths(s *Spec, opened sources, hidden []string) []string {
	var masked []string
	for _, dir := range hidden {
		if s.Image == "" {
			masked = append(masked, dir)
		}
		for i, m := range s.Mounts {
			if !within(dir, m.Source) {
				continue
			}
			covered := dir
			if opened[i].unmapped {
				covered = closedParent(m.Source, dir)
			}
			// For example, if /run is mounted at /m, the hidden /run/mezzo appears at /m/mezzo.
			masked = append(masked, path.Join(m.Target, covered[len(m.Source):]))
		}
	}
	return masked
}
