package containerizer

import (
	"testing"

	"github.com/moby/sys/mountinfo"
)

// TestHostMounts checks which of the host's mounts get their own bind mount in a container without
// an image. Such a container sees the host's top-level directories through non-recursive bind mounts,
// so a file system mounted further down is visible only if it is bound too.
func TestHostMounts(t *testing.T) {
	hidden := []string{"/var/secret"} // directories that no container may see
	for _, tc := range []struct {
		name string
		info mountinfo.Info
		want bool
	}{
		{"a disk", mountinfo.Info{Mountpoint: "/srv/data", FSType: "ext4", Source: "/dev/vdb"}, true},
		{"memory", mountinfo.Info{Mountpoint: "/run/user", FSType: "tmpfs", Source: "tmpfs"}, true},
		{"a container's root", mountinfo.Info{Mountpoint: "/run/c/rootfs", FSType: "overlay", Source: "overlay"}, false},
		{"kernel file system", mountinfo.Info{Mountpoint: "/sys/fs/bpf", FSType: "bpf", Source: "bpf"}, false},
		{"in a hidden directory", mountinfo.Info{Mountpoint: "/var/secret/disk", FSType: "ext4", Source: "/dev/vdc"}, false},
		{"temporary mount of containerd", mountinfo.Info{
			Mountpoint: "/var/lib/containerd/tmpmounts/containerd-mount177", FSType: "ext4", Source: "/dev/vda",
		}, false},
		{"top-level directory, bound anyway", mountinfo.Info{Mountpoint: "/home", FSType: "ext4", Source: "/dev/vda"}, false},
	} {
		if got := shouldBindSubmount(&tc.info, hidden); got != tc.want {
			t.Errorf("%s: bound %v, want %v", tc.name, got, tc.want)
		}
	}
}
