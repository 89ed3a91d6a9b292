package images

// A snapshot for each container would cost five commits of containerd's databases. So the containers of one agent that use the same
// image share one snapshot, the base. Nobody mounts a base. It keeps the image, it tells the image's layers, and its directory
// holds the containers' writable layers, which are therefore on containerd's disk:
//
//	snapshots/7/fs/              the base's directory
//	    CONTAINER/fs/            the container's changes to the files of the image
//	    CONTAINER/work/          the work directory of its overlay
//
// The directories are the only record of who uses a base. A Store removes a base only after it has removed the base's directory, which
// works only while that is empty, and no name of a base is used twice. So no container can join a base that is being removed, and Stores
// that share a containerd need no lock.

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/containerd/containerd/v2/core/mount"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"

	"mezzo/api/errs"
)

// Labels of a base. containerd's garbage collector reads the first two.
//
// Source: containerd's page on garbage collection.
const (
	labelRoot   = "containerd.io/gc.root"              // with any value, the snapshot stays although nothing refers to it
	labelPinned = "containerd.io/gc.ref.content.image" // the digest of the image, which stays as long as the snapshot
	labelBaseOf = "mezzo/base-of"                      // the agent whose containers use the base
)

// bases remembers what the directories of the bases say. The zero value is empty.
type bases struct {
	current sync.Map // the name of the base for new containers, by baseKey
	layers  sync.Map // a writableLayer for each container that Pin or Pinned has seen, until Unpin

	creating  sync.Mutex  // held while a base is created, so that launches that begin together share it
	mayBeIdle atomic.Bool // a base may have lost its last container since removeIdleBases last began
}

type baseKey struct {
	agent string
	image digest.Digest
}

// writableLayer is a container's directory in a base.
type writableLayer struct {
	dir   string
	image string // the digest
}

func (l writableLayer) upperDir() string { return filepath.Join(l.dir, "fs") }
func (l writableLayer) workDir() string  { return filepath.Join(l.dir, "work") }

func (s *Store) snapshots() snapshots.Snapshotter { return s.client.SnapshotService(s.cfg.Snapshotter) }

// errBaseGone means that a base has been removed, or is being removed.
var errBaseGone = fmt.Errorf("its snapshot was removed meanwhile: %w", errs.Unavailable)

// addLayer creates a container's writable layer in a base of img, and returns the overlay that uses it.
func (s *Store) addLayer(ctx context.Context, agent, container string, img Image) (overlay []mount.Mount, err error) {
	const tries = 3
	key := baseKey{agent, img.Digest}
	for range tries {
		var base string
		if base, err = s.currentBase(ctx, key, img); err != nil {
			return nil, err
		}
		if overlay, err = s.addLayerTo(ctx, base, container, img); !errors.Is(err, errBaseGone) {
			break
		}
		s.bases.current.CompareAndDelete(key, base)
	}
	return overlay, err
}

// currentBase returns the name of the base for new containers, and creates one if there is none.
func (s *Store) currentBase(ctx context.Context, key baseKey, img Image) (string, error) {
	if name, ok := s.bases.current.Load(key); ok {
		return name.(string), nil
	}
	s.bases.creating.Lock()
	defer s.bases.creating.Unlock()
	if name, ok := s.bases.current.Load(key); ok {
		return name.(string), nil
	}
	name := "base-" + rand.Text()
	labels := map[string]string{labelRoot: "mezzo", labelPinned: img.Digest.String(), labelBaseOf: key.agent}
	if _, err := s.snapshots().Prepare(ctx, name, img.ChainID, snapshots.WithLabels(labels)); err != nil {
		return "", err
	}
	s.bases.current.Store(key, name)
	return name, nil
}

