package images

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	ctdimages "github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/containerd/errdefs"
)

// Prune removes unused images, waits until their content is deleted, and returns their names. An
// image stays if a container has pinned it, if it was requested through Ensure within the last
// Config.PruneGrace, if it is in Config.Excluded, or if keep returns true. Images with unparsable
// names and images in other containerd namespaces are ignored.
//
// Errors: Prune continues if an image can't be removed, so the list of names is valid even with an
// error.
func (s *Store) Prune(ctx context.Context, keep func(Ref) bool) (removed []string, err error) {
	s.removing.Lock()
	defer s.removing.Unlock()
	ctx = s.context(ctx)
	basesErr := s.removeIdleBases(ctx)
	removed, err = s.removeUnused(ctx, func(c candidate) bool { return time.Since(c.requested) <= s.cfg.PruneGrace || keep(c.ref) })
	return removed, errors.Join(basesErr, err)
}

// candidate is an image that may be removed.
type candidate struct {
	ref       Ref       // zero if the name can't be parsed
	requested time.Time // when this process last launched it; zero if it never did
	lastUsed  time.Time // when it was last fetched, launched or released
	returned  bool      // it was needed again soon after a removal
}

func (s *Store) candidate(rec ctdimages.Image) candidate {
	ref, _ := parseStoredName(rec.Name)
	u, unpinned := s.uses.lookup(rec.Name, rec.Target.Digest.String())
	lastUsed := slices.MaxFunc([]time.Time{savedUse(rec), u.last, unpinned}, time.Time.Compare)
	return candidate{ref: ref, requested: u.last, lastUsed: lastUsed, returned: u.returned}
}

// removeUnused removes the images that no container and no launch needs, the least recently used first.
// It calls keep just before each removal. The caller holds s.removing.
func (s *Store) removeUnused(ctx context.Context, keep func(candidate) bool) (removed []string, err error) {
	listed := time.Now()
	pinned, err := s.pinnedDigests(ctx)
	if err != nil {
		return nil, fmt.Errorf("prune images: %w", classify(err))
	}
	list, err := s.client.ImageService().List(ctx)
	if err != nil {
		return nil, fmt.Errorf("prune images: %w", classify(err))
	}
	var unused []candidate
	for _, rec := range list {
		if c := s.candidate(rec); c.ref.name == rec.Name && !pinned[rec.Target.Digest.String()] {
			unused = append(unused, c)
		}
	}
	slices.SortFunc(unused, func(a, b candidate) int { return a.lastUsed.Compare(b.lastUsed) })
	var problems []error
	for _, c := range unused {
		if slices.Contains(s.cfg.Excluded, c.ref) || keep(c) {
			continue
		}
		done := s.uses.beginRemoval(c.ref.name, listed)
		if done == nil {
			continue
		}
		err := s.client.ImageService().Delete(ctx, c.ref.name, ctdimages.SynchronousDelete())
		done()
		if err != nil && !errdefs.IsNotFound(err) {
			problems = append(problems, fmt.Errorf("prune image %s: %w", c.ref, classify(err)))
			continue
		}
		s.removals.Add(1)
		s.settle()
		removed = append(removed, c.ref.name)
	}
	return removed, errors.Join(problems...)
}

// pinnedDigests returns the digests of the images that containers have pinned, and of all content that a lease refers to. Fetches and
// the containers of release 0.3.0 have leases.
func (s *Store) pinnedDigests(ctx context.Context) (map[string]bool, error) {
	all, err := s.client.LeasesService().List(ctx)
	if err != nil {
		return nil, err
	}
	pinned := make(map[string]bool)
	for _, l := range all {
		resources, err := s.client.LeasesService().ListResources(ctx, l)
		if errdefs.IsNotFound(err) {
			continue // the lease was deleted since List
		}
		if err != nil {
			return nil, err
		}
		for _, r := range resources {
			if r.Type == "content" {
				pinned[r.ID] = true
			}
		}
	}
	err = s.walkSnapshots(ctx, fmt.Sprintf("labels.%q", labelPinned), func(info snapshots.Info) { pinned[info.Labels[labelPinned]] = true })
	return pinned, err
}
