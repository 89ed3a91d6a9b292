package node

import (
	"errors"
	"fmt"
	"io/fs"
	"math"

	"mezzo/isolator/internal/kfile"
)

// MaxMounts returns how many mounts the kernel allows in one mount namespace. proc is /proc.
func MaxMounts(proc fs.FS) (int64, error) {
	data, err := fs.ReadFile(proc, "sys/fs/mount-max")
	if errors.Is(err, fs.ErrNotExist) { // The kernel has no such limit.
		return math.MaxInt64, nil
	}
	if err != nil {
		return 0, fmt.Errorf("read the limit on mounts: %w", err)
	}
	n, err := kfile.Uint(data)
	if err != nil {
		return 0, fmt.Errorf("/proc/sys/fs/mount-max: %w", err)
	}
	return int64(min(n, math.MaxInt64)), nil
}
