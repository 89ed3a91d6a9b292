package tenantfs

import (
	"context"
	"fmt"
)

// Use is an amount of disk space and inodes, either measured or allowed.
type Use struct {
	Bytes int64
	Files int64 // inodes: files, directories and links
}

// Plus returns the sum of u and v.
func (u Use) Plus(v Use) Use { return Use{u.Bytes + v.Bytes, u.Files + v.Files} }

// Size returns the disk space and inodes used by the tree at path, like `du -x`. A file with several hard links counts
// once. Size skips what Walk skips.
func Size(path string) (Use, error) {
	use, _, err := SizeAndSpare(path)
	return use, err
}

// Measure is like Size, but adds to a sum, and stops when ctx ends. After an error, it has added a part.
func Measure(ctx context.Context, path string, sum *Use) error {
	use, _, err := measure(ctx, path)
	*sum = sum.Plus(use)
	return err
}

// SizeAndSpare is like Size. It also returns how many of the bytes are preallocated beyond the ends of files.
func SizeAndSpare(path string) (use Use, spareBytes int64, err error) {
	if use, spareBytes, err = measure(context.Background(), path); err != nil {
		return Use{}, 0, err
	}
	return use, spareBytes, nil
}

func measure(ctx context.Context, path string) (use Use, spareBytes int64, err error) {
	counted := make(map[fileID]bool) // files with several hard links
	err = Walk(ctx, path, func(e *Entry) error {
		if e.Stat.Nlink > 1 && !e.IsDir() {
			if counted[idOf(&e.Stat)] {
				return nil
			}
			counted[idOf(&e.Stat)] = true
		}
		bytes := e.Stat.Blocks * 512 // by stat(2), blocks are always 512 bytes
		use = use.Plus(Use{Bytes: bytes, Files: 1})
		if beyond := bytes - e.Stat.Size; beyond > 4096 { // more than the rest of its last block
			spareBytes += beyond
		}
		return nil
	})
	if err != nil {
		return use, spareBytes, fmt.Errorf("measure %q: %w", path, err)
	}
	return use, spareBytes, nil
}
