package containerizer

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/containerd/v2/pkg/oci"
	specs "github.com/opencontainers/runtime-spec/specs-go"

	"mezzo/containerizer/settings"
)

// The types of package settings, under the names that the users of a Spec know.
type (
	Settings = settings.Settings
	Rlimit   = settings.Rlimit
	Tmpfs    = settings.Tmpfs
	Device   = settings.Device
	DNS      = settings.DNS
)

// validateSettings checks the settings that would otherwise fail later, with an error that is hard to understand.
func validateSettings(s *Settings) error {
	for _, t := range s.Tmpfs {
		if !cleanAbs(t.Target) || t.Target == "/" || inKernelDir(t.Target) && t.Target != shmPath {
			return invalid("tmpfs target %q: want a clean absolute path outside /proc, /sys and /dev", t.Target)
		}
	}
	for _, l := range s.Rlimits {
		if l.Soft > l.Hard {
			return invalid("%s: the soft limit %d is above the hard limit %d: lower it", l.Type, l.Soft, l.Hard)
		}
	}
	if s.ShmBytes < 0 {
		return invalid("the size of /dev/shm must not be negative, got %d bytes", s.ShmBytes)
	}
	return nil
}

const shmPath = "/dev/shm"

// applySettings writes the Settings of s into the OCI spec o.
func (c *Containerizer) applySettings(ctx context.Context, s *Spec, o *specs.Spec) error {
	// Drop the limits that containerd's library sets by default.
	o.Process.Rlimits = nil
	for _, l := range s.Rlimits {
		o.Process.Rlimits = append(o.Process.Rlimits, specs.POSIXRlimit{Type: l.Type, Soft: l.Soft, Hard: l.Hard})
	}
	if s.ShmBytes > 0 {
		for i, m := range o.Mounts {
			if m.Destination == shmPath {
				isSize := func(option string) bool { return strings.HasPrefix(option, "size=") }
				options := slices.DeleteFunc(slices.Clone(m.Options), isSize)
				o.Mounts[i].Options = append(options, "size="+strconv.FormatInt(s.ShmBytes, 10))
			}
		}
	}
	for _, t := range s.Tmpfs {
		mountBeforeSandbox(s, o, specs.Mount{
			Destination: t.Target, Type: "tmpfs", Source: "tmpfs",
			Options: append([]string{"nosuid", "nodev", "noexec"}, t.Options...),
		})
	}
	if s.ReadOnlyRoot {
		o.Root.Readonly = true
	}
	if len(s.Sysctls) > 0 {
		o.Linux.Sysctl = maps.Clone(s.Sysctls)
	}
	if s.NoNetwork {
		o.Linux.Namespaces = append(o.Linux.Namespaces, specs.LinuxNamespace{Type: specs.NetworkNamespace})
	}
	var edits []oci.SpecOpts
	for _, d := range s.Devices {
		edits = append(edits, oci.WithDevices(d.Source, d.Target, d.Access))
	}
	if s.Privileged {
		edits = append(edits, oci.WithHostDevices, oci.WithAllDevicesAllowed, oci.WithWriteableSysfs, oci.WithWriteableCgroupfs)
	}
	for _, edit := range edits {
		if err := edit(ctx, nil, nil, o); err != nil {
			return invalid("devices: %v", err)
		}
	}
	return nil
}

// mountBeforeSandbox inserts m before the mounts of the sandbox and the volumes. Their targets may be
// inside m's, and m would hide them if it came later.
func mountBeforeSandbox(s *Spec, o *specs.Spec, m specs.Mount) {
	// With an image, the sandbox is mounted at SandboxPath. Without one, it keeps its host path.
	sandboxIndex := slices.IndexFunc(o.Mounts, func(m specs.Mount) bool {
		return m.Destination == SandboxPath && s.Image != "" || m.Destination == s.sandboxTop() && s.Image == ""
	})
	if sandboxIndex < 0 {
		sandboxIndex = len(o.Mounts)
	}
	o.Mounts = slices.Insert(o.Mounts, sandboxIndex, m)
}
