package images_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	ocitarball "github.com/google/go-containerregistry/pkg/v1/tarball"

	"mezzo/api/errs"
	"mezzo/containerizer/daemon/daemontest"
	"mezzo/images"
	"mezzo/images/imagetest"
)

// withHeaders returns an image whose last layer repeats one entry without content.
func withHeaders(t *testing.T, h *tar.Header, count int) v1.Image {
	var entry bytes.Buffer
	z := gzip.NewWriter(&entry)
	if err := errors.Join(tar.NewWriter(z).WriteHeader(h), z.Close()); err != nil {
		t.Fatal(err)
	}
	content := bytes.Repeat(entry.Bytes(), count)
	layer := value(ocitarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(content)), nil }))
	return value(mutate.AppendLayers(buildImage(t, imagetest.Options{}), layer))
}

// TestLayerWithLargeHeaders pulls a layer of a few hundred KiB, whose headers containerd would keep in memory.
func TestLayerWithLargeHeaders(t *testing.T) {
	h := &tar.Header{Typeflag: tar.TypeDir, Name: "d", Mode: 0o755, PAXRecords: map[string]string{"comment": strings.Repeat("x", 1e6)}}
	name := imagetest.NewRegistry(t).Push(t, "headers:1", withHeaders(t, h, 300))
	_, err := newStore(t, daemontest.Start(t).Client(), images.Config{}).Ensure(t.Context(), name, images.IfAbsent, nobody, nil)
	if !errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), "several layers") {
		t.Errorf("got %v, want a refusal", err)
	}
}
