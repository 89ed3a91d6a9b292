package images

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	ctdimages "github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/errdefs"
)

// Prune removes unused images, waits until their content is deleted, and returns their names. An
// image stays if a container has pinned it, if it was requested through Ensure within the last
// Config.PruneGrace, or if keep returns true. Images with unparsable names and images in other
// containerd namespaces are ignored.
//
// Errors: Prune continues if an image can't be removed, so the list of names is valid even with an
// error.
func (s *Store) Prune(ctx context.Context, keep func(Ref) bool) (removed []string, err error) {
	ctx = s.context(ctx)
	pinned, err := s.pinnedDigests(ctx)
	if err != nil {
		return nil, fmt.Errorf("prune images: %w", classify(err))
	}
	list, err := s.client.ImageService().List(ctx)
	if err != nil {
		return nil, fmt.Errorf("prune images: %w", classify(err))
	}
	var problems []error
	for _, rec := range list {
		ref, err := parseStoredName(rec.Name)
		if err != nil || pinned[rec.Target.Digest.String()] || s.recent.has(rec.Name) || keep(ref) {
			continue
		}
		err = s.client.ImageService().Delete(ctx, rec.Name, ctdimages.SynchronousDelete())
		if err != nil && !errdefs.IsNotFound(err) {
			problems = append(problems, fmt.Errorf("prune image %s: %w", rec.Name, classify(err)))
			continue
		}
		removed = append(removed, rec.Name)
	}
	return removed, errors.Join(problems...)
}

// pinnedDigests returns the digests of all content that a lease refers to. Pin creates such a
// containerd lease for each container.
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
	return pinned, nil
}

// recentImages remembers which images were recently requested through Ensure. Prune keeps them,
// because the caller may not have pinned them yet.
type recentImages struct {
	ttl      time.Duration // how long an image is remembered: Config.PruneGrace
	mu       sync.Mutex
	lastUsed map[string]time.Time // by full reference
}

// touch marks an image as used now, and evicts expired entries.
func (r *recentImages) touch(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lastUsed == nil {
		r.lastUsed = make(map[string]time.Time)
	}
	now := time.Now()
	for other, at := range r.lastUsed {
		if now.Sub(at) > r.ttl {
			delete(r.lastUsed, other)
		}
	}
	r.lastUsed[name] = now
}

// has reports whether an image was used within the last ttl.
func (r *recentImages) has(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	at, ok := r.lastUsed[name]
	return ok && time.Since(at) <= r.ttl
}
