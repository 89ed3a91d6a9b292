package jail

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Spec describes the confinement of a child.
type Spec struct {
	UID, GID uint32   // the child's user and group, as IDs of the host
	Groups   []uint32 // its supplementary groups, as IDs of the host
	View     View
	// ReadsAllFiles lets a child with the UID 0 keep CAP_DAC_OVERRIDE, which root in a container has too.
	// CAP_DAC_READ_SEARCH would be narrower, but it can open hidden files by their handles.
	ReadsAllFiles bool

	// The next three fields apply to the view Host.
	Hidden  []string // directories and files that appear empty
	Visible string   // a directory that stays visible, even inside a hidden one; may be empty
	Account string   // a line to put at the top of /etc/passwd; may be empty

	MaxMemory uint64 // bytes of private memory for each process; 0 means no limit
}

// maxCPUSeconds limits the CPU time of each confined process.
const maxCPUSeconds = 3600

// Namespaces returns the flags of clone(2) for a child that will have view v. The child is the first process of a new
// PID namespace, so everything that it starts dies with it. After Enter, it dies with its parent.
func Namespaces(v View) uintptr {
	if !hasSysAdmin() {
		return 0
	}
	flags := uintptr(unix.CLONE_NEWPID | unix.CLONE_NEWIPC)
	switch v {
	case Directory:
		flags |= unix.CLONE_NEWNET
	case Host:
		flags |= unix.CLONE_NEWNS
	case Network:
	}
	return flags
}

// Open opens a directory for a child's Enter. The child can't leave that directory through "..".
//
// If users is not nil, it is a user namespace, and the child sees the directory through an idmapped mount:
// a file that the child creates as a mapped user belongs, on disk, to the ID inside that namespace.
func Open(path string, users *os.File) (*os.File, error) {
	dir, err := os.OpenFile(path, unix.O_PATH|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil || !hasSysAdmin() {
		return dir, err
	}
	defer dir.Close()
	fd, err := unix.OpenTree(int(dir.Fd()), "", unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_EMPTY_PATH)
	if err != nil {
		return nil, &os.PathError{Op: "open_tree", Path: path, Err: err}
	}
	tree := os.NewFile(uintptr(fd), path)
	if users == nil {
		return tree, nil
	}
	attr := unix.MountAttr{Attr_set: unix.MOUNT_ATTR_IDMAP, Userns_fd: uint64(users.Fd())}
	if err := unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH, &attr); err != nil {
		return nil, errors.Join(fmt.Errorf("%s can't be used in a user namespace: %w", path, err), tree.Close())
	}
	return tree, nil
}

// Enter confines this process, which must have been started with Namespaces. dir comes from Open, and becomes
// the working directory. It may be nil, except with the view Directory.
//
// In a program that was built with cgo, Go can't change the capabilities of other threads. Enter
// therefore locks the calling goroutine to its thread, and that goroutine must do all work on files.
func Enter(s Spec, dir *os.File) error {
	runtime.LockOSThread()
	// Make the kernel kill this process first if the machine runs out of memory. It is only a hint.
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte("1000"), 0)
	if hasSysAdmin() {
		if err := enterView(s, dir); err != nil {
			return fmt.Errorf("hide the agent's files: %w", err)
		}
	}
	if dir != nil {
		if err := dir.Chdir(); err != nil {
			return err
		}
	}
	if err := setLimits(s); err != nil {
		return fmt.Errorf("set limits: %w", err)
	}
	if err := dropPrivileges(s); err != nil {
		return fmt.Errorf("become user %d: %w", s.UID, err)
	}
	// A change of user resets both of these, so they come last.
	return errors.Join(unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0), unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL), 0, 0, 0))
}

// setLimits lowers the resource limits. It keeps one that is already lower.
func setLimits(s Spec) error {
	limits := map[int]uint64{unix.RLIMIT_CORE: 0, unix.RLIMIT_CPU: maxCPUSeconds}
	if s.MaxMemory > 0 {
		limits[unix.RLIMIT_DATA] = s.MaxMemory
	}
	for resource, most := range limits {
		var l unix.Rlimit
		if err := unix.Getrlimit(resource, &l); err != nil {
			return err
		}
		if err := unix.Setrlimit(resource, &unix.Rlimit{Cur: min(l.Cur, most), Max: min(l.Max, most)}); err != nil {
			return err
		}
	}
	return nil
}

// dropPrivileges switches to the user of s, and gives up all capabilities, even if that user is root (but
// see Spec.ReadsAllFiles). no_new_privs keeps the programs that the process executes from gaining any.
func dropPrivileges(s Spec) error {
	if os.Geteuid() == 0 {
		groups := make([]int, len(s.Groups))
		for i, g := range s.Groups {
			groups[i] = int(g)
		}
		if err := errors.Join(syscall.Setgroups(groups), syscall.Setgid(int(s.GID))); err != nil {
			return err
		}
		if err := syscall.Setuid(int(s.UID)); err != nil {
			return err
		}
	}
	header := &unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	kept := &[2]unix.CapUserData{}
	if s.ReadsAllFiles && os.Geteuid() == 0 {
		if err := unix.Capget(header, &kept[0]); err != nil {
			return err
		}
		override := kept[0].Permitted & (1 << unix.CAP_DAC_OVERRIDE)
		*kept = [2]unix.CapUserData{{Permitted: override, Effective: override}}
	}
	_, _, errno := syscall.AllThreadsSyscall(unix.SYS_CAPSET, uintptr(unsafe.Pointer(header)), uintptr(unsafe.Pointer(kept)), 0)
	if errno == unix.ENOTSUP { // the program was built with cgo
		return errors.Join(unix.Capset(header, &kept[0]), unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0))
	}
	if errno == 0 {
		_, _, errno = syscall.AllThreadsSyscall6(unix.SYS_PRCTL, unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0, 0)
	}
	if errno != 0 {
		return errno
	}
	return nil
}

// hasSysAdmin reports whether this process may create namespaces and mounts.
func hasSysAdmin() bool {
	var sets [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0])
	return err != nil || sets[0].Effective&(1<<unix.CAP_SYS_ADMIN) != 0 // if in doubt, try to confine
}
