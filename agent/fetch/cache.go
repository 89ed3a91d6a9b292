package fetch

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/api/limits/ledger"
	"mezzo/internal/tenantfs"
)

const (
	cacheFiles      = "files"     // subdirectory of Config.CacheDir that holds the cached files
	clientDirPrefix = "download-" // prefix of the Hadoop client's temporary directories in Config.CacheDir
)

const (
	maxIdleEntries = 10_000 // so that empty files can't take memory and inodes without end
	entryBytes     = 4096   // bytes charged to a principal for each entry, on top of its content
)

// cache is a size-limited LRU cache of downloaded files on disk. The Fetcher uses it for URIs whose
// cache field is set.
//
// A caller pins an entry with acquire, reads it with open, and unpins it with release. Concurrent
// callers share one download, and pinned entries are never evicted. Space is reserved as the bytes
// arrive, because the size of a download is not always known in advance. To make room, the principal
// that has the most loses its least recently used entry, and a principal never displaces one that has less.
type cache struct {
	root     *os.Root // directory of the files
	maxBytes int64    // limit on the total size of the files
	log      *slog.Logger

	mu      sync.Mutex        // guards the fields below
	used    int64             // bytes of all files, complete or not; at most maxBytes
	held    *ledger.Pool      // each principal's part of used, plus entryBytes for each of its entries
	lastID  int64             // counter from which file names are generated
	entries map[string]*entry // complete files, and downloads that a caller still waits for
	idle    *list.List        // complete, unpinned entries, most recently used first
}

// entry is one file of the cache.
type entry struct {
	principal string
	key       string             // in cache.entries
	name      string             // of the file in cache.root
	meter     *meter             // progress of the download
	cancel    context.CancelFunc // aborts the download
	done      chan struct{}      // closed once the download is over

	// Guarded by cache.mu:
	pins     int           // number of callers that are using or waiting for the entry
	size     int64         // bytes reserved so far
	err      error         // why the download failed; set before done is closed
	idleElem *list.Element // in cache.idle; nil while the entry is pinned or incomplete
}

