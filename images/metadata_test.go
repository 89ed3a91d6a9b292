package images_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"mezzo/api/errs"
	"mezzo/containerizer/daemon/daemontest"
	"mezzo/images"
	"mezzo/internal/testenv"
)

// TestRepeatedMetadata checks that a pull follows neither a long chain of indexes nor metadata that is listed as layers.
func TestRepeatedMetadata(t *testing.T) {
	t.Parallel()
	blobs := map[string][]byte{}
	put := func(mediaType string, v any) ocispec.Descriptor {
		data, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		blobs[digest.FromBytes(data).String()] = data
		return ocispec.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(data), Size: int64(len(data))}
	}
	config := put(ocispec.MediaTypeImageConfig, ocispec.Image{})
	manifest := func(part ocispec.Descriptor, times int) ocispec.Descriptor {
		return put(ocispec.MediaTypeImageManifest, ocispec.Manifest{
			Versioned: specs.Versioned{SchemaVersion: 2}, Config: config, Layers: slices.Repeat([]ocispec.Descriptor{part}, times),
		})
	}
	nested := manifest(config, 0)
	for range 100 {
		nested = put(ocispec.MediaTypeImageIndex, ocispec.Index{Manifests: []ocispec.Descriptor{nested}})
	}
	tags := map[string]ocispec.Descriptor{
		"indexes":   nested,
		"manifests": manifest(manifest(put(ocispec.MediaTypeImageLayer, "layer"), 1), 100),
		"configs":   manifest(config, 100),
	}
	for tag, desc := range tags {
		blobs[tag] = blobs[desc.Digest.String()]
	}
	var requests atomic.Int64
	registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		data := blobs[path.Base(r.URL.Path)]
		w.Header().Set("Content-Type", cmp.Or(tags[path.Base(r.URL.Path)].MediaType, "application/octet-stream"))
		w.Header().Set("Content-Length", strconv.Itoa(len(data)))
		_, _ = w.Write(data)
	}))
	defer registry.Close()
	store := newStore(t, daemontest.Start(t).Client(), images.Config{})
	for tag := range tags {
		_, err := store.Ensure(t.Context(), registry.Listener.Addr().String()+"/app:"+tag, images.IfAbsent, nobody, nil)
		if n := requests.Swap(0); !errors.Is(err, errs.Invalid) || n > 10 {
			t.Errorf("%s: the pull ended after %d requests with %v", tag, n, err)
		}
	}
}

// TestLargeMetadataTakesTurns starts pulls whose manifests are large, and whose blobs never arrive.
func TestLargeMetadataTakesTurns(t *testing.T) {
	t.Parallel()
	var waiting sync.Map // the repositories whose blobs were asked for
	registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		repository := strings.Split(r.URL.Path, "/")[2]
		if strings.Contains(r.URL.Path, "/blobs/") {
			waiting.Store(repository, true)
			<-r.Context().Done()
			return
		}
		data, _ := json.Marshal(ocispec.Manifest{
			Versioned: specs.Versioned{SchemaVersion: 2}, Annotations: map[string]string{"filler": strings.Repeat("x", 1<<20)},
			Config: ocispec.Descriptor{MediaType: ocispec.MediaTypeImageConfig, Digest: digest.FromString(repository), Size: 100},
		})
		w.Header().Set("Content-Type", ocispec.MediaTypeImageManifest)
		w.Header().Set("Content-Length", strconv.Itoa(len(data)))
		_, _ = w.Write(data)
	}))
	t.Cleanup(registry.Close)
	store := newStore(t, daemontest.Start(t).Client(), images.Config{MaxPulls: 9, StallTimeout: time.Hour})
	pull := func(principal, repository string) context.CancelFunc {
		ctx, cancel := context.WithCancel(t.Context())
		go store.Ensure(ctx, registry.Listener.Addr().String()+"/"+repository, images.IfAbsent, images.Requester{Principal: principal}, nil)
		return cancel
	}
	waits := func(repository string) func() bool {
		return func() bool { _, ok := waiting.Load(repository); return ok }
	}
	endFirst := pull("greedy", "first")
	testenv.Until(t, "the first pull holds its manifest", waits("first"))
	pull("greedy", "second")
	for _, other := range []string{"ann", "bob", "carl"} {
		pull(other, other)
		testenv.Until(t, "another tenant's pull goes on", waits(other))
	}
	if waits("second")() {
		t.Error("two pulls of one tenant hold large manifests")
	}
	endFirst()
	testenv.Until(t, "the second pull has its turn", waits("second"))
}
