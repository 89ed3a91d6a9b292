package httpapi

import (
	"context"
	"fmt"

	"mezzo/api/errs"
	"mezzo/api/mesos/v1/agent"
	"mezzo/images"
)

// Images manages the images on this machine. *images.Store implements it.
type Images interface {
	// Prune removes the images that no container uses, except those for which keep returns true.
	Prune(ctx context.Context, keep func(images.Ref) bool) (removed []string, err error)
}

// pruneImages answers the call PRUNE_IMAGES.
func (s *Server) pruneImages(ctx context.Context, c *agent.Call_PruneImages) error {
	if s.Images == nil {
		return fmt.Errorf("this agent has no images: %w", errs.Unsupported)
	}
	excluded := make(map[images.Ref]bool)
	for _, i := range c.GetExcludedImages() {
		ref, err := images.ParseRef(i.GetDocker().GetName())
		if err != nil {
			return fmt.Errorf("excluded image: %w", err)
		}
		excluded[ref] = true
	}
	removed, err := s.Images.Prune(ctx, func(r images.Ref) bool { return excluded[r] })
	if len(removed) > 0 {
		s.Log.Info("images removed", "images", removed)
	}
	return err
}
