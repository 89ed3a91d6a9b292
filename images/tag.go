package images

// A service resolves a tag once, and names the digest in all later launches. containerd finds an image only by the name
// under which it was pulled. So the Store gives the image of a tag a second name, with its digest, when a launch asks for
// that and when the tag moves on. Further replicas and rollbacks then need no registry.

import (
	"context"
	"fmt"

	ctdimages "github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/errdefs"
)

// useTag makes an image that this machine has under a tag of its repository known by its digest too, if ref has that digest.
func (s *Store) useTag(ctx context.Context, ref Ref) {
	if ref.digest() == "" || ref.isUpload() {
		return
	}
	if _, known := s.findRecord(ctx, ref); known {
		return
	}
	all, _ := s.client.ImageService().List(ctx, fmt.Sprintf("target.digest==%q", ref.digest())) // After an error, the pull decides.
	for _, rec := range all {
		if tag := (Ref{name: rec.Name}); tag.repository() == ref.repository() {
			s.nameByDigest(ctx, tag, rec)
			return
		}
	}
}

// findRecord returns containerd's record of an image, and whether it could be read.
func (s *Store) findRecord(ctx context.Context, ref Ref) (ctdimages.Image, bool) {
	rec, err := s.client.ImageService().Get(ctx, ref.name)
	return rec, err == nil
}

// nameByDigest copies the record of a tag. The copy has the same repository and labels, and so the same readers.
func (s *Store) nameByDigest(ctx context.Context, tag Ref, rec ctdimages.Image) {
	rec.Name = tag.repository() + "@" + rec.Target.Digest.String()
	if _, err := s.client.ImageService().Create(ctx, rec); err != nil && !errdefs.IsAlreadyExists(err) {
		s.log.Warn("can't name an image by its digest; a launch that needs it will ask the registry", "image", rec.Name, "err", err)
	}
}

// watchTag is called before a tag is pulled again. The caller passes the new image to the result, which
// names the tag's earlier image by its digest if the tag has moved.
func (s *Store) watchTag(ctx context.Context, tag Ref) func(Image) {
	rec, known := s.findRecord(ctx, tag)
	return func(now Image) {
		if known && now.Digest != rec.Target.Digest {
			s.nameByDigest(ctx, tag, rec)
		}
	}
}
