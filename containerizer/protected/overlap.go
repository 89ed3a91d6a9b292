package protected

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
)

// systemDirs are directories whose writers can become root. Directories below them, such as /run/media/nas, may be harmless.
var systemDirs = []string{"/etc", "/usr", "/boot", "/root", "/run", "/var/spool", "/dev", "/proc", "/sys"}

// ExposedBy returns a protected path or a system directory that a task would reach if it got the file or directory at path, with
// the mounts below it. It returns "" if there is none. path must contain no symlinks.
//
// It reads only the mount table and the protected paths, so a dead file server at path can't block it.
func (s Set) ExposedBy(path string) (string, error) {
	mounts, err := mountinfo.GetMounts(nil)
	if err != nil {
		return "", fmt.Errorf("read the host's mounts: %w", err)
	}
	return s.exposedBy(path, mounts), nil
}

func (s Set) exposedBy(path string, mounts []*mountinfo.Info) string {
	// A bind mount gives a directory a second path, so compare places in file systems as well as paths.
	given := []place{{path: path}, placeOf(path, mounts)}
	for _, m := range mounts {
		if within(m.Mountpoint, path) {
			given = append(given, placeOf(m.Mountpoint, mounts))
		}
	}
	for i, p := range slices.Concat(s.Paths, systemDirs) {
		for _, target := range []place{{path: p}, placeOf(p, mounts)} {
			isSystem := i >= len(s.Paths)
			if slices.ContainsFunc(given, func(g place) bool { return g.contains(target) || !isSystem && target.contains(g) }) {
				return p
			}
		}
	}
	return ""
}

// place is a path within the file system with these device numbers. With zeros, it is a path of the host.
type place struct {
	major, minor int
	path         string
}

func (p place) contains(other place) bool {
	return p.major == other.major && p.minor == other.minor && within(other.path, p.path)
}

// placeOf returns the place of a path of the host. Of several mounts at one mount point, the last one is visible.
func placeOf(path string, mounts []*mountinfo.Info) place {
	top := &mountinfo.Info{}
	for _, m := range mounts {
		if within(path, m.Mountpoint) && len(m.Mountpoint) >= len(top.Mountpoint) {
			top = m
		}
	}
	return place{top.Major, top.Minor, filepath.Join("/", top.Root, path[len(top.Mountpoint):])}
}

// within reports whether path is dir or below it.
func within(path, dir string) bool {
	return path == dir || dir == "/" || strings.HasPrefix(path, dir+"/")
}
