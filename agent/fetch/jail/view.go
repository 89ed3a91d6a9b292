package jail

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// View is what a child sees of the machine, besides the directory that it gets from Open.
type View int

// Views.
const (
	Directory View = iota // nothing: that directory is its root, and it has no network
	Network               // the host's network, and copies of the files that resolve host names
	Host                  // the host's network and files, without Spec.Hidden, disks and other processes
)

// resolverFiles are the files that Go's resolver reads.
var resolverFiles = []string{"/etc/resolv.conf", "/etc/hosts", "/etc/nsswitch.conf"}

// devices are the only devices of the view Host. A child that runs as root owns the others, such as the
// disks, and needs no capability to open them.
var devices = []string{"/dev/null", "/dev/zero", "/dev/random", "/dev/urandom"}

func enterView(s Spec, dir *os.File) error {
	unix.Umask(0o022)
	switch s.View {
	case Network:
		return enterNetwork()
	case Host:
		return enterHost(s)
	default:
		return errors.Join(dir.Chdir(), unix.Chroot("."))
	}
}

// enterNetwork makes a small file system in memory the root, and copies resolverFiles into it.
func enterNetwork() error {
	config, err := unix.Fsopen("tmpfs", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return os.NewSyscallError("fsopen", err)
	}
	defer unix.Close(config)
	err = errors.Join(unix.FsconfigSetString(config, "size", "32m"), unix.FsconfigSetString(config, "mode", "755"),
		unix.FsconfigCreate(config))
	if err != nil {
		return os.NewSyscallError("fsconfig", err)
	}
	root, err := unix.Fsmount(config, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_NOEXEC) // stays open until the process exits
	if err != nil {
		return os.NewSyscallError("fsmount", err)
	}
	if err := unix.Fchdir(root); err != nil {
		return err
	}
	if err := os.Mkdir("etc", 0o755); err != nil {
		return err
	}
	for _, name := range resolverFiles {
		content, err := os.ReadFile(name)
		if err == nil {
			err = os.WriteFile("."+name, content, 0o644)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return unix.Chroot(".")
}

// enterHost covers the hidden directories, /dev and /proc in this process's own mount namespace.
func enterHost(s Spec) error {
	// As a slave, the namespace passes no mount on to the host, and releases what the host unmounts.
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, ""); err != nil {
		return os.NewSyscallError("mount", err)
	}
	kept := map[string]int{} // detached copies of what stays visible, by path
	for _, path := range append([]string{s.Visible}, devices...) {
		if path == "" {
			continue
		}
		tree, err := unix.OpenTree(unix.AT_FDCWD, path, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
		if err != nil {
			return &os.PathError{Op: "open_tree", Path: path, Err: err}
		}
		kept[path] = tree
	}
	var files []string // the hidden paths that are no directories
	for _, dir := range append([]string{"/dev"}, s.Hidden...) {
		err := unix.Mount("tmpfs", dir, "tmpfs", unix.MS_NOSUID|unix.MS_NOEXEC, "size=8m,mode=755")
		if errors.Is(err, unix.ENOTDIR) {
			files = append(files, dir)
		} else if err != nil && !errors.Is(err, fs.ErrNotExist) { // it may be inside one that is already covered
			return &os.PathError{Op: "cover", Path: dir, Err: err}
		}
	}
	for path, tree := range kept {
		if err := restore(path, tree, path == s.Visible); err != nil {
			return err
		}
	}
	for _, file := range files {
		err := unix.Mount("/dev/null", file, "", unix.MS_BIND, "")
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ENOTDIR) {
			return &os.PathError{Op: "cover", Path: file, Err: err}
		}
	}
	if err := unix.Mount("proc", "/proc", "proc", unix.MS_RDONLY|unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
		return &os.PathError{Op: "mount", Path: "/proc", Err: err}
	}
	return errors.Join(os.Symlink("/proc/self/fd", "/dev/fd"), addAccount(s.Account), os.Chdir("/"))
}

// restore mounts tree at path, which it creates if a cover has hidden it. It closes tree.
func restore(path string, tree int, isDir bool) error {
	defer unix.Close(tree)
	var err error
	if isDir {
		err = os.MkdirAll(path, 0o755)
	} else {
		err = os.WriteFile(path, nil, 0o644)
	}
	if err != nil {
		return err
	}
	return os.NewSyscallError("move_mount", unix.MoveMount(tree, "", unix.AT_FDCWD, path, unix.MOVE_MOUNT_F_EMPTY_PATH))
}

// addAccount covers /etc/passwd with a copy that begins with line.
func addAccount(line string) error {
	if line == "" {
		return nil
	}
	accounts, err := os.ReadFile("/etc/passwd")
	if err != nil {
		return err
	}
	const copied = "/dev/passwd" // /dev is this process's own file system
	if err := os.WriteFile(copied, append([]byte(line+"\n"), accounts...), 0o644); err != nil {
		return err
	}
	return os.NewSyscallError("mount", unix.Mount(copied, "/etc/passwd", "", unix.MS_BIND, ""))
}
