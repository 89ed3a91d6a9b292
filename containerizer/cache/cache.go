// Package cache keeps the disposable directories in which jobs store the packages that they download.
//
//	DIR/trees/BOOT_OWNER_KEY_RANDOM/files                  a cache; the time of its parent is that of its last use
//	DIR/trees/BOOT_OWNER_KEY_RANDOM/files/task-CONTAINER   files that end with one container, such as its virtual environment
//	DIR/pins/CONTAINER                                     a symlink to the name of the cache that the container mounts
//
// A container's own directory is in the cache, because hard links can't cross mounts.
// See docs/design/jobs.md#the-cache-for-packages.
//
// # Invariants
//
//  1. Two containers share a cache only if they have the same owner and the same key.
//  2. A pinned cache is not removed, also after a restart. It can be retired: new containers then get an empty one.
//  3. No cache is used after a reboot, because package managers don't sync their files.
package cache

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"mezzo/internal/tenantfs"
)

// The limits of one owner's caches on a machine. Sweep enforces them.
const (
	maxBytes  = 20 << 30
	maxFiles  = 1_000_000
	maxCaches = 32
	maxIdle   = 7 * 24 * time.Hour
)

// measureInterval is the shortest time between two measurements of a cache that is in use.
const measureInterval = 5 * time.Minute

// PinsDir is the subdirectory of a Store that has an entry for each container with a cache.
const PinsDir = "pins"

// Store holds the caches of one agent. It is safe for concurrent use.
type Store struct {
	dir   string
	boot  string       // the first part of the names of usable caches
	limit tenantfs.Use // for each owner

	mu    sync.Mutex
	trees map[string]*tree // by name
	pins  map[string]*tree // by container; the values are in trees
}

// tree is one cache. Store.mu guards its fields.
type tree struct {
	name     string
	users    int       // the number of its pins
	usedAt   time.Time // when a container last got or released it
	retired  bool      // no further container gets it
	use      tenantfs.Use
	measured time.Time // when the measurement of use began; zero before the first
}

func hash(text string) string { return fmt.Sprintf("%.16x_", sha256.Sum256([]byte(text))) }

// owner returns the part of the name that stands for the owner.
func (t *tree) owner() string {
	_, rest, _ := strings.Cut(t.name, "_")
	owner, _, _ := strings.Cut(rest, "_")
	return owner + "_"
}

// Open returns the Store in a directory that no container can reach. boot is the kernel's boot ID. It creates no file before the first Pin.
func Open(dir, boot string) *Store {
	s := &Store{dir: dir, boot: hash(boot), trees: map[string]*tree{}, pins: map[string]*tree{}}
	s.limit = tenantfs.Use{Bytes: maxBytes, Files: maxFiles}
	trees, _ := os.ReadDir(filepath.Join(dir, "trees")) // a cache that is not listed is never used or removed
	for _, entry := range trees {
		if info, err := entry.Info(); err == nil {
			s.trees[entry.Name()] = &tree{name: entry.Name(), usedAt: info.ModTime(), retired: !strings.HasPrefix(entry.Name(), s.boot)}
		}
	}
	pins, _ := os.ReadDir(filepath.Join(dir, PinsDir))
	for _, pin := range pins {
		name, _ := os.Readlink(filepath.Join(dir, PinsDir, pin.Name()))
		if t := s.trees[name]; t != nil {
			s.pins[pin.Name()] = t
			t.users++
		}
	}
	return s
}

func (s *Store) path(t *tree) string { return filepath.Join(s.dir, "trees", t.name) }

// FilesOf returns the part of a cache's directory that containers mount.
func FilesOf(dir string) string { return filepath.Join(dir, "files") }

// TaskDir returns the name of a container's own directory among those files.
func TaskDir(container string) string { return "task-" + container }

// Pin returns the directory of an owner's cache with a key, and creates it if necessary. The cache stays until Release is called for
// the container, which must be a valid file name. Call Prepare next.
func (s *Store) Pin(container, owner, key string) (dir string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t := s.pins[container]; t != nil {
		return s.path(t), nil
	}
	prefix := s.boot + hash(owner) + hash(key)
	t := &tree{name: prefix + rand.Text()}
	for _, other := range s.trees {
		if !other.retired && strings.HasPrefix(other.name, prefix) {
			t = other
		}
	}
	pin := filepath.Join(s.dir, PinsDir, container)
	if err := errors.Join(os.MkdirAll(filepath.Dir(pin), 0o700), os.MkdirAll(s.path(t), 0o700), tenantfs.RemoveAll(pin)); err != nil {
		return "", err
	}
	s.trees[t.name] = t
	if err := os.Symlink(t.name, pin); err != nil { // no sync: the container does not outlive the kernel
		return "", err
	}
	s.pins[container] = t
	t.users++
	s.touch(t)
	return s.path(t), nil
}

func (s *Store) touch(t *tree) {
	t.usedAt = time.Now()
	_ = os.Chtimes(s.path(t), time.Time{}, t.usedAt) // at worst, the cache expires early
}

