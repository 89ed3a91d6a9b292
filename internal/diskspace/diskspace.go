// Package diskspace measures the free space of a file system, and sets space aside for a file.
package diskspace

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// Space describes a file system. A total is 0 if the file system has no such limit, as btrfs has none
// for inodes.
type Space struct {
	Bytes, FreeBytes   uint64 // free for users other than root
	Inodes, FreeInodes uint64
	ReadOnly           bool
}

// Of measures the file system that contains path.
func Of(path string) (Space, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(path, &st); err != nil {
		return Space{}, fmt.Errorf("measure the disk of %s: %w", path, err)
	}
	block := blockBytes(&st)
	return Space{
		Bytes: st.Blocks * block, FreeBytes: st.Bavail * block,
		Inodes: st.Files, FreeInodes: st.Ffree, ReadOnly: st.Flags&readOnly != 0,
	}, nil
}

// Free returns the fraction that is free, of the bytes or of the inodes, whichever is lower.
func (s Space) Free() float64 {
	return min(fraction(s.FreeBytes, s.Bytes), fraction(s.FreeInodes, s.Inodes))
}

func fraction(free, total uint64) float64 {
	if total == 0 {
		return 1
	}
	return float64(free) / float64(total)
}

// Minimum returns how much must be free on a disk that is not full. What a launch needs does not grow
// with the disk, so the fraction matters only for disks of a few gigabytes.
func (s Space) Minimum() (bytes, inodes uint64) {
	return min(128<<20, s.Bytes/50), min(2000, s.Inodes/50)
}

// RoomFactor is how many times the minimum must be free before a full disk counts as healed.
const RoomFactor = 2

// Roomy reports whether a disk has enough free to end an agent's condition DISK_FULL.
func (s Space) Roomy() bool {
	bytes, inodes := s.Minimum()
	return s.FreeBytes >= RoomFactor*bytes && s.FreeInodes >= RoomFactor*inodes
}

// IsFull reports whether a system call failed for lack of bytes or inodes.
func IsFull(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }

// margin is what Preallocate leaves free.
const margin = 2 << 20

// Preallocate gives a file the blocks for its first size bytes, so that writes to them succeed on a
// full disk. The file's length and content stay the same. File systems that copy on write, such as
// btrfs and ZFS, don't keep this promise.
//
// It takes nothing from a disk that is nearly full, where a failing fallocate would keep the last blocks.
func Preallocate(path string, size int64) error {
	var st unix.Stat_t
	space, err := Of(path)
	if err := errors.Join(err, unix.Stat(path, &st)); err != nil {
		return err
	}
	if missing := size - st.Blocks*512; missing > 0 && space.FreeBytes < uint64(missing)+margin {
		return unix.ENOSPC
	}
	f, err := os.OpenFile(path, os.O_WRONLY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	return errors.Join(allocate(f, size), f.Close())
}

// Settle asks the file system of dir to commit its journal. Until then, ext4 may count deleted files
// as used.
func Settle(dir string) {
	if d, err := os.Open(dir); err == nil {
		_ = errors.Join(d.Sync(), d.Close()) // at worst, the next measurement is too low
	}
}
