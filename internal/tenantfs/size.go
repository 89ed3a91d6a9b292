package tenantfs

import (
	"context"
	"fmt"
	"sync"
)

// Use is an amount of disk space and inodes, either measured or allowed.
type Use struct {
	Bytes int64
	Files int64 // inodes: files, directories and links
}

// Plus returns the sum of u and v.
func (u Use) Plus(v Use) Use { return Use{u.Bytes + v.Bytes, u.Files + v.Files} }

// Size returns the disk space and inodes used by the tree at path, like `du -x`. A file with several hard links counts
// once. Size skips what Walk skips. Concurrent calls for one path share their walks, but no call gets a result from before its start.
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

// trees has the paths that callers are measuring. A walk needs memory for each directory of its tree, and a tenant can mount
// one huge volume in hundreds of tasks. So only one walk of a path runs at a time, and it serves all callers that have waited for it.
var trees = struct {
	sync.Mutex
	byPath map[string]*tree
}{byPath: map[string]*tree{}}

// tree is the state that the measurements of one path share.
type tree struct {
	callers, begun int // the calls in progress, and the walks so far; the lock of trees guards both

	turn       chan struct{} // has a value while a caller walks, or reads the fields below
	walk       int           // the number of the latest complete walk, whose result follows
	use        Use
	spareBytes int64
}

// measure returns the result of a walk that begins after the call.
func measure(ctx context.Context, path string) (use Use, spareBytes int64, err error) {
	trees.Lock()
	t := trees.byPath[path]
	if t == nil {
		t = &tree{turn: make(chan struct{}, 1)}
		trees.byPath[path] = t
	}
	t.callers++
	earlier := t.begun
	trees.Unlock()
	defer func() {
		trees.Lock()
		defer trees.Unlock()
		t.callers--
		if t.callers == 0 {
			delete(trees.byPath, path)
		}
	}()

	select {
	case t.turn <- struct{}{}:
		defer func() { <-t.turn }()
	case <-ctx.Done():
		return Use{}, 0, fmt.Errorf("measure %q: %w", path, ctx.Err())
	}
	if t.walk > earlier {
		return t.use, t.spareBytes, nil
	}
	trees.Lock()
	t.begun++
	walk := t.begun
	trees.Unlock()
	if use, spareBytes, err = addUp(ctx, path); err == nil {
		t.walk, t.use, t.spareBytes = walk, use, spareBytes
	}
	return use, spareBytes, err
}

// addUp walks the tree at path, and returns what it uses.
func addUp(ctx context.Context, path string) (use Use, spareBytes int64, err error) {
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
