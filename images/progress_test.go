package images

import (
	"context"
	"slices"
	"testing"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/errdefs"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// fakeIngestStore is a content store with a fixed list of ingests (uncommitted downloads).
type fakeIngestStore struct {
	content.Store
	listed    []content.Status // returned by ListStatuses
	collected string           // a listed ingest that is garbage-collected before Abort
	aborted   []string         // the ingests that Abort removed
}

func (s *fakeIngestStore) ListStatuses(context.Context, ...string) ([]content.Status, error) {
	return s.listed, nil
}

func (s *fakeIngestStore) Abort(_ context.Context, ref string) error {
	if ref == s.collected {
		return errdefs.ErrNotFound
	}
	s.aborted = append(s.aborted, ref)
	return nil
}

// TestAbortPoisoned checks that abortPoisoned aborts only the fully downloaded ingests of its own
// pull, and tolerates an ingest that was garbage-collected in the meantime.
func TestAbortPoisoned(t *testing.T) {
	// Each blob is 10 bytes long, and Offset is the number of bytes downloaded. A complete ingest
	// that was never committed is "poisoned": it is assumed to have failed its digest check.
	s := &fakeIngestStore{collected: "collected", listed: []content.Status{
		{Ref: "collected", Offset: 10}, {Ref: "whole", Offset: 10}, {Ref: "half", Offset: 5}, {Ref: "another pull's", Offset: 10},
	}}
	// A tracker follows one pull, and its parts are the blobs of that pull.
	tr := &tracker{store: s, blobs: map[string]*trackedBlob{}}
	for _, ref := range []string{"collected", "whole", "half"} {
		tr.blobs[ref] = &trackedBlob{desc: ocispec.Descriptor{Size: 10}}
	}
	if err := tr.abortPoisoned(t.Context()); err != nil {
		t.Error(err)
	}
	if !slices.Equal(s.aborted, []string{"whole"}) {
		t.Errorf("aborted %q, want only \"whole\"", s.aborted)
	}
}
