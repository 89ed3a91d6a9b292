package images

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/remotes"
	"github.com/containerd/errdefs"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"mezzo/internal/pause"
)

// Progress is how much of an image has been fetched. TotalBytes grows while manifests are read. Once DoneBytes
// has reached it, the image is being unpacked.
type Progress struct {
	DoneBytes, TotalBytes int64
	Queued                bool   // the fetch waits for others from the same registry
	Problem               string // why the fetch does not advance; "" if it does
}

func (p Progress) unpacking() bool { return p.TotalBytes > 0 && p.DoneBytes >= p.TotalBytes }

// String returns p as a message for a status update.
func (p Progress) String() string {
	text := "Pulling the image"
	if p.TotalBytes > 0 {
		text += fmt.Sprintf(": %d of %d MiB", p.DoneBytes>>20, p.TotalBytes>>20)
	}
	switch {
	case p.Queued:
		return "Waiting for your other pulls from the same registry (the agent's --max_pulls)"
	case p.Problem != "":
		return text + ": " + p.Problem
	case p.unpacking():
		return "Unpacking the image"
	}
	return text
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

// repeat calls report in the background after each reportInterval, until stop returns.
func repeat(ctx context.Context, report func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for pause.For(ctx, reportInterval) == nil {
			report(ctx)
		}
	})
	return func() { cancel(); wg.Wait() }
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
			// Another pull of the same blob, or the garbage collector, may have removed it already.
			if err := t.store.Abort(ctx, st.Ref); err != nil && !errdefs.IsNotFound(err) {
				return err
			}
		}
	}
	return nil
}
