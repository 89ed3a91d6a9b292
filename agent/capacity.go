package agent

import (
	"errors"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"mezzo/agent/capacity"
	"mezzo/agent/qos/disk"
	"mezzo/agent/volume"
	"mezzo/agent/workdir"
	"mezzo/isolator/node"
)

// describeMachine returns what this machine has for an agent with that configuration.
func describeMachine(c Config) (capacity.Machine, error) {
	proc := os.DirFS("/proc")
	sample, err := node.Read(proc)
	if err != nil {
		return capacity.Machine{}, err
	}
	pids, err := node.MaxPids(proc)
	if err != nil {
		return capacity.Machine{}, err
	}
	mounts, err := node.MaxMounts(proc)
	if err != nil {
		return capacity.Machine{}, err
	}
	var files unix.Rlimit
	_ = unix.Getrlimit(unix.RLIMIT_NOFILE, &files) // it can't fail
	disk, err := diskBytes(c.WorkDir)
	return capacity.Machine{
		CPUs: sample.CPUs, MemBytes: int64(sample.MemTotalBytes), HugePageBytes: int64(sample.HugePageBytes),
		WatermarkBytes: int64(node.Watermark(proc, sample.MemTotalBytes)), Pids: pids, DiskBytes: int64(disk), Devices: c.Devices,
		OpenFiles: int64(min(files.Cur, math.MaxInt32)), Mounts: mounts,
	}, err
}

// diskBytes returns how much of its disk an agent has for tasks. Call it before the checkpoint is opened.
func diskBytes(workDir string) (uint64, error) {
	_, err := os.Lstat(journalPath(workDir))
	// Volumes outlive the checkpoint. The root of the named ones always exists, because it has the disk's ID.
	root := workdir.NamedRoot(workDir)
	kinds, _ := os.ReadDir(filepath.Dir(root))
	named, _ := volume.ListNamed(workDir)
	hasVolumes := len(named) > 0 || slices.ContainsFunc(kinds, func(e fs.DirEntry) bool { return e.Name() != filepath.Base(root) })
	return disk.Capacity(workDir, errors.Is(err, fs.ErrNotExist) && !hasVolumes)
}
