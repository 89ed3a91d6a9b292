package containerizer

import (
	"context"
	"fmt"
	"os"
	"path"
	"slices"

	"github.com/containerd/containerd/v2/core/containers"
	"github.com/containerd/containerd/v2/pkg/oci"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	specs "github.com/opencontainers/runtime-spec/specs-go"
)

// newSpec returns the OCI spec of a container before the isolators edit it: what the container
// sees and runs. What it may do and use is up to the isolators.
//
// ctx has containerd's namespace, which the library uses in the cgroup's path. s and opened come
// from openSources, and the runtime will find the sources of mounts in from.
func newSpec(
	ctx context.Context, s *Spec, opened sources, from pins, config *ocispec.ImageConfig, acct account, hidden []string,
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
	o.Process.Args, o.Process.Env, o.Process.Cwd = args, environ(s, config, acct.home), cwd
	o.Process.User = acct.User
	if s.TTY != nil {
		o.Process.Terminal = true
		o.Process.ConsoleSize = &specs.Box{Height: uint(s.TTY.Rows), Width: uint(s.TTY.Columns)}
	}
	o.Linux.Namespaces = slices.DeleteFunc(o.Linux.Namespaces, func(n specs.LinuxNamespace) bool {
		return n.Type == specs.NetworkNamespace // it is the host's
	})
	o.Linux.MaskedPaths = append(o.Linux.MaskedPaths, maskedIn(s, hidden)...)
	o.Mounts, err = mounts(s, opened, from, o.Mounts, hidden)
	return o, err
}

// mounts returns the container's mounts: the kernel's file systems, the sandbox, the files for
// name resolution, and those of the Spec.
func mounts(s *Spec, opened sources, from pins, defaults []specs.Mount, hidden []string) ([]specs.Mount, error) {
	// The library's empty /run would hide files that the image or the host has there.
	list := slices.DeleteFunc(defaults, func(m specs.Mount) bool { return m.Destination == "/run" })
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
	} else {
		for _, file := range []string{"/etc/resolv.conf", "/etc/hosts"} {
			if _, err := os.Stat(file); err == nil {
				list = append(list, bind(file, file, true))
			}
		}
	}
	if s.Image == "" {
		return append(list, onHost(s, opened, from)...), nil
	}
	if n := len(s.Mounts); n < len(opened) {
		list = append(list, bindAsIs(from.at(n), SandboxPath))
	} else {
		list = append(list, bind(s.Sandbox, SandboxPath, false))
	}
	for i, m := range s.Mounts {
		list = append(list, bindAsIs(from.at(i), m.Target))
	}
	return list, nil
}

// onHost returns the mounts of the sandbox and of the Spec for a container without an image. The
// sources in from have the right mode already, and contain those that are nested in them (see
// nest).
func onHost(s *Spec, opened sources, from pins) (list []specs.Mount) {
	if len(opened) == len(s.Mounts) {
		list = append(list, bind(s.Sandbox, s.Sandbox, false))
	}
	for i, m := range opened {
		if m.in < 0 {
			list = append(list, bindAsIs(from.at(i), m.Target))
		}
	}
	return list
}

// bindAsIs returns a mount of what pins has bound, which has the right options already.
func bindAsIs(source, target string) specs.Mount {
	return specs.Mount{Destination: target, Type: "bind", Source: source, Options: []string{"rbind", "rprivate"}}
}

// coverSandboxes hides the sandboxes of others from a container without an image. An ordinary user could
// not even go through the directories above its own sandbox otherwise, since on the host only root can.
func (c *Containerizer) coverSandboxes(s *Spec, o *specs.Spec) {
	at := slices.IndexFunc(c.cfg.Sandboxes, func(dir string) bool { return isBelow(s.Sandbox, dir) })
	mounted := slices.ContainsFunc(o.Mounts, func(m specs.Mount) bool { return m.Destination == s.Sandbox })
	if s.Image != "" || at < 0 || !mounted { // not mounted by itself: it comes with the volume around it
		return
	}
	mountBeforeSandbox(s, o, specs.Mount{
		Destination: c.cfg.Sandboxes[at], Type: "tmpfs", Source: "tmpfs",
		Options: []string{"nosuid", "nodev", "noexec", "mode=0711", "size=64k"},
	})
}

// bind returns a mount of a file or directory with everything that is mounted in it. Setuid programs and
// devices in it have no effect.
func bind(source, target string, readOnly bool) specs.Mount {
	m := specs.Mount{Destination: target, Type: "bind", Source: source, Options: []string{"rbind", "rprivate", "nosuid", "nodev"}}
	if readOnly {
		m.Options = append(m.Options, "ro", "rro") // rro: and what is mounted below
	}
	return m
}

// maskedIn returns the paths at which the container would see hidden directories. The runtime
// covers them.
func maskedIn(s *Spec, hidden []string) []string {
	var masked []string
	for _, dir := range hidden {
		if s.Image == "" {
			masked = append(masked, dir)
		}
		for _, m := range s.Mounts {
			if within(dir, m.Source) {
				masked = append(masked, path.Join(m.Target, dir[len(m.Source):]))
			}
		}
	}
	return masked
}
