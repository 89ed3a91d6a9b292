package images

import (
	"context"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/errdefs"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// forgetLostBlobs deletes containerd's records of blobs that have no file, so that they are fetched again.
//
// containerd 1.6 syncs such a record, but not the file's name, so a loss of power can leave one without
// the other. That also ends this process, so one complete search is enough.
func (s *Store) forgetLostBlobs(ctx context.Context) error {
	s.removing.Lock()
	defer s.removing.Unlock()
	if s.blobsChecked {
		return nil
	}
	store := s.guard.shares.blobs // it also reads layers
	err := store.Walk(ctx, func(blob content.Info) error {
		r, err := store.ReaderAt(ctx, ocispec.Descriptor{Digest: blob.Digest})
		if err != nil || blob.Size == 0 {
			return err
		}
		defer r.Close()
		if _, err := r.ReadAt(make([]byte, 1), 0); !errdefs.IsNotFound(err) {
			return err
		}
		s.log.Warn("a part of an image is missing from the disk, and will be fetched again", "digest", blob.Digest)
		s.removals.Add(1)
		return store.Delete(ctx, blob.Digest)
	})
	s.blobsChecked = err == nil
	return err
}
