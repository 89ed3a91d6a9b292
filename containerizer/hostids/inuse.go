package hostids

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
)

// inUse returns the first host ID of every range that a running process is mapped to, according to
// /proc/<pid>/uid_map. proc is "/proc", except in tests.
func inUse(proc string) (map[uint32]bool, error) {
	entries, err := os.ReadDir(proc) // filepath.Glob would ignore read errors
	if err != nil {
		return nil, err
	}
	used := make(map[uint32]bool)
	for _, e := range entries {
		if _, err := strconv.Atoi(e.Name()); err != nil { // not a process
			continue
		}
		path := filepath.Join(proc, e.Name(), "uid_map")
		text, err := os.ReadFile(path)
		if hasExited(err) || err == nil && len(text) == 0 { // an empty file maps no IDs
			continue
		}
		if err != nil {
			return nil, err
		}
		mapping, err := ParseMapping(string(text))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		for _, extent := range mapping {
			used[extent.HostID/Size*Size] = true // Mapping.Keeping may have cut off the range's first ID
		}
	}
	return used, nil
}

// hasExited reports whether reading a uid_map failed because its process has exited. Linux returns ESRCH
// or EINVAL if that happens while the file is being opened.
func hasExited(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH) || errors.Is(err, syscall.EINVAL)
}
