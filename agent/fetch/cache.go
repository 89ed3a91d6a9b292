package fetch

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"mezzo/internal/errs"
)

const (
	cacheFiles = "files"     // below the cache's directory
	clientDirs = "download-" // beginning of the names of directories beside it, for programs that fetch
)

// cache has fetched files, up to a number of bytes. When it is full, the files that were not used for
// the longest time are removed.
type cache struct {
	root *os.Root // directory of the files
	max  int64    // most bytes that all files may have
	log  *slog.Logger

	mu      sync.Mutex        // guards what follows
	used    int64             // bytes of all files, complete or not; at most max
	names   int64             // number of the newest file, which is its name
	entries map[string]*entry // all files, by cacheKey
	idle    *list.List        // complete entries that no caller uses, the last used first
}

// entry is one file of the cache.
type entry struct {
	key, name string
	meter     *meter             // progress of the download
	cancel    context.CancelFunc // ends the download
	done      chan struct{}      // closed once the download is over

	// Guarded by cache.mu:
	pins  int           // callers that use it
	size  int64         // bytes so far
	err   error         // why the download failed; set before done is closed
	place *list.Element // in cache.idle; nil while it is used or incomplete
}

// openCache opens the cache in dir, and removes the files that an earlier process left there.
func openCache(dir string, maxBytes int64, log *slog.Logger) (*cache, error) {
	// Programs that fetch must reach a directory of their own below it, but can't list the others.
	if err := os.MkdirAll(dir, 0o711); err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	var st unix.Stat_t
	if err := unix.Stat(dir, &st); err != nil {
		return nil, err
	}
	if int(st.Uid) != os.Geteuid() || st.Mode&0o022 != 0 {
		return nil, invalid("cache %q: others can write to it", dir)
	}
	left, err := fs.ReadDir(root.FS(), ".")
	if err != nil {
		return nil, err
	}
	for _, e := range left {
		if e.Name() == cacheFiles || strings.HasPrefix(e.Name(), clientDirs) {
			if err := root.RemoveAll(e.Name()); err != nil {
				return nil, err
			}
		}
	}
	if err := root.Mkdir(cacheFiles, 0o700); err != nil {
		return nil, err
	}
	files, err := root.OpenRoot(cacheFiles)
	if err != nil {
		return nil, err
	}
	return &cache{root: files, max: maxBytes, log: log, entries: make(map[string]*entry), idle: list.New()}, nil
}

// acquire returns the complete entry of key, which stays until the caller releases it. If there is none,
// fill downloads it, once for all callers that ask for it meanwhile. The download is interrupted when
// all of them have given up.
//
// Errors: errFull if the cache has no room; fill's; ctx's.
func (c *cache) acquire(ctx context.Context, key string, m *meter, fill func(context.Context, io.Writer, *meter) error) (*entry, error) {
	c.mu.Lock()
	e := c.entries[key]
	if e == nil {
		e = c.add(ctx, key, m, fill)
	}
	e.pins++
	if e.place != nil {
		c.idle.Remove(e.place)
		e.place = nil
	}
	c.mu.Unlock()

	m.follow(e.meter)
	select {
	case <-e.done:
	case <-ctx.Done():
		c.release(e)
		return nil, context.Cause(ctx)
	}
	if e.err != nil {
		c.release(e)
		return nil, e.err
	}
	return e, nil
}

// add begins to download an entry. The caller must hold mu.
func (c *cache) add(ctx context.Context, key string, m *meter, fill func(context.Context, io.Writer, *meter) error) *entry {
	// The first caller may give up while others still wait.
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	c.names++
	e := &entry{key: key, name: strconv.FormatInt(c.names, 10), meter: m, cancel: cancel, done: make(chan struct{})}
	c.entries[key] = e
	go func() {
		defer cancel()
		err := c.write(ctx, e, fill)
		c.mu.Lock()
		defer c.mu.Unlock()
		if e.err = err; err != nil {
			c.drop(e)
		} else if e.pins == 0 {
			c.retire(e)
		}
		close(e.done)
	}()
	return e
}

// write downloads the entry into its file.
func (c *cache) write(ctx context.Context, e *entry, fill func(context.Context, io.Writer, *meter) error) error {
	file, err := c.root.OpenFile(e.name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("cache: %w", err)
	}
	return errors.Join(fill(ctx, &reserving{file, c, e}, e.meter), file.Close())
}

// reserving reserves space in the cache before it writes.
type reserving struct {
	io.Writer
	c *cache
	e *entry
}

func (r *reserving) Write(p []byte) (int, error) {
	if !r.c.reserve(r.e, int64(len(p))) {
		return 0, errFull
	}
	return r.Writer.Write(p)
}

// reserve reserves n more bytes for e, and removes idle entries if necessary. It returns false if the
// cache has no room.
func (c *cache) reserve(e *entry, n int64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e.size+n > c.max {
		return false // it would not fit into an empty cache
	}
	for c.used+n > c.max {
		oldest := c.idle.Back()
		if oldest == nil {
			return false
		}
		c.log.Debug("dropped from the cache", "file", oldest.Value.(*entry).name)
		c.drop(oldest.Value.(*entry))
	}
	c.used += n
	e.size += n
	return true
}

// release must follow acquire. The last caller that releases an incomplete entry ends the download, and
// waits until the file is removed.
func (c *cache) release(e *entry) {
	c.mu.Lock()
	e.pins--
	last := e.pins == 0
	complete := false
	select {
	case <-e.done:
		complete = true
		if last && e.err == nil {
			c.retire(e)
		}
	default:
		if last && c.entries[e.key] == e {
			// Later callers must not get the error of this download.
			delete(c.entries, e.key)
		}
	}
	c.mu.Unlock()
	if last && !complete {
		e.cancel()
		<-e.done
	}
}

// retire makes a complete entry idle that no caller uses. If it was given up just before it was
// complete, retire removes it. The caller must hold mu.
func (c *cache) retire(e *entry) {
	if c.entries[e.key] != e {
		c.drop(e)
		return
	}
	e.place = c.idle.PushFront(e)
}

// drop removes an entry that no caller uses. The caller must hold mu.
func (c *cache) drop(e *entry) {
	if e.place != nil {
		c.idle.Remove(e.place)
		e.place = nil
	}
	if c.entries[e.key] == e {
		delete(c.entries, e.key)
	}
	if err := ignoreGone(c.root.Remove(e.name)); err != nil {
		c.log.Error("can't remove from the cache", "file", e.name, "err", err)
	}
	c.used -= e.size
	e.size = 0
}

// open opens the file of an acquired entry for reading.
func (c *cache) open(e *entry) (*os.File, error) {
	file, err := c.root.Open(e.name)
	if err != nil {
		return nil, fmt.Errorf("cache: %w: %w", err, errs.Unavailable)
	}
	return file, nil
}
