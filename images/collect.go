package images

// Unused images are removed for four reasons, always the least recently used first:
//
//   - Collect: less than the headroom is free. This is housekeeping, so it spares images that are likely
//     to be needed soon. Otherwise a disk that is filled by other data would cause a pull for each launch.
//   - Free: the agent would otherwise remove sandboxes.
//   - Reclaim: the disk is so full that the agent is about to stop working.
//   - withRoom: a fetch ran out of space.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	ctdimages "github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/leases"
	"github.com/containerd/errdefs"

	"mezzo/api/errs"
	"mezzo/internal/diskspace"
)

const (
	// DefaultHeadroom is more than the 10 % at which agents delete old sandboxes, because an image
	// can be fetched again, and a task's output can't.
	DefaultHeadroom = 0.15
	// extraHeadroom is how much Collect frees beyond the headroom, so that it need not run after each pull.
	extraHeadroom = 0.05
	// maxFetchTries limits the attempts of a fetch that runs out of space.
	maxFetchTries = 8

	// labelUsed is the image label with the time of the last use, which orders images after a restart.
	labelUsed = "mezzo/last-used"
	// labelFetcher is the label with Config.Owner on the lease of a fetch.
	labelFetcher = "mezzo/fetcher"
)

// Collect removes unused images if less than Config.Headroom of their disk is free. It keeps those that
// were used within Config.PruneGrace, or within an hour if they had to be fetched again after a removal.
// Call it regularly: it also saves when each image was last used.
func (s *Store) Collect(ctx context.Context) error {
	ctx = s.context(ctx)
	s.removing.Lock()
	defer s.removing.Unlock()
	err := errors.Join(s.saveUses(ctx), s.deleteStaleLeases(ctx))
	if s.bases.mayBeIdle.Load() {
		err = errors.Join(err, s.removeIdleBases(ctx))
	}
	s.uses.expire()
	if s.allDisks(func(d diskspace.Space) bool { return d.Free() >= s.cfg.Headroom }) {
		return err
	}
	return errors.Join(err, s.evict(ctx, s.hasHeadroom, func(c candidate) bool {
		idle := time.Since(c.lastUsed)
		return idle <= s.cfg.PruneGrace || c.returned && idle <= returnWindow
	}))
}

// Reclaim removes unused images, however recently they were used, until Config.Roomy accepts their disk.
func (s *Store) Reclaim(ctx context.Context) error {
	if s.cfg.Headroom == 0 || s.cfg.Roomy == nil || s.allDisks(s.cfg.Roomy) {
		return nil
	}
	s.removing.Lock()
	defer s.removing.Unlock()
	return s.evict(s.context(ctx), func() bool { return s.allDisks(s.cfg.Roomy) }, spareNone)
}

// Free removes unused images, however recently they were used, until enough returns true. It removes none if Config.Headroom is 0.
func (s *Store) Free(ctx context.Context, enough func() bool) error {
	if s.cfg.Headroom == 0 || enough() {
		return nil
	}
	s.removing.Lock()
	defer s.removing.Unlock()
	return s.evict(s.context(ctx), enough, spareNone)
}

func spareNone(candidate) bool { return false }

// withRoom calls fetch. If the disk runs full, it removes unused images and calls fetch again.
func (s *Store) withRoom(ctx context.Context, fetch func() (Image, error)) (Image, error) {
	for try := 1; ; try++ {
		before := s.removals.Load()
		img, err := fetch()
		if err == nil {
			if err := s.Reclaim(ctx); err != nil { // an image that barely fits leaves nothing for its container
				s.log.Warn("can't free disk space for a container", "err", err)
			}
			return img, nil
		}
		err = classify(err)
		full := errors.Is(err, errs.Exhausted)
		if full && s.cfg.Headroom > 0 {
			if err := s.makeRoom(ctx, before); err != nil {
				s.log.Warn("can't free disk space for an image", "err", err)
			}
		}
		// A removal can also take a shared layer away from an image that is being unpacked.
		incomplete := errors.Is(err, errs.NotFound) || errors.Is(err, errs.Corrupt)
		if incomplete {
			if err := s.forgetLostBlobs(ctx); err != nil {
				s.log.Warn("can't check the stored images", "err", err)
			}
		}
		if !full && !incomplete || try == maxFetchTries || !s.removedSince(before) {
			return img, err
		}
	}
}

// removedSince waits for a removal that is under way, and reports whether s.removals differs from before.
func (s *Store) removedSince(before uint64) bool {
	s.removing.Lock()
	defer s.removing.Unlock()
	return s.removals.Load() != before
}

