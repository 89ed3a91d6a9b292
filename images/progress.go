package images

import (
	"context"
	"sync"
	"time"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/remotes"
	"github.com/containerd/errdefs"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// Progress is how much of an image has been fetched. TotalBytes grows while manifests are read. Once DoneBytes
// has reached it, the image is being unpacked.
type Progress struct {
	DoneBytes, TotalBytes int64
}

// reportInterval is the time between progress reports. Each report costs a few calls to containerd.
const reportInterval = 250 * time.Millisecond

// tracker records the blobs of one pull (manifests, configuration and layers), in order to report
// progress and to discard corrupt downloads.
type tracker struct {
	store content.Store
	mu    sync.Mutex              // guards blobs
	blobs map[string]*trackedBlob // by ingest name; an ingest is a blob that containerd is still writing
}

// trackedBlob is one blob of an image.
type trackedBlob struct {
	desc      ocispec.Descriptor
	doneBytes int64 // bytes fetched; accessed only by tracker.progress
}

// Handle starts tracking a blob. containerd's client calls it for each blob that the pull discovers.
func (t *tracker) Handle(ctx context.Context, desc ocispec.Descriptor) ([]ocispec.Descriptor, error) {
	key := remotes.MakeRefKey(ctx, desc)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.blobs[key] == nil {
		t.blobs[key] = &trackedBlob{desc: desc}
	}
	return nil, nil // no child blobs to add
}

// run calls report periodically until ctx is done.
func (t *tracker) run(ctx context.Context, report func(Progress)) {
	tick := time.NewTicker(reportInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			if p, err := t.progress(ctx); err == nil {
				report(p)
			}
		}
	}
}

// progress asks containerd how much of each blob has been downloaded.
func (t *tracker) progress(ctx context.Context) (Progress, error) {
	active, err := t.store.ListStatuses(ctx, "")
	if err != nil {
		return Progress{}, err
	}
	offsets := make(map[string]int64, len(active))
	for _, st := range active {
		offsets[st.Ref] = st.Offset
	}
	t.mu.Lock()
	blobs := make(map[string]*trackedBlob, len(t.blobs))
	for key, p := range t.blobs {
		blobs[key] = p
	}
	t.mu.Unlock()

	var sum Progress
	for key, p := range blobs { // only this goroutine changes doneBytes
		if offset, ok := offsets[key]; ok {
			p.doneBytes = offset
		} else if p.doneBytes < p.desc.Size {
			// Without an ingest, the download either has not started or is complete. Info finds only
			// complete blobs.
			if info, err := t.store.Info(ctx, p.desc.Digest); err == nil {
				p.doneBytes = info.Size
			}
		}
		sum.DoneBytes += p.doneBytes
		sum.TotalBytes += p.desc.Size
	}
	return sum, nil
}

// abortPoisoned discards this pull's ingests that are fully downloaded but were never committed, as
// happens when a blob does not match its digest. Otherwise the next pull would resume them at their
// end, download nothing, and fail verification again.
func (t *tracker) abortPoisoned(ctx context.Context) error {
	active, err := t.store.ListStatuses(ctx, "")
	if err != nil {
		return err
	}
	for _, st := range active {
		t.mu.Lock()
		p := t.blobs[st.Ref]
		t.mu.Unlock()
		if p != nil && st.Offset >= p.desc.Size {
			// The pull is over, so its containerd lease no longer protects the ingest, and the
			// garbage collector may have removed it already.
			if err := t.store.Abort(ctx, st.Ref); err != nil && !errdefs.IsNotFound(err) {
				return err
			}
		}
	}
	return nil
}
