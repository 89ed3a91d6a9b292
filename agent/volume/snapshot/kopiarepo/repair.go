package kopiarepo

import (
	"context"
	"errors"

	"github.com/kopia/kopia/repo/blob"
	"github.com/kopia/kopia/repo/content"
	"github.com/kopia/kopia/repo/content/indexblob"
)

// repairIndex replaces the damaged blobs of the index, each of which makes the whole repository unreadable. Each pack ends
// with the entries for its own chunks, so repairIndex adds all of those to the index. The next Prune drops the needless ones.
//
// It does the same if the index is lost, and reports whether it has found anything to repair.
func repairIndex(ctx context.Context, r Repository) (bool, error) {
	s, err := openWith(ctx, r, &guard{Storage: r.Storage, hideIndex: true, readBack: true})
	if err != nil {
		return false, err
	}
	defer s.Close(ctx)
	all, err := blob.ListAllBlobs(ctx, r.Storage, indexblob.V0IndexBlobPrefix)
	if err != nil {
		return false, err
	}
	var damaged []blob.ID
	decrypter := indexblob.NewEncryptionManager(s.guard, s.contents.ContentFormat(), nil, nil)
	for _, m := range all {
		switch err := discard(ctx, decrypter.GetEncryptedBlob, m.BlobID); {
		case errors.As(err, new(storageError)) || ctx.Err() != nil:
			return false, classify(ctx, err, "")
		case err != nil:
			damaged = append(damaged, m.BlobID)
		}
	}
	if len(damaged) == 0 && len(all) > 0 {
		return false, nil
	}
	if err := s.indexPacks(ctx); err != nil {
		return false, err
	}
	for _, id := range damaged {
		if err := s.guard.DeleteBlob(ctx, id); err != nil {
			return false, err
		}
	}
	return true, nil
}

// lacksIndex reports whether the repository has packs, but has lost its whole index, which may be a single blob.
// A first Take that has not ended also has no index yet, but it has the marker of its session.
func (s *session) lacksIndex(ctx context.Context) (bool, error) {
	found := errors.New("found")
	if err := s.each(ctx, func(content.Info) error { return found }); errors.Is(err, found) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	markers, err := blob.ListAllBlobs(ctx, s.guard, content.BlobIDPrefixSession)
	if err != nil || len(markers) > 0 {
		return false, err
	}
	err = s.listPacks(ctx)
	return len(s.guard.packs) > 0, err
}

// discard calls a function of kopia that fills a buffer of an internal type.
func discard[T any, P interface {
	*T
	Close()
}](ctx context.Context, get func(context.Context, blob.ID, P) error, id blob.ID) error {
	out := P(new(T))
	defer out.Close()
	return get(ctx, id, out)
}

// indexPacks adds the entries at the end of each pack to the index. It skips a pack whose end is damaged.
func (s *session) indexPacks(ctx context.Context) error {
	if err := s.listPacks(ctx); err != nil {
		return err
	}
	waiting := 0
	for id, length := range s.guard.packs {
		entries, err := s.contents.RecoverIndexFromPackBlob(context.WithValue(ctx, uncached{}, true), id, length, true /* commit */)
		if errors.As(err, new(storageError)) || ctx.Err() != nil {
			return classify(ctx, err, "")
		}
		waiting += len(entries)
		if waiting >= flushEvery {
			waiting = 0
			if err := s.contents.Flush(ctx); err != nil {
				return plain(err)
			}
		}
	}
	return plain(s.contents.Flush(ctx))
}
