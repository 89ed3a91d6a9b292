package hostids

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// inUse returns the first host ID of every range that a running process is mapped to, according to
// /proc/<pid>/uid_map. proc is "/proc", except in tests.
func inUse(proc string) (map[uint32]bool, error) {
	maps, err := filepath.Glob(filepath.Join(proc, "[0-9]*", "uid_map"))
	if err != nil {
		return nil, err
	}
	used := make(map[uint32]bool)
	for _, path := range maps {
		text, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) || len(text) == 0 { // the process has exited
			continue
		}
		if err != nil {
			return nil, err
		}
		var inside, first uint32
		if _, err := fmt.Sscan(string(text), &inside, &first); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		used[first] = true
	}
	return used, nil
}