// Prepare creates the files of the cache in dir, and the container's own directory among them, for a user. The container's other users
// can write there too, because an entry point may drop to one of them.
func Prepare(dir, container string, uid, gid uint32) error {
	if err := os.MkdirAll(FilesOf(dir), 0o700); err != nil {
		return err
	}
	root, err := os.OpenRoot(FilesOf(dir)) // other containers may have planted symlinks
	if err != nil {
		return err
	}
	defer root.Close()
	err = root.MkdirAll(TaskDir(container), 0o700)
	for _, name := range []string{".", TaskDir(container)} {
		err = errors.Join(err, root.Lchown(name, int(uid), int(gid)), root.Chmod(name, 0o777))
	}
	return err
}

// Of returns the directory of a container's cache, or "". It does no I/O.
func (s *Store) Of(container string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t := s.pins[container]; t != nil {
		return s.path(t)
	}
	return ""
}

// Release removes the own directory and the pin of a container that has ended, if it has them.
func (s *Store) Release(container string) (err error) {
	if dir := s.Of(container); dir != "" { // No task can replace the directory "files" itself.
		err = tenantfs.RemoveAll(filepath.Join(FilesOf(dir), TaskDir(container)))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if t := s.pins[container]; t != nil {
		delete(s.pins, container)
		t.users--
		s.touch(t)
	}
	return errors.Join(err, tenantfs.RemoveAll(filepath.Join(s.dir, PinsDir, container)))
}

// IdleUse adds up the caches of an owner that no container mounts, as of the last Sweep.
func (s *Store) IdleUse(owner string) (sum tenantfs.Use) {
	s.mu.Lock()
	defer s.mu.Unlock()
	own := hash(owner)
	for _, t := range s.trees {
		if t.users == 0 && t.owner() == own {
			sum = sum.Plus(t.use)
		}
	}
	return sum
}

// newestFirst returns the caches by their last use. Those in use come first.
func (s *Store) newestFirst() []*tree {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.SortedFunc(maps.Values(s.trees), func(a, b *tree) int {
		if inUse := min(b.users, 1) - min(a.users, 1); inUse != 0 {
			return inUse
		}
		return b.usedAt.Compare(a.usedAt)
	})
}

// Sweep retires the caches that have expired or that exceed their owner's limits, and removes the retired ones that no container
// mounts. Call it every minute. It does no I/O for a cache that has not been used since its last measurement.
func (s *Store) Sweep(ctx context.Context, now time.Time) (err error) {
	kept, count := map[string]tenantfs.Use{}, map[string]int{} // by owner
	for _, t := range s.newestFirst() {
		s.measure(ctx, t, now)
		s.mu.Lock()
		with := kept[t.owner()].Plus(t.use)
		tooMuch := with.Bytes > s.limit.Bytes || with.Files > s.limit.Files || count[t.owner()] >= maxCaches
		t.retired = t.retired || tooMuch || t.users == 0 && now.Sub(t.usedAt) > maxIdle
		retired := t.retired
		s.mu.Unlock()
		if retired {
			err = errors.Join(err, s.removeUnlessPinned(t))
		} else {
			kept[t.owner()] = with
			count[t.owner()]++
		}
	}
	return err
}

// measure updates t.use if that is due.
func (s *Store) measure(ctx context.Context, t *tree, now time.Time) {
	s.mu.Lock()
	isDue := t.usedAt.After(t.measured) // IdleUse is all that counts a cache without users.
	if t.users > 0 {
		isDue = now.Sub(t.measured).Abs() >= measureInterval
	}
	isDue = isDue && !t.retired
	s.mu.Unlock()
	if !isDue {
		return
	}
	var use tenantfs.Use
	_ = tenantfs.Measure(ctx, s.path(t), &use) // a part is better than nothing
	s.mu.Lock()
	defer s.mu.Unlock()
	t.use, t.measured = use, now
}

// Trim removes the caches that no container mounts, the least recently used first, until enough returns true or ctx ends.
func (s *Store) Trim(ctx context.Context, enough func() bool) (err error) {
	for _, t := range slices.Backward(s.newestFirst()) {
		if enough() || ctx.Err() != nil {
			break
		}
		err = errors.Join(err, s.removeUnlessPinned(t))
	}
	return err
}

// removeUnlessPinned removes a cache. It first renames it, so that a restarted agent does not use what is left of it.
func (s *Store) removeUnlessPinned(t *tree) error {
	s.mu.Lock()
	if t.users > 0 || s.trees[t.name] != t {
		s.mu.Unlock()
		return nil
	}
	delete(s.trees, t.name)
	s.mu.Unlock()
	path := s.path(t)
	if away := filepath.Join(filepath.Dir(path), "removed_"+rand.Text()); os.Rename(path, away) == nil { // fails on a full disk
		path = away
	}
	return tenantfs.RemoveAll(path)
}
