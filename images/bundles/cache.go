// Package bundles keeps the unpacked bundles that the containers of an agent mount. See package uploads.
//
//	DIR/trees/KEY/files        an unpacked bundle; KEY is made of its owner and its digest
//	DIR/trees/KEY/size         the bytes that it takes on disk
//	DIR/trees/KEY/count        the number of its files
//	DIR/pins/CONTAINER/KEY     an empty file: the container mounts that bundle
//	DIR/tmp/                   bundles that are being unpacked or removed
//
// # Invariants
//
//  1. A tree appears only after it has matched its digest and was synced, and never changes.
//  2. A tree exists only if a master has delivered it for that owner. Owners share nothing.
//  3. A pinned tree is not removed, also after a restart.
package bundles

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/opencontainers/go-digest"
	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/api/readable"
	"mezzo/internal/bundle"
	"mezzo/internal/diskspace"
	"mezzo/internal/lanes"
	"mezzo/internal/tenantfs"
	"mezzo/internal/tenantfs/tarball"
)

// Source downloads bundles. *images.Masters implements it.
type Source interface {
	ReadBundle(ctx context.Context, owner string, d digest.Digest, read func(io.Reader) error) error
}

// Admit returns an errs.Exhausted unless an owner may keep a tree that it has just unpacked.
type Admit func(ctx context.Context, owner string, written tenantfs.Use) error

// Cache holds the bundles of one agent. It touches no file before its first bundle, and is safe for concurrent use.
//
// Errors of Pin and Copy: those of the Source and of bundle.Unpack; errs.Exhausted if the disk is full, or the owner has used up its
// share of it.
type Cache struct {
	dir       string
	source    Source
	admit     Admit
	fetching  *lanes.Lanes // lets one caller at a time fetch a tree, by its key
	unpacking *lanes.Lanes // limits the downloads of each owner, whose space is checked only afterwards
	cleanTmp  sync.Once    // removes what an earlier process left in DIR/tmp
	mu        sync.Mutex   // held while a pin is added, and while unpinned trees are chosen and moved away

	fitting map[string]bool // the keys of the trees that moveSurplus has last kept, which fit into the limits together; guarded by mu
}

// maxUnpacking is the number of bundles that one owner can fetch at a time.
const maxUnpacking = 3

// PinsDir is the subdirectory of a Cache that has an entry for each container with pins.
const PinsDir = "pins"

// New returns a Cache in a directory that only root can enter. admit may be nil.
func New(dir string, source Source, admit Admit) *Cache {
	return &Cache{dir: dir, source: source, admit: admit, fetching: lanes.New(1), unpacking: lanes.New(maxUnpacking)}
}

// Pin returns the directory with the files of an owner's bundle, which every user can read. It stays until
// Release is called for the container, which must be a valid file name. The caller must not change it.
func (c *Cache) Pin(ctx context.Context, container, owner string, d digest.Digest) (string, error) {
	key := keyPrefix(owner) + d.Encoded()
	if err := c.addPin(container, key); err != nil {
		return "", classify(err)
	}
	leave, err := c.fetching.Enter(ctx, key)
	if err != nil {
		return "", err
	}
	defer leave()
	tree := filepath.Join(c.dir, "trees", key)
	if _, err := os.Stat(tree); err == nil {
		return filepath.Join(tree, "files"), nil
	}
	return filepath.Join(tree, "files"), c.unpack(ctx, owner, d, bundle.Readable, func(files string) error {
		if err := seal(files); err != nil {
			return err
		}
		if err := c.checkRoom(ctx, owner, costOf(filepath.Dir(files))); err != nil {
			return err
		}
		return os.Rename(filepath.Dir(files), tree)
	})
}

// keyPrefix returns the beginning of the keys of an owner's trees.
func keyPrefix(owner string) string { return fmt.Sprintf("%x-", sha256.Sum256([]byte(owner))) }

// costOf returns what seal has recorded of a tree. A record that a crash has lost counts as 0.
func costOf(tree string) tarball.Cost {
	read := func(name string) int64 {
		text, _ := os.ReadFile(filepath.Join(tree, name))
		n, _ := strconv.ParseInt(string(text), 10, 64)
		return n
	}
	return tarball.Cost{Bytes: read("size"), Files: read("count")}
}

