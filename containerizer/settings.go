package containerizer

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/containerd/v2/pkg/oci"
	specs "github.com/opencontainers/runtime-spec/specs-go"

	"mezzo/containerizer/etcfiles"
)

// Settings are the less common options of a container. The zero value of each field selects the default.
type Settings struct {
	Rlimits  []Rlimit `json:",omitempty"` // process limits; each replaces the default of its type
	ShmBytes int64    `json:",omitempty"` // size of /dev/shm; 0: 64 MiB
	Tmpfs    []Tmpfs  `json:",omitempty"` // in-memory file systems to mount; only for containers with an image

	ReadOnlyRoot bool              `json:",omitempty"` // make the root read-only, as it always is without an image
	Sysctls      map[string]string `json:",omitempty"` // kernel parameters; runc rejects those that are not per namespace
	NoNetwork    bool              `json:",omitempty"` // use a new network namespace that has only the loopback device

	CPUs string `json:",omitempty"` // the only CPUs on which it may run, such as "0-3,8"

	Init *bool `json:",omitempty"` // whether an init is PID 1; nil: see initMode

	Groups []string `json:",omitempty"` // supplementary groups of the container's user, by name or number

	Wrapper           []string `json:",omitempty"` // words put before the command line, including the image's ENTRYPOINT
	DefaultWorkingDir string   `json:",omitempty"` // where the command starts if the image has no WORKDIR
	UnsetEnv          []string `json:",omitempty"` // names of the image's variables that the container does not get

	Domain string   `json:",omitempty"` // follows the host name in /etc/hosts
	Hosts  []string `json:",omitempty"` // lines added to /etc/hosts; the address may be HostGateway
	DNS    DNS      `json:",omitzero"`  // overrides for the host's /etc/resolv.conf

	// Each of these three lets root in the container take over the host. The caller decides which tasks may
	// have them.
	Devices    []Device `json:",omitempty"`
	Privileged bool     `json:",omitempty"` // grant all capabilities, all devices, and access to the kernel's files
	Unconfined bool     `json:",omitempty"` // switch off the seccomp filter, which restricts system calls

	Seccomp             string   `json:",omitempty"` // name of the seccomp profile; empty for the machine's default
	DroppedCapabilities []string `json:",omitempty"` // capabilities taken out of the default set; "ALL": all of them
}

// Rlimit is a limit of setrlimit(2).
type Rlimit struct {
	Type       string // such as "RLIMIT_NOFILE"
	Soft, Hard uint64 // Soft is at most Hard
}

// Tmpfs is a file system in memory, which counts against the container's memory limit.
type Tmpfs struct {
	Target  string   // absolute path in the container
	Options []string // as for mount(8), such as "size=64m"
}

// Device is a device of the host that the container may use.
type Device struct {
	Source, Target string // paths on the host and in the container
	Access         string // letters of "rwm": read, write, mknod
}

// DNS has the values for the container's /etc/resolv.conf.
type DNS = etcfiles.DNS

// validate checks the settings that would otherwise fail later, with an error that is hard to understand.
func (s *Settings) validate() error {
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
		return m.Destination == SandboxPath && s.Image != "" || m.Destination == s.Sandbox && s.Image == ""
	})
	if sandboxIndex < 0 {
		sandboxIndex = len(o.Mounts)
	}
	o.Mounts = slices.Insert(o.Mounts, sandboxIndex, m)
}
