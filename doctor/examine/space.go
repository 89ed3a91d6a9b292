package examine

import (
	"golang.org/x/sys/unix"

	"mezzo/agent/qos/disk"
	"mezzo/doctor"
	"mezzo/isolator/projquota"
)

// weakFileSystems has the file systems that don't preallocate, or that write changes to new blocks, by their type in statfs(2).
var weakFileSystems = map[int64]string{
	unix.BTRFS_SUPER_MAGIC: "btrfs", 0x2fc12fc1: "ZFS", unix.NFS_SUPER_MAGIC: "NFS", unix.FUSE_SUPER_MAGIC: "FUSE",
}

// HasQuotas reports whether the file system of a directory has active project quotas. The directory need not exist yet.
func HasQuotas(dir string) bool {
	_, err := projquota.Open(existing(dir), projquota.DefaultRange)
	return err == nil
}

// examineSpace returns the facts about an agent's disk limits. The storage argument lists the directories of
// containerd's images and layers.
func examineSpace(s Settings, storage []string) doctor.Space {
	dir := existing(s.WorkDir)
	facts := doctor.Space{
		Unenforced: s.NoDiskLimits, Overcommitted: disk.IsOvercommitted(s.WorkDir), LayersAt: disk.OnOtherDisk(dir, storage),
	}
	facts.Quotas = HasQuotas(dir)
	var st unix.Statfs_t
	if unix.Statfs(dir, &st) == nil {
		facts.Weak = weakFileSystems[st.Type]
	}
	return facts
}
