package images

// A container that release 0.4.0 or an earlier one has started has a snapshot of its own, which is named after the container. With
// release 0.3.0, a lease of the same name keeps that snapshot. Such a container keeps both until it ends.

import (
	"context"
	"errors"
	"fmt"

	"github.com/containerd/containerd/v2/core/leases"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/containerd/errdefs"

	"mezzo/internal/tenantfs"
)

// labelOwner is the label of such a snapshot or lease that names its agent.
const labelOwner = "mezzo/owner"

// findOwnSnapshots returns the containers of an agent that have a snapshot of their own.
func (s *Store) findOwnSnapshots(ctx context.Context, agent string) (containers []string, err error) {
	filter := fmt.Sprintf("labels.%q==%q", labelOwner, agent)
	leased, err := s.client.LeasesService().List(ctx, filter)
	for _, l := range leased {
		containers = append(containers, l.ID)
	}
	if err == nil {
		err = s.walkSnapshots(ctx, filter, func(info snapshots.Info) { containers = append(containers, info.Name) })
	}
	return containers, err
}

// ownSnapshotDir returns the upper directory of a container's own snapshot, or "" if it has none.
func (s *Store) ownSnapshotDir(ctx context.Context, container string) (string, error) {
	_, dir, err := s.openBase(ctx, container)
	if errors.Is(err, errBaseGone) {
		return "", nil
	}
	return dir, err
}

// removeOwnSnapshot removes a container's own snapshot and its lease, if it has them.
func (s *Store) removeOwnSnapshot(ctx context.Context, container string) error {
	info, err := s.snapshots().Stat(ctx, container)
	if err == nil {
		s.uses.noteUnpin(info.Labels[labelPinned])
		// containerd needs a descriptor for each level of a tree, and would fail at a deep one in each of its collections.
		if dir, _ := s.ownSnapshotDir(ctx, container); dir != "" {
			_ = tenantfs.Empty(ctx, dir) // An error must not keep the container. If ctx has ended, Remove fails too.
		}
		err = s.snapshots().Remove(ctx, container)
	}
	if err == nil || errdefs.IsNotFound(err) {
		err = s.client.LeasesService().Delete(ctx, leases.Lease{ID: container}) // the deletion of a missing lease writes nothing
	}
	if err != nil && !errdefs.IsNotFound(err) {
		return fmt.Errorf("remove the snapshot of %s: %w", container, classify(err))
	}
	return nil
}