// addLayerTo is addLayer for one base. It asks containerd each time, because the directory of a base that somebody has removed there
// may belong to another snapshot by now.
//
// Errors: errBaseGone.
func (s *Store) addLayerTo(ctx context.Context, base, container string, img Image) ([]mount.Mount, error) {
	overlay, baseDir, err := s.openBase(ctx, base)
	if err != nil {
		return nil, err
	}
	layer := writableLayer{dir: filepath.Join(baseDir, container), image: img.Digest.String()}
	if err := os.Mkdir(layer.dir, 0o700); errors.Is(err, fs.ErrNotExist) {
		return nil, errBaseGone
	} else if err != nil {
		return nil, err
	}
	s.bases.layers.Store(container, layer)
	// The upper directory becomes the container's root. containerd has given the base's directory the owner of the image's root.
	var st syscall.Stat_t
	if err := syscall.Stat(baseDir, &st); err != nil {
		return nil, &fs.PathError{Op: "stat", Path: baseDir, Err: err}
	}
	upper := layer.upperDir()
	if err := errors.Join(os.Mkdir(layer.workDir(), 0o711), os.Mkdir(upper, 0o700)); err != nil {
		return nil, err
	}
	if err := errors.Join(os.Lchown(upper, int(st.Uid), int(st.Gid)), os.Chmod(upper, fs.FileMode(st.Mode).Perm())); err != nil {
		return nil, err
	}
	overlay.Options = slices.DeleteFunc(overlay.Options, func(option string) bool {
		return strings.HasPrefix(option, "upperdir=") || strings.HasPrefix(option, "workdir=")
	})
	overlay.Options = append(overlay.Options, "workdir="+layer.workDir(), "upperdir="+upper)
	return []mount.Mount{overlay}, nil
}

// openBase returns the overlay of an active snapshot, and its upper directory.
//
// Errors: errBaseGone; errs.Unsupported.
func (s *Store) openBase(ctx context.Context, name string) (overlay mount.Mount, dir string, err error) {
	mounts, err := s.snapshots().Mounts(ctx, name)
	if errdefs.IsNotFound(err) {
		return overlay, "", errBaseGone
	}
	if err != nil {
		return overlay, "", err
	}
	for _, m := range mounts {
		for _, option := range m.Options {
			if dir, ok := strings.CutPrefix(option, "upperdir="); ok {
				return m, dir, nil
			}
		}
	}
	return overlay, "", fmt.Errorf("containerd's snapshotter %s makes no overlays: %w", s.cfg.Snapshotter, errs.Unsupported)
}

// walkBases calls visit with each base that matches a filter, and with its directory, which may be missing.
func (s *Store) walkBases(ctx context.Context, filter string, visit func(base snapshots.Info, dir string) error) error {
	var all []snapshots.Info
	failed := s.walkSnapshots(ctx, filter, func(info snapshots.Info) { all = append(all, info) })
	for _, base := range all {
		_, dir, err := s.openBase(ctx, base.Name)
		if err == nil {
			err = visit(base, dir)
		}
		if !errors.Is(err, errBaseGone) {
			failed = errors.Join(failed, err)
		}
	}
	return failed
}

// findLayers returns the containers that have a writable layer in the bases of an agent, and remembers the layers.
func (s *Store) findLayers(ctx context.Context, agent string) (containers []string, err error) {
	s.bases.mayBeIdle.Store(true) // an earlier process may have left a base
	err = s.walkBases(ctx, fmt.Sprintf("labels.%q==%q", labelBaseOf, agent), func(base snapshots.Info, dir string) error {
		entries, err := os.ReadDir(dir)
		if errors.Is(err, fs.ErrNotExist) {
			return errBaseGone
		}
		for _, e := range entries {
			containers = append(containers, e.Name())
			s.bases.layers.Store(e.Name(), writableLayer{dir: filepath.Join(dir, e.Name()), image: base.Labels[labelPinned]})
		}
		return err
	})
	return containers, err
}

// removeIdleBases removes the bases of all agents that no container uses, so that their images can be removed.
func (s *Store) removeIdleBases(ctx context.Context) error {
	s.bases.mayBeIdle.Store(false)
	err := s.walkBases(ctx, fmt.Sprintf("labels.%q", labelBaseOf), func(base snapshots.Info, dir string) error {
		switch err := syscall.Rmdir(dir); {
		case errors.Is(err, syscall.ENOTEMPTY), errors.Is(err, syscall.EEXIST):
			return nil
		case err != nil && !errors.Is(err, fs.ErrNotExist): // it is missing if an earlier removal was interrupted
			return &fs.PathError{Op: "remove", Path: dir, Err: err}
		}
		s.bases.current.CompareAndDelete(baseKey{base.Labels[labelBaseOf], digest.Digest(base.Labels[labelPinned])}, base.Name)
		if err := s.snapshots().Remove(ctx, base.Name); !errdefs.IsNotFound(err) {
			return err
		}
		return nil
	})
	if err != nil {
		s.bases.mayBeIdle.Store(true)
		return fmt.Errorf("remove the snapshots that no container uses: %w", classify(err))
	}
	return nil
}