// openCache opens the cache in dir, and removes the files that an earlier process left there.
func openCache(dir string, maxBytes int64, log *slog.Logger) (*cache, error) {
	// The Hadoop client runs as the task's user. Mode 0711 lets it reach its own temporary directory
	// in dir without being able to list the others.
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
		return nil, invalid("cache %q: the directory must be owned by the agent's user and not writable by others", dir)
	}
	existing, err := fs.ReadDir(root.FS(), ".")
	if err != nil {
		return nil, err
	}
	for _, e := range existing {
		if e.Name() == cacheFiles || strings.HasPrefix(e.Name(), clientDirPrefix) {
			if err := tenantfs.RemoveAllIn(root, e.Name()); err != nil {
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
	return &cache{
		root: files, maxBytes: maxBytes, log: log, entries: make(map[string]*entry), idle: list.New(), held: ledger.NewPool(ledger.Limit{}),
	}, nil
}

// acquire returns the complete entry for key, pinned until the caller releases it. On a cache miss
// it calls fill to download the content, once for all concurrent callers. The download is canceled
// only when all of them have given up. Progress is reported through m.
//
// Errors: errFull if the cache has no room, an error from fill, or the cause of ctx's cancellation.
func (c *cache) acquire(
	ctx context.Context, principal, key string, m *meter, fill func(context.Context, target, *meter) error,
) (*entry, error) {
	c.mu.Lock()
	e := c.entries[key]
	if e == nil {
		e = c.add(ctx, principal, key, m, fill)
	}
	e.pins++
	if e.idleElem != nil {
		c.idle.Remove(e.idleElem)
		e.idleElem = nil
	}
	c.mu.Unlock()

	m.follow(e.meter) // if another caller started the download, show its progress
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

// add creates an entry and starts its download in a new goroutine. The caller must hold mu.
func (c *cache) add(ctx context.Context, principal, key string, m *meter, fill func(context.Context, target, *meter) error) *entry {
	// Detach from the first caller's context, because it may give up while others are still waiting.
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	c.lastID++
	e := &entry{key: key, name: strconv.FormatInt(c.lastID, 10), meter: m, cancel: cancel, done: make(chan struct{})}
	e.principal = principal
	c.entries[key] = e
	c.held.Add(principal, entryBytes)
	if c.idle.Len() >= maxIdleEntries {
		c.evictFor(principal)
	}
	go func() {
		defer cancel()
		err := c.write(ctx, e, fill)
		c.mu.Lock()
		defer c.mu.Unlock()
		e.err = err
		if err != nil {
			c.drop(e)
		} else if e.pins == 0 {
			c.markIdle(e)
		}
		close(e.done)
	}()
	return e
}

// write downloads the entry into its file.
func (c *cache) write(ctx context.Context, e *entry, fill func(context.Context, target, *meter) error) error {
	file, err := c.root.OpenFile(e.name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("cache: %w", err)
	}
	return errors.Join(fill(ctx, &reservingWriter{target: file, c: c, e: e}, e.meter), file.Close())
}

// reservingWriter reserves cache space for e before each write, and fails with errFull if there is
// none.
type reservingWriter struct {
	target
	c *cache
	e *entry
}

func (r *reservingWriter) Write(p []byte) (int, error) {
	if !r.c.reserve(r.e, int64(len(p))) {
		return 0, errFull
	}
	return r.target.Write(p)
}

// Truncate shortens the file, and returns the space that this frees to the cache.
func (r *reservingWriter) Truncate(size int64) error {
	r.c.mu.Lock()
	r.c.used -= r.e.size - size
	r.c.held.Add(r.e.principal, size-r.e.size)
	r.e.size = size
	r.c.mu.Unlock()
	return r.target.Truncate(size)
}

// reserve reserves n more bytes for e, evicting idle entries if necessary. It returns false if the
// cache has no room.
func (c *cache) reserve(e *entry, n int64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e.size+n > c.maxBytes {
		return false // it would not fit into an empty cache
	}
	for c.used+n > c.maxBytes {
		if !c.evictFor(e.principal) {
			return false
		}
	}
	c.used += n
	c.held.Add(e.principal, n)
	e.size += n
	return true
}

// evictFor drops an idle entry to make room for a principal, and reports whether it could. c.mu must be held.
func (c *cache) evictFor(principal string) bool {
	var victim *entry
	most := c.held.Held(principal) - 1
	for at := c.idle.Back(); at != nil; at = at.Prev() {
		if e := at.Value.(*entry); c.held.Held(e.principal) > most {
			victim, most = e, c.held.Held(e.principal)
		}
	}
	if victim != nil {
		c.log.Debug("dropped from the cache", "file", victim.name)
		c.drop(victim)
	}
	return victim != nil
}

// FreeCache removes the cached files that no fetch uses, until enough returns true. It does nothing unless isShort accepts the
// directory of the cache.
func (f *Fetcher) FreeCache(isShort func(dir string) bool, enough func() bool) {
	if f.cache == nil || !isShort(f.cfg.CacheDir) {
		return
	}
	for more := true; more && !enough(); {
		more = f.cache.dropOldest()
	}
}

// dropOldest drops the least recently used entry that is idle, and reports whether there was one.
func (c *cache) dropOldest() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	oldest := c.idle.Back()
	if oldest != nil {
		c.drop(oldest.Value.(*entry))
	}
	return oldest != nil
}

// release unpins an entry. If the last caller releases it during the download, release cancels the
// download and waits until the file has been removed.
func (c *cache) release(e *entry) {
	c.mu.Lock()
	e.pins--
	wasLastPin := e.pins == 0
	downloadOver := false
	select {
	case <-e.done:
		downloadOver = true
		if wasLastPin && e.err == nil {
			c.markIdle(e)
		}
	default:
		if wasLastPin && c.entries[e.key] == e {
			// The download is about to be canceled. Later callers must start their own instead of
			// getting its error.
			delete(c.entries, e.key)
		}
	}
	c.mu.Unlock()
	if wasLastPin && !downloadOver {
		e.cancel()
		<-e.done
	}
}

// markIdle puts a complete, unpinned entry on the LRU list. If all callers gave up just before the
// download completed, the entry is no longer in c.entries and is dropped instead. c.mu must be held.
func (c *cache) markIdle(e *entry) {
	if c.entries[e.key] != e {
		c.drop(e)
		return
	}
	e.idleElem = c.idle.PushFront(e)
}

// drop deletes an unpinned or failed entry and its file, and frees its space. The caller must hold
// mu.
func (c *cache) drop(e *entry) {
	if e.idleElem != nil {
		c.idle.Remove(e.idleElem)
		e.idleElem = nil
	}
	if c.entries[e.key] == e {
		delete(c.entries, e.key)
	}
	if err := ignoreNotExist(c.root.Remove(e.name)); err != nil {
		c.log.Error("can't remove from the cache", "file", e.name, "err", err)
	}
	c.used -= e.size
	c.held.Add(e.principal, -e.size-entryBytes)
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
