package images

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/containerd/containerd/v2/core/mount"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/containerd/containerd/v2/pkg/identifiers"

	"mezzo/api/errs"
	"mezzo/internal/tenantfs"
)

// Pin gives a container of an agent an empty writable layer, and returns the overlay of that layer and img. Until Unpin, the layer
// protects the content of img from garbage collection, even if the image's name is deleted or moves to another image. Pin replaces an
// earlier layer of the container. The caller must call Unpin, also after an error.
//
// agent must not be empty, and must stay the same after a restart. Calls for one container must not overlap.
func (s *Store) Pin(ctx context.Context, agent, container string, img Image) ([]mount.Mount, error) {
	if err := identifiers.Validate(container); err != nil { // it becomes a part of a path, and of a mount's options
		return nil, fmt.Errorf("%w: %w", err, errs.Invalid)
	}
	if _, err := s.removeLayer(ctx, container); err != nil { // an interrupted launch may have left one
		return nil, err
	}
	mounts, err := s.addLayer(s.context(ctx), agent, container, img)
	if err != nil {
		s.bases.mayBeIdle.Store(true)
		return nil, fmt.Errorf("prepare a snapshot of image %s: %w", img.Ref, classify(err))
	}
	s.uses.notePin(img.Ref)
	return mounts, nil
}

// Unpin removes a container's writable layer, and so releases its image. It succeeds even if the container has no layer. If ctx ends
// first, the next call continues. To remove a layer of an earlier process, call Pinned first.
func (s *Store) Unpin(ctx context.Context, container string) error {
	if found, err := s.removeLayer(ctx, container); found {
		return err
	}
	return s.removeOwnSnapshot(s.context(ctx), container)
}

// removeLayer removes a container's directory in a base, and reports whether the container had one.
func (s *Store) removeLayer(ctx context.Context, container string) (found bool, err error) {
	known, found := s.bases.layers.Load(container)
	if !found {
		return false, nil
	}
	layer := known.(writableLayer)
	s.uses.noteUnpin(layer.image)
	if err = tenantfs.Empty(ctx, layer.dir); err != nil && ctx.Err() != nil {
		return true, fmt.Errorf("remove the writable layer of %s: %w", container, err)
	}
	if err == nil {
		err = os.Remove(layer.dir)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // A file that can't be deleted must not keep the container's resources.
		s.log.Warn("can't remove all files of a container; the next start of the agent tries again", "dir", layer.dir, "err", err)
	}
	s.bases.layers.Delete(container)
	s.bases.mayBeIdle.Store(true)
	return true, nil
}

// LayerDir returns the directory with a container's changes to the files of its image, or "" if the container has no writable layer.
func (s *Store) LayerDir(ctx context.Context, container string) (string, error) {
	if layer, ok := s.bases.layers.Load(container); ok {
		return layer.(writableLayer).upperDir(), nil
	}
	dir, err := s.ownSnapshotDir(s.context(ctx), container)
	return dir, classify(err)
}

// Pinned returns the containers of an agent that have a writable layer, including those of earlier processes.
func (s *Store) Pinned(ctx context.Context, agent string) ([]string, error) {
	ctx = s.context(ctx)
	inBases, err := s.findLayers(ctx, agent)
	withOwn, ownErr := s.findOwnSnapshots(ctx, agent)
	if err := errors.Join(err, ownErr); err != nil {
		return nil, fmt.Errorf("list the writable layers of containers: %w", classify(err))
	}
	return append(withOwn, inBases...), nil
}

func (s *Store) walkSnapshots(ctx context.Context, filter string, visit func(snapshots.Info)) error {
	return s.snapshots().Walk(ctx, func(_ context.Context, info snapshots.Info) error {
		visit(info)
		return nil
	}, filter)
}
