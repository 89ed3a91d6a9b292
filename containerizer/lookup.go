package containerizer

import (
	"errors"
	"fmt"
	"path"
	"strings"

	specs "github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"mezzo/containerizer/tinyinit"
)

// lookUpCommand returns a *CommandError if p's program is missing or not executable in the container
// whose first process is pid. The runtime makes this check only for the program that it starts
// itself, which is the init.
//
// A container whose labels name a Unix user is searched with that user's permissions, so that the answer reveals nothing about
// other people's directories.
//
// In doubt it returns nil. If the init then can't run the program, it prints why and exits with 126 or 127.
func lookUpCommand(pid uint32, p *specs.Process, labels map[string]string) error {
	root, err := unix.Open(fmt.Sprintf("/proc/%d/root", pid), unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil
	}
	defer unix.Close(root)
	if labels[labelUnixUser] != "" {
		return asUser(p.User, func() error { return lookUpInRoot(root, p) })
	}
	return lookUpInRoot(root, p)
}

// lookUpInRoot is lookUpCommand for the opened root directory of a container.
func lookUpInRoot(root int, p *specs.Process) error {
	name := p.Args[0]
	exists := false
	for _, file := range tinyinit.Candidates(name, p.Env) {
		if !path.IsAbs(file) {
			file = p.Cwd + "/" + file
		}
		if inKernelDir(file) {
			return nil // a path such as /proc/self/exe depends on the process that opens it
		}
		mode, err := modeInRoot(root, file)
		if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) {
			continue
		}
		if err != nil || mode&unix.S_IFMT == unix.S_IFREG && mode&0o111 != 0 {
			return nil
		}
		exists = true
	}
	if _, err := modeInRoot(root, initPath); err != nil {
		return nil // the container has ended meanwhile, or its first process has changed its root
	}
	switch {
	case !strings.Contains(name, "/"):
		return commandNotInPath(name)
	case exists:
		return commandNotExecutable(name)
	}
	return commandMissing(name)
}

// modeInRoot returns the mode of a file. Symlinks are resolved as if the directory root were "/".
func modeInRoot(root int, file string) (uint32, error) {
	how := unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT | unix.RESOLVE_NO_MAGICLINKS}
	fd, err := openat2(root, file, &how)
	if err != nil {
		return 0, err
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	err = unix.Fstat(fd, &st)
	return st.Mode, err
}