// makeRoom frees space after a fetch ran out of it, unless s.removals has changed from before. The size
// of an unpacked image is not known in advance, so makeRoom doubles the free space. That takes few
// attempts, and does not empty the cache for a small image.
func (s *Store) makeRoom(ctx context.Context, before uint64) error {
	s.removing.Lock()
	defer s.removing.Unlock()
	err := s.deleteLeftovers(ctx)
	if s.removals.Load() != before {
		return err
	}
	bytes, inodes := s.free()
	return errors.Join(err, s.evict(ctx, func() bool {
		nowBytes, nowInodes := s.free()
		return s.removals.Load() != before && s.hasHeadroom() && (nowBytes > 2*bytes || nowInodes > 2*inodes)
	}, spareNone))
}

// evict removes leftovers and then unused images until enough returns true. The caller holds s.removing.
func (s *Store) evict(ctx context.Context, enough func() bool, spare func(candidate) bool) error {
	leftoversErr := s.deleteLeftovers(ctx)
	removed, err := s.removeUnused(ctx, func(c candidate) bool { return spare(c) || enough() })
	if len(removed) > 0 {
		s.log.Info("unused images removed to free disk space", "images", removed)
	}
	return errors.Join(leftoversErr, err)
}

// deleteLeftovers deletes what failed fetches have downloaded and unpacked, and the bases that no container uses.
func (s *Store) deleteLeftovers(ctx context.Context) error {
	staleErr := errors.Join(s.deleteStaleLeases(ctx), s.removeIdleBases(ctx))
	// containerd has no call that just runs its garbage collector, but a deletion can wait for it.
	manager := s.client.LeasesService()
	lease, err := manager.Create(ctx, leases.WithRandomID(), leases.WithExpiration(time.Hour))
	if err == nil {
		err = manager.Delete(ctx, lease, leases.SynchronousDelete)
	}
	s.settle()
	return errors.Join(staleErr, err)
}

// deleteStaleLeases deletes the leases of fetches that could not do so, because the agent was killed or
// containerd was down.
func (s *Store) deleteStaleLeases(ctx context.Context) error {
	if s.cfg.Owner == "" {
		return nil
	}
	all, err := s.client.LeasesService().List(ctx, fmt.Sprintf("labels.%q==%q", labelFetcher, s.cfg.Owner))
	for _, l := range all {
		if _, active := s.leases.Load(l.ID); active {
			continue
		}
		if err := s.client.LeasesService().Delete(ctx, l); err != nil && !errdefs.IsNotFound(err) {
			return err
		}
		s.removals.Add(1)
	}
	return err
}

// saveUses updates labelUsed. A launch does not do that, because it would have to wait for the disk. An idle agent
// does not list its images.
func (s *Store) saveUses(ctx context.Context) (err error) {
	if !s.uses.unsaved.Swap(false) {
		return nil
	}
	defer func() {
		if err != nil {
			s.uses.unsaved.Store(true)
		}
	}()
	list, err := s.client.ImageService().List(ctx)
	for _, rec := range list {
		used := s.candidate(rec).lastUsed
		if !used.After(savedUse(rec)) {
			continue
		}
		rec.Labels = map[string]string{labelUsed: used.UTC().Format(time.RFC3339Nano)}
		if _, err := s.client.ImageService().Update(ctx, rec, "labels."+labelUsed); err != nil && !errdefs.IsNotFound(err) {
			return err
		}
	}
	return err
}

// savedUse returns the last use of an image that containerd knows of.
func savedUse(rec ctdimages.Image) time.Time {
	if t, err := time.Parse(time.RFC3339Nano, rec.Labels[labelUsed]); err == nil {
		return t
	}
	return rec.UpdatedAt
}

// disks measures the disks of the images. It leaves out those that can't be measured.
func (s *Store) disks() (all []diskspace.Space) {
	for _, dir := range s.dirs {
		if d, err := s.guard.shares.unreserved(dir); err == nil {
			all = append(all, d)
		}
	}
	return all
}

func (s *Store) allDisks(ok func(diskspace.Space) bool) bool {
	return !slices.ContainsFunc(s.disks(), func(d diskspace.Space) bool { return !ok(d) })
}

func (s *Store) hasHeadroom() bool {
	return s.allDisks(func(d diskspace.Space) bool { return d.Free() >= s.cfg.Headroom+extraHeadroom })
}

// free returns the fewest bytes and inodes that one of the disks has free.
func (s *Store) free() (bytes, inodes uint64) {
	for i, d := range s.disks() {
		if i == 0 {
			bytes, inodes = d.FreeBytes, d.FreeInodes
		}
		bytes, inodes = min(bytes, d.FreeBytes), min(inodes, d.FreeInodes)
	}
	return bytes, inodes
}

func (s *Store) settle() {
	for _, dir := range s.dirs {
		diskspace.Settle(dir)
	}
}
