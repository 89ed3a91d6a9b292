package images

import (
	"context"
	"fmt"
	"maps"

	"github.com/containerd/containerd/v2/core/leases"
	"github.com/containerd/containerd/v2/core/mount"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/containerd/errdefs"
)

// Labels of a container's snapshot, which containerd's garbage collector reads. A lease would have the same effect, but would cost
// three more commits of containerd's database for each container.
//
// Source: containerd's page on garbage collection.
const (
	labelRoot   = "containerd.io/gc.root"              // with any value, the snapshot stays although nothing refers to it
	labelPinned = "containerd.io/gc.ref.content.image" // the digest of the image, which stays as long as the snapshot
)

// Pin creates a writable snapshot of img that is named after its owner, and returns the snapshot's mounts. Until Unpin, the snapshot
// protects the content of img from garbage collection, even if the image's name is deleted or moves to another image. Pin replaces an
// earlier snapshot of the same owner.
//
// Unlike the other methods, Pin and Unpin do not add the containerd namespace to ctx.
func (s *Store) Pin(ctx context.Context, owner string, labels map[string]string, img Image) ([]mount.Mount, error) {
	all := map[string]string{labelRoot: "mezzo", labelPinned: img.Digest.String()}
	maps.Copy(all, labels)
	layers := s.client.SnapshotService(s.cfg.Snapshotter)
	mounts, err := layers.Prepare(ctx, owner, img.ChainID, snapshots.WithLabels(all))
	if errdefs.IsAlreadyExists(err) { // left over from an interrupted launch
		if err = layers.Remove(ctx, owner); err == nil {
			mounts, err = layers.Prepare(ctx, owner, img.ChainID, snapshots.WithLabels(all))
		}
	}
	if err != nil {
		return nil, fmt.Errorf("prepare a snapshot of image %s: %w", img.Ref, classify(err))
	}
	s.uses.notePin(img.Ref)
	return mounts, nil
}

// Unpin removes the snapshot that Pin created for an owner, and so releases its image. It succeeds even if the owner has no snapshot.
func (s *Store) Unpin(ctx context.Context, owner string) error {
	layers := s.client.SnapshotService(s.cfg.Snapshotter)
	info, err := layers.Stat(ctx, owner)
	if err == nil {
		s.uses.noteUnpin(info.Labels[labelPinned])
		err = layers.Remove(ctx, owner)
	}
	if err == nil || errdefs.IsNotFound(err) {
		// Release 0.3.0 has pinned images with leases. The deletion of a missing lease writes nothing.
		err = s.client.LeasesService().Delete(ctx, leases.Lease{ID: owner})
	}
	if err != nil && !errdefs.IsNotFound(err) {
		return fmt.Errorf("remove the snapshot of %s: %w", owner, classify(err))
	}
	return nil
}

// Owners returns the owners whose Pin has had this label. Like Pin, it does not add the containerd namespace to ctx.
func (s *Store) Owners(ctx context.Context, label, value string) (owners []string, err error) {
	filter := fmt.Sprintf("labels.%q==%q", label, value)
	old, err := s.client.LeasesService().List(ctx, filter) // see Unpin
	for _, l := range old {
		owners = append(owners, l.ID)
	}
	if err == nil {
		err = s.walkSnapshots(ctx, filter, func(info snapshots.Info) { owners = append(owners, info.Name) })
	}
	if err != nil {
		return nil, fmt.Errorf("list the snapshots of containers: %w", classify(err))
	}
	return owners, nil
}

func (s *Store) walkSnapshots(ctx context.Context, filter string, visit func(snapshots.Info)) error {
	return s.client.SnapshotService(s.cfg.Snapshotter).Walk(ctx, func(_ context.Context, info snapshots.Info) error {
		visit(info)
		return nil
	}, filter)
}
