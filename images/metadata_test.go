package images_test

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"mezzo/api/errs"
	"mezzo/containerizer/daemon/daemontest"
	"mezzo/images"
)

// containerd keeps the list of layers in memory for each mention of a manifest or a configuration.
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
	tags := map[string]ocispec.Descriptor{
		"manifests": manifest(manifest(put(ocispec.MediaTypeImageLayer, "layer"), 1), 100),
		"configs":   manifest(config, 100),
	}
	for tag, desc := range tags {
		blobs[tag] = blobs[desc.Digest.String()]
	}
	registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		data := blobs[path.Base(r.URL.Path)]
		w.Header().Set("Content-Type", ocispec.MediaTypeImageManifest)
		w.Header().Set("Content-Length", strconv.Itoa(len(data)))
		_, _ = w.Write(data)
	}))
	defer registry.Close()
	store := newStore(t, daemontest.Start(t).Client(), images.Config{})
	for tag := range tags {
		_, err := store.Ensure(t.Context(), registry.Listener.Addr().String()+"/app:"+tag, images.IfAbsent, nobody, nil)
		if !errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), "manifests and configurations") {
			t.Errorf("%s: the pull ended with %v", tag, err)
		}
	}
}
