// Package bundles keeps the unpacked bundles that the containers of an agent mount. See package uploads.
//
//	DIR/trees/KEY/files        an unpacked bundle; KEY is made of its owner, its digest and any layerMark
//	DIR/trees/KEY/size         the bytes that it takes on disk
//	DIR/trees/KEY/count        the number of its files
//	DIR/trees/KEY/longest      see Directory.LongestDir
//	DIR/trees/KEY/layers       only for the manifest of a directory, which has no files: the digests of its layers
//	DIR/pins/CONTAINER/KEY     an empty file: the container mounts that bundle
//	DIR/tmp/                   bundles that are being unpacked or removed
//
// # Invariants
//
//  1. A tree appears only after it has matched its digest and was synced, and never changes.
//  2. A tree exists only if a master has delivered it for that owner. Owners share nothing.
//  3. A pinned tree is not removed, also after a restart. The pin of a manifest covers its layers.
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
	"mezzo/api/mezzo/uploads"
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
// Errors of Pin, PinDirectory and Copy: those of the Source and of bundle.Unpack; errs.Exhausted if the disk is full, or the owner has
// used up its share of it.
type Cache struct {
	dir       string
	source    Source
	admit     Admit
	fetching  *lanes.Lanes // lets one caller at a time fetch a tree, by its key
	unpacking *lanes.Lanes // limits the downloads of each owner, whose space is checked only afterwards
	cleanTmp  sync.Once    // removes what an earlier process left in DIR/tmp
	mu        sync.Mutex   // held while a pin is added, and while unpinned trees are chosen and moved away

	fitting map[string]bool // the keys of the trees that moveSurplus has last kept, which fit into the limits together; guarded by mu
	// pins has the containers in DIR/pins by their keys, so that a release need not read all of them. It is nil until pinnedKeys has
	// read them, and guarded by mu.
	pins map[string]map[string]bool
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
	leave, err := c.pinAndEnter(ctx, container, key)
	if err != nil {
		return "", err
	}
	defer leave()
	return filepath.Join(c.tree(key), "files"), c.fetch(ctx, owner, []wanted{{key, d}}, unpackReadable)
}

// pinAndEnter adds a pin, and waits until no other caller fetches that tree.
func (c *Cache) pinAndEnter(ctx context.Context, container, key string) (leave func(), err error) {
	if err := c.addPin(container, key); err != nil {
		return nil, classify(err)
	}
	return c.fetching.Enter(ctx, key)
}

func (c *Cache) tree(key string) string { return filepath.Join(c.dir, "trees", key) }

// wanted names a tree, and its download.
type wanted struct {
	key    string
	digest digest.Digest
}

// unpacker writes a download into the empty directory files.
type unpacker func(download io.Reader, files string) error

// fetch adds those of some pinned trees that the cache lacks. It checks the space and syncs once for all of them.
func (c *Cache) fetch(ctx context.Context, owner string, all []wanted, unpack unpacker) error {
	missing := slices.DeleteFunc(slices.Clone(all), func(w wanted) bool {
		_, err := os.Stat(c.tree(w.key))
		return err == nil
	})
	if len(missing) == 0 {
		return nil
	}
	return c.inTmp(ctx, owner, func(tmp string) error {
		var written tarball.Cost
		for _, w := range missing {
			files := filepath.Join(tmp, w.key, "files")
			if err := c.download(ctx, owner, w.digest, files, unpack); err != nil {
				return err
			}
			cost, err := describe(files)
			if err != nil {
				return err
			}
			written = written.Plus(cost)
			if err := checkLayers(written); err != nil && len(missing) > 1 { // bundle.Unpack has limited a single tree
				return err
			}
		}
		if err := errors.Join(c.checkRoom(ctx, owner, written), syncTree(tmp)); err != nil {
			return err
		}
		for _, w := range missing {
			// Another directory with the same layer may have been faster.
			if err := os.Rename(filepath.Join(tmp, w.key), c.tree(w.key)); err != nil && !errors.Is(err, fs.ErrExist) {
				return err
			}
		}
		return nil
	})
}

// keyPrefix returns the beginning of the keys of an owner's trees.
func keyPrefix(owner string) string { return fmt.Sprintf("%x-", sha256.Sum256([]byte(owner))) }

// costOf returns what describe has recorded of a tree.
func costOf(tree string) tarball.Cost {
	return tarball.Cost{Bytes: readNumber(tree, "size"), Files: readNumber(tree, "count")}
}

// readNumber returns one of the records beside the files of a tree. A missing record counts as 0.
func readNumber(tree, name string) int64 {
	text, _ := os.ReadFile(filepath.Join(tree, name))
	n, _ := strconv.ParseInt(string(text), 10, 64)
	return n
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
	err := os.WriteFile(filepath.Join(pins, key), nil, 0o600) // no sync: the container does not outlive the kernel
	if err == nil && c.pins != nil {
		c.notePin(container, key)
	}
	return err
}

func (c *Cache) notePin(container, key string) {
	if c.pins[key] == nil {
		c.pins[key] = map[string]bool{}
	}
	c.pins[key][container] = true
}

// Copy calls use with a temporary directory that has the files of an owner's bundle, with their original modes.
func (c *Cache) Copy(ctx context.Context, owner string, d digest.Digest, use func(dir string) error) error {
	return c.inTmp(ctx, owner, func(tmp string) error {
		files := filepath.Join(tmp, "files")
		unpack := func(r io.Reader, files string) error { return bundle.Unpack(r, files, bundle.Original) }
		if err := c.download(ctx, owner, d, files, unpack); err != nil {
			return err
		}
		return use(files)
	})
}

