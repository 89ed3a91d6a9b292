package volume

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"mezzo/api/errs"
	"mezzo/internal/atomicfile"
	"mezzo/internal/inode"
	"mezzo/internal/pristine"
	"mezzo/internal/tenantfs"
)

// This file handles volumes that are whole MOUNT disks. The path of such a disk exists even while the
// disk is not mounted, so the functions compare it with known, the disk's root when it was last seen.
// known is zero if the agent has no record of that.

// checkDisk returns the root of the disk at path, or an error if the volume's data is missing. Another
// disk is accepted if it has data, as after a restore from a backup.
func checkDisk(path string, known inode.Info) (inode.Info, error) {
	root, filled, err := inspectDisk(path, known)
	neverSeen := known.ID == "" && root.MountPoint
	if err == nil && root.ID != known.ID && !filled && !neverSeen {
		err = fmt.Errorf("%q is empty, and is not the volume's disk: %w", path, errs.NotFound)
	}
	if err != nil {
		return root, fmt.Errorf("%w; %s", err, missingAdvice)
	}
	return root, nil
}

// wipeDisk deletes all files on the disk at path. It refuses to delete those of another disk.
func wipeDisk(ctx context.Context, path string, known inode.Info) error {
	root, filled, err := inspectDisk(path, known)
	if err != nil {
		return fmt.Errorf("wipe a destroyed volume: %w", err)
	}
	if known.ID != "" && root.ID != known.ID && filled {
		return fmt.Errorf("%q is not the disk of the destroyed volume; mount that disk, or an empty one: %w", path, errs.Conflict)
	}
	if err := tenantfs.Empty(ctx, path+"/"); err != nil { // the next volume's tasks see this error, which names no old file
		return fmt.Errorf("wipe a destroyed volume: %w", err)
	}
	// The next volume must not inherit the owner and mode that this one's tasks set.
	return errors.Join(os.Chown(path, os.Geteuid(), os.Getegid()), os.Chmod(path, pristine.ClosedMode), atomicfile.SyncDir(path))
}

// inspectDisk returns the directory at path, and whether it has data. It fails if the disk is not mounted.
func inspectDisk(path string, known inode.Info) (root inode.Info, filled bool, err error) {
	if root, err = inode.Stat(path); err != nil {
		return root, false, err
	}
	if known.MountPoint && !root.MountPoint {
		return root, false, fmt.Errorf("no disk is mounted at %q: %w", path, errs.NotFound)
	}
	filled, err = hasData(path)
	return root, filled, err
}

// hasData reports whether a directory contains more than a new file system does.
func hasData(path string) (bool, error) {
	dir, err := os.Open(path)
	if err != nil {
		return false, err
	}
	defer dir.Close()
	names, err := dir.Readdirnames(2)
	if errors.Is(err, io.EOF) {
		return false, nil
	}
	return !slices.Equal(names, []string{"lost+found"}), err
}
