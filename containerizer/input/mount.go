package input

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"mezzo/internal/setns"
)

// MaxDirBytes is the longest path of an uploaded directory that a task can move in an overlay.
//
// Source: Linux, Documentation/filesystems/overlayfs.rst, the parameter redirect_max.
const MaxDirBytes = 256

// Mount mounts the overlay of u at target, which only root may be able to reach. The paths of u and work, the result of Store.Prepare,
// may lead through idmapped mounts. Here u.UID and u.GID are the IDs on the host.
//
// Errors: those of a kernel or a file system that can't provide the overlay.
func Mount(target string, u Upload, work string) error {
	// Linux would mount the overlay on a file system without these attributes, but could not rename its directories.
	if err := unix.Setxattr(work, "trusted.mezzo", nil, 0); err != nil {
		return os.NewSyscallError("setxattr", err)
	}
	// The paths of descriptors are short enough for the options, and have neither commas nor colons.
	var paths []string
	for _, dir := range append([]string{u.Sandbox, work}, u.Layers...) {
		f, err := os.OpenFile(dir, unix.O_PATH|unix.O_DIRECTORY, 0)
		if err != nil {
			return err
		}
		defer f.Close()
		paths = append(paths, procPath(f))
	}
	// With metacopy, a file in the sandbox could lack its content.
	options := fmt.Sprintf("redirect_dir=on,metacopy=off,index=off,upperdir=%s,workdir=%s,lowerdir=%s",
		paths[0], paths[1], strings.Join(paths[2:], ":"))
	err := setns.OnSpareThread(func() error {
		if err := createFilesAs(u.UID, u.GID); err != nil {
			return err
		}
		return os.NewSyscallError("mount", unix.Mount("overlay", target, "overlay", unix.MS_NOSUID|unix.MS_NODEV, options))
	})
	if err != nil {
		return err
	}
	var st unix.Statfs_t
	if err := unix.Statfs(target, &st); err != nil || st.Flags&unix.ST_RDONLY != 0 { // Linux could not write to work
		return errors.Join(errors.New("the overlay is read-only"), err)
	}
	return nil
}

// createFilesAs makes a user the owner of the files that the calling thread creates. The thread keeps its capabilities, and must end
// afterwards.
//
// An overlay writes to its upper directory as the thread that has mounted it. The host's root can't write through the idmapped mount of
// a container, and could use up the blocks that ext4 reserves for root.
func createFilesAs(uid, gid uint32) error {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var caps [2]unix.CapUserData
	if err := unix.Capget(&header, &caps[0]); err != nil {
		return os.NewSyscallError("capget", err)
	}
	return errors.Join(unix.Setfsgid(int(gid)), unix.Setfsuid(int(uid)), os.NewSyscallError("capset", unix.Capset(&header, &caps[0])))
}

// forgetNames makes the overlay with this root look up each name again, unless a process has that file open. Linux does so whenever
// a file system gets new options, even if there are none.
func forgetNames(root int) error {
	config, err := unix.Fspick(root, "", unix.FSPICK_EMPTY_PATH|unix.FSPICK_CLOEXEC)
	if err != nil {
		return os.NewSyscallError("fspick", err)
	}
	defer unix.Close(config)
	return os.NewSyscallError("fsconfig", unix.FsconfigReconfigure(config))
}