func (c *Cache) checkRoom(ctx context.Context, owner string, written tarball.Cost) error {
	if c.admit == nil {
		return nil
	}
	err := c.admit(ctx, owner, tenantfs.Use(written))
	if errors.Is(err, errs.Exhausted) {
		return fmt.Errorf("the uploaded files take %s, but %s: free some disk space, or use another agent: %w",
			readable.Bytes(float64(written.Bytes)), errs.Text(err), errs.Exhausted)
	}
	return err
}

// DiskUse adds up the trees of an owner.
func (c *Cache) DiskUse(_ context.Context, owner string) (sum tenantfs.Use, err error) {
	trees, err := os.ReadDir(filepath.Join(c.dir, "trees"))
	if errors.Is(err, fs.ErrNotExist) {
		return sum, nil
	}
	prefix := keyPrefix(owner)
	for _, tree := range trees {
		if strings.HasPrefix(tree.Name(), prefix) {
			sum = sum.Plus(tenantfs.Use(costOf(filepath.Join(c.dir, "trees", tree.Name()))))
		}
	}
	return sum, err
}

func (c *Cache) addPin(container, key string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	pins := filepath.Join(c.dir, PinsDir, container)
	if err := errors.Join(os.MkdirAll(pins, 0o700), os.MkdirAll(filepath.Join(c.dir, "trees"), 0o700)); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(pins, key), nil, 0o600) // no sync: the container does not outlive the kernel
}

// Copy calls use with a temporary directory that has the files of an owner's bundle, with their original modes.
func (c *Cache) Copy(ctx context.Context, owner string, d digest.Digest, use func(dir string) error) error {
	return c.unpack(ctx, owner, d, bundle.Original, use)
}

// unpack downloads a bundle into TMP/files, and calls use with that path. It then removes TMP, unless use has moved it.
func (c *Cache) unpack(ctx context.Context, owner string, d digest.Digest, modes bundle.Modes, use func(files string) error) (err error) {
	leave, err := c.unpacking.Enter(ctx, owner)
	if err != nil {
		return err
	}
	defer leave()
	tmp, err := c.tmpName()
	if err != nil {
		return classify(err)
	}
	defer func() { err = classify(errors.Join(err, tenantfs.RemoveAll(tmp))) }()
	files := filepath.Join(tmp, "files")
	err = c.source.ReadBundle(ctx, owner, d, func(archive io.Reader) error {
		if err := errors.Join(tenantfs.RemoveAll(files), os.MkdirAll(files, 0o700), os.Chmod(files, 0o755)); err != nil {
			return err
		}
		return bundle.Unpack(archive, files, modes)
	})
	if err != nil {
		return err
	}
	return use(files)
}

// tmpName returns a new path in DIR/tmp.
func (c *Cache) tmpName() (path string, err error) {
	tmp := filepath.Join(c.dir, "tmp")
	c.cleanTmp.Do(func() { err = tenantfs.RemoveAll(tmp) })
	return filepath.Join(tmp, rand.Text()), errors.Join(err, os.MkdirAll(tmp, 0o700))
}

// maxSingleSyncs is the number of files above which seal syncs their whole file system instead.
const maxSingleSyncs = 100

// seal syncs a tree of files and records its size beside it.
func seal(files string) error {
	const block = 4096
	size, paths := int64(0), []string{filepath.Dir(files)}
	count := int64(0)
	err := tenantfs.Walk(context.Background(), files, func(e *tenantfs.Entry) error {
		count++
		size += e.Stat.Size + block
		path, err := e.Path()
		if !e.IsSymlink() && len(paths) <= maxSingleSyncs {
			paths = append(paths, filepath.Join(files, path))
		}
		return err
	})
	if err != nil {
		return err
	}
	flush := (*os.File).Sync
	if len(paths) > maxSingleSyncs {
		paths = paths[:1]
		flush = func(f *os.File) error { return os.NewSyscallError("syncfs", unix.Syncfs(int(f.Fd()))) }
	}
	for _, path := range paths {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		if err := errors.Join(flush(f), f.Close()); err != nil {
			return err
		}
	}
	return errors.Join(os.WriteFile(filepath.Join(filepath.Dir(files), "size"), strconv.AppendInt(nil, size, 10), 0o600),
		os.WriteFile(filepath.Join(filepath.Dir(files), "count"), strconv.AppendInt(nil, count, 10), 0o600))
}

