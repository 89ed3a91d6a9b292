package tasknet

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"mezzo/containerizer/hostids"
	"mezzo/internal/setns"
)

// pin creates the namespaces of n, and mounts the network namespace in n.Dir.
//
// Only the user namespace that owns a network namespace may mount its sysfs or configure it, and the owner is
// fixed at creation. So pin creates both together. The owner lives as long as the network namespace, and gets no mount, because
// each mount of the host makes the start of every container slower.
func pin(n *Namespace) error {
	err := hostids.NewNamespaces(n.Users, n.Groups, unix.CLONE_NEWNET, func(dir string) error {
		if err := os.WriteFile(n.Path(), nil, 0o600); err != nil {
			return err
		}
		return os.NewSyscallError("mount", unix.Mount(filepath.Join(dir, netPin), n.Path(), "", unix.MS_BIND, ""))
	})
	if err != nil {
		return err
	}
	return setns.Network(n.Path(), configure)
}

// sysctls let every user of a container listen on low ports and use ping, as under Docker. The agent writes
// them, so the group IDs are the host's, and include those of all tenants.
var sysctls = map[string]string{
	"/proc/sys/net/ipv4/ip_unprivileged_port_start": "0",
	"/proc/sys/net/ipv4/ping_group_range":           "0 2147483647",
}

// configure sets the sysctls of the calling thread's network namespace, and turns its loopback device on.
func configure() error {
	for path, value := range sysctls {
		if err := os.WriteFile(path, []byte(value), 0); err != nil {
			return err
		}
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return os.NewSyscallError("socket", err)
	}
	defer unix.Close(fd)
	lo, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	lo.SetUint16(unix.IFF_UP)
	return os.NewSyscallError("turn lo on", unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, lo))
}

// unpin undoes pin, or any part of it. Removing a mount point also detaches the copies of the mount in other
// mount namespaces, such as those of containers without an image.
func unpin(dir string) error {
	for _, name := range []string{netPin, userPin} {
		path := filepath.Join(dir, name)
		_ = unix.Unmount(path, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW) // if it stays mounted, Remove fails
		if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("remove the task's network namespace: %w", err)
		}
	}
	return nil
}