// inTmp waits until an owner may download, and calls use with a new path in DIR/tmp. It then removes what use has left there.
func (c *Cache) inTmp(ctx context.Context, owner string, use func(tmp string) error) error {
	leave, err := c.unpacking.Enter(ctx, owner)
	if err != nil {
		return err
	}
	defer leave()
	tmp, err := c.tmpName()
	if err != nil {
		return classify(err)
	}
	return classify(errors.Join(use(tmp), tenantfs.RemoveAll(tmp)))
}

// download unpacks a bundle into the directory files. It first replaces that directory's parent with an empty one.
func (c *Cache) download(ctx context.Context, owner string, d digest.Digest, files string, unpack unpacker) error {
	return c.source.ReadBundle(ctx, owner, d, func(archive io.Reader) error {
		if err := errors.Join(tenantfs.RemoveAll(filepath.Dir(files)), os.MkdirAll(files, 0o700), os.Chmod(files, 0o755)); err != nil {
			return err
		}
		return unpack(archive, files)
	})
}

// tmpName returns a new path in DIR/tmp.
func (c *Cache) tmpName() (path string, err error) {
	tmp := filepath.Join(c.dir, "tmp")
	c.cleanTmp.Do(func() { err = tenantfs.RemoveAll(tmp) })
	return filepath.Join(tmp, rand.Text()), errors.Join(err, os.MkdirAll(tmp, 0o700))
}

// blockBytes is the estimated use of the disk by a file, besides its content.
const blockBytes = 4096

// describe measures a tree of files, and records the results beside it.
func describe(files string) (cost tarball.Cost, err error) {
	longest := 0
	err = tenantfs.Walk(context.Background(), files, func(e *tenantfs.Entry) error {
		cost.Files++
		cost.Bytes += e.Stat.Size + blockBytes
		if !e.IsDir() {
			return nil
		}
		path, err := e.Path()
		longest = max(longest, len("/")+len(path))
		return err
	})
	for name, n := range map[string]int64{"size": cost.Bytes, "count": cost.Files, "longest": int64(longest)} {
		err = errors.Join(err, os.WriteFile(filepath.Join(filepath.Dir(files), name), strconv.AppendInt(nil, n, 10), 0o600))
	}
	return cost, err
}

// maxSingleSyncs is the number of files above which syncTree syncs their whole file system instead.
const maxSingleSyncs = 100

// syncTree writes a tree of files to the disk.
func syncTree(top string) error {
	var paths []string
	errMany := errors.New("too many files")
	err := tenantfs.Walk(context.Background(), top, func(e *tenantfs.Entry) error {
		path, err := e.Path()
		if !e.IsSymlink() {
			paths = append(paths, filepath.Join(top, path))
		}
		if len(paths) > maxSingleSyncs {
			return errMany
		}
		return err
	})
	flush := (*os.File).Sync
	if errors.Is(err, errMany) {
		paths = paths[:1]
		flush = func(f *os.File) error { return os.NewSyscallError("syncfs", unix.Syncfs(int(f.Fd()))) }
	} else if err != nil {
		return err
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
	return nil
}

// The cache keeps the most recently used of the trees without a pin, within these limits.
const (
	maxUnusedBytes = 256 << 20
	maxUnusedTrees = 16 * uploads.MaxLayers
)

// Release removes the pins of a container, and the trees that the cache then has too many of.
func (c *Cache) Release(container string) error {
	pins := filepath.Join(c.dir, PinsDir, container)
	keys, err := os.ReadDir(pins)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, key := range keys {
		layers, _ := c.layersOf(key.Name()) // moveSurplus reports the error
		for _, used := range append(layers, wanted{key: key.Name()}) {
			_ = os.Chtimes(c.tree(used.key), time.Time{}, time.Now()) // its download may have failed
		}
	}
	if err := errors.Join(err, tenantfs.RemoveAll(pins)); err != nil {
		return err
	}
	moved, err := c.moveSurplus(container, keys)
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

// moveSurplus moves the unused trees that exceed the limits to DIR/tmp, and returns their new paths. released are the pins that a
// container has just lost. The elements of an array release the same tree again and again, which must not cost a look at all trees.
func (c *Cache) moveSurplus(container string, released []fs.DirEntry) (moved []string, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, key := range released {
		delete(c.pins[key.Name()], container)
		if len(c.pins[key.Name()]) == 0 {
			delete(c.pins, key.Name())
		}
	}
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

// pinnedKeys returns the keys of the trees with a pin, and those of their layers.
func (c *Cache) pinnedKeys() (map[string]bool, error) {
	if c.pins == nil {
		c.pins = map[string]map[string]bool{}
		err := tenantfs.Walk(context.Background(), filepath.Join(c.dir, PinsDir), func(e *tenantfs.Entry) error {
			path, err := e.Path()
			if !e.IsDir() {
				c.notePin(filepath.Dir(path), e.Name)
			}
			return err
		})
		if err != nil {
			c.pins = nil
			return nil, err
		}
	}
	pinned := map[string]bool{}
	for key := range c.pins {
		layers, err := c.layersOf(key)
		if err != nil {
			return nil, err
		}
		for _, tree := range append(layers, wanted{key: key}) {
			pinned[tree.key] = true
		}
	}
	return pinned, nil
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