// The cache keeps the most recently used of the trees without a pin, within these limits.
const (
	maxUnusedBytes = 256 << 20
	maxUnusedTrees = 256
)

// Release removes the pins of a container, and the trees that the cache then has too many of.
func (c *Cache) Release(container string) error {
	pins := filepath.Join(c.dir, PinsDir, container)
	keys, err := os.ReadDir(pins)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, key := range keys {
		_ = os.Chtimes(filepath.Join(c.dir, "trees", key.Name()), time.Time{}, time.Now()) // its download may have failed
	}
	if err := errors.Join(err, tenantfs.RemoveAll(pins)); err != nil {
		return err
	}
	moved, err := c.moveSurplus(keys)
	for _, path := range moved {
		err = errors.Join(err, tenantfs.RemoveAll(path))
	}
	return err
}

// Trim removes the trees without a pin, the least recently used first, until enough returns true or ctx ends.
func (c *Cache) Trim(ctx context.Context, enough func() bool) error {
	for !enough() && ctx.Err() == nil {
		moved, err := c.moveOldest()
		if moved == "" || err != nil {
			return err
		}
		if err := tenantfs.RemoveAll(moved); err != nil {
			return err
		}
	}
	return nil
}

// moveOldest moves the least recently used tree without a pin to DIR/tmp. It returns the new path, or "" if there is no such tree.
func (c *Cache) moveOldest() (to string, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	unused, err := c.unusedTrees()
	if len(unused) == 0 {
		return "", nil // the directory need not exist
	}
	oldest := slices.MinFunc(unused, func(a, b fs.FileInfo) int { return a.ModTime().Compare(b.ModTime()) })
	if err == nil {
		to, err = c.tmpName()
	}
	if err == nil {
		err = os.Rename(filepath.Join(c.dir, "trees", oldest.Name()), to)
	}
	return to, err
}

// moveSurplus moves the unused trees that exceed the limits to DIR/tmp, and returns their new paths. released are the pins that were
// just removed. The elements of an array release the same tree again and again, which must not cost a look at all trees each time.
func (c *Cache) moveSurplus(released []fs.DirEntry) (moved []string, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	pinned, err := c.pinnedKeys()
	if err != nil || !slices.ContainsFunc(released, func(key fs.DirEntry) bool { return !pinned[key.Name()] && !c.fitting[key.Name()] }) {
		return nil, err
	}
	unused, err := c.unusedTrees()
	if err != nil {
		return nil, err
	}
	c.fitting = make(map[string]bool)
	slices.SortFunc(unused, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	var total int64
	for i, info := range unused {
		tree := filepath.Join(c.dir, "trees", info.Name())
		text, _ := os.ReadFile(filepath.Join(tree, "size"))
		size, err := strconv.ParseInt(string(text), 10, 64) // fails if a crash has lost the file
		if err == nil && total+size <= maxUnusedBytes && i < maxUnusedTrees {
			total += size
			c.fitting[info.Name()] = true
			continue
		}
		to, err := c.tmpName()
		if err == nil {
			err = os.Rename(tree, to)
		}
		if err != nil {
			return moved, err
		}
		moved = append(moved, to)
	}
	return moved, nil
}

// pinnedKeys returns the keys of the trees with a pin.
func (c *Cache) pinnedKeys() (map[string]bool, error) {
	pinned := map[string]bool{}
	err := tenantfs.Walk(context.Background(), filepath.Join(c.dir, PinsDir), func(e *tenantfs.Entry) error {
		if !e.IsDir() {
			pinned[e.Name] = true
		}
		return nil
	})
	return pinned, err
}

// unusedTrees returns the trees without a pin.
func (c *Cache) unusedTrees() (unused []fs.FileInfo, err error) {
	pinned, err := c.pinnedKeys()
	if err != nil {
		return nil, err
	}
	trees, err := os.ReadDir(filepath.Join(c.dir, "trees"))
	for _, tree := range trees {
		if info, err := tree.Info(); err == nil && !pinned[tree.Name()] {
			unused = append(unused, info)
		}
	}
	return unused, err
}

// classify adds the class errs.Exhausted to the error of a full disk.
func classify(err error) error {
	if diskspace.IsFull(err) {
		return fmt.Errorf("the agent's disk is full: %w: %w", err, errs.Exhausted)
	}
	return err
}
