package images_test

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/identity"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"mezzo/images"
)

// archiveOf writes an OCI archive that lists layers, and returns its reference. It has the configuration that workshop.push
// would make, unless omit has that. It also lacks the other blobs in omit.
func archiveOf(t *testing.T, omit [][]byte, layers ...testLayer) string {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	add := func(name string, data []byte) {
		value(0, w.WriteHeader(&tar.Header{Name: name, Size: int64(len(data))}))
		value(w.Write(data))
	}
	blob := func(kind string, data []byte) ocispec.Descriptor {
		if !slices.ContainsFunc(omit, func(b []byte) bool { return bytes.Equal(b, data) }) {
			add("blobs/sha256/"+digest.FromBytes(data).Encoded(), data)
		}
		return ocispec.Descriptor{MediaType: kind, Digest: digest.FromBytes(data), Size: int64(len(data))}
	}
	manifest := ocispec.Manifest{Config: blob(ocispec.MediaTypeImageConfig, configOf(layers...))}
	for _, l := range layers {
		manifest.Layers = append(manifest.Layers, blob(ocispec.MediaTypeImageLayerGzip, l.blob))
	}
	manifest.SchemaVersion = 2
	index := ocispec.Index{Manifests: []ocispec.Descriptor{blob(ocispec.MediaTypeImageManifest, value(json.Marshal(manifest)))}}
	index.SchemaVersion = 2
	add("index.json", value(json.Marshal(index)))
	add("oci-layout", []byte(`{"imageLayoutVersion":"1.0.0"}`))
	value(0, w.Close())
	name := filepath.Join(t.TempDir(), "image.tar")
	value(0, os.WriteFile(name, archive.Bytes(), 0o600))
	return "file://" + name
}

func configOf(layers ...testLayer) []byte {
	var config ocispec.Image
	for _, l := range layers {
		config.RootFS.DiffIDs = append(config.RootFS.DiffIDs, l.diffID)
	}
	return value(json.Marshal(config))
}

// TestProofOfArchive checks that an archive gets no part of a private image by its digest.
func TestProofOfArchive(t *testing.T) {
	w := newWorkshop(t, images.Config{})
	ann, bob := images.Requester{Principal: "ann", Credentials: []byte(`{"auths": {}}`)}, images.Requester{Principal: "bob"}
	secret, top, own, public := layerOf(file("secret", 1)), layerOf(file("top", 1)), layerOf(file("own", 1)), layerOf(file("public", 1))
	w.must(w.pull(w.push("private", secret, top), ann))
	w.must(w.pull(w.push("public", public), nobody))
	leased, done, err := w.daemon.Client().WithLease(w.ctx)
	w.must(err)
	defer done(leased)
	w.must(content.WriteBlob(leased, w.daemon.Client().ContentStore(), "stored blob", bytes.NewReader(secret.blob),
		ocispec.Descriptor{Digest: secret.digest(), Size: int64(len(secret.blob))}))

	stack, forged := identity.ChainID([]digest.Digest{secret.diffID, top.diffID}), testLayer{blob: own.blob, diffID: secret.diffID}
	for attack, ref := range map[string]string{
		"a stack of layers":      archiveOf(t, nil, testLayer{blob: own.blob, diffID: stack}),
		"a layer":                archiveOf(t, nil, forged),
		"a base":                 archiveOf(t, nil, forged, own),
		"a stored blob":          archiveOf(t, [][]byte{secret.blob}, secret),
		"a stored configuration": archiveOf(t, [][]byte{configOf(secret, top)}, secret, top),
	} {
		for range 2 { // the second request finds what the first has left
			if _, err := w.Ensure(w.ctx, ref, images.IfAbsent, bob, nil); err == nil {
				t.Errorf("bob got %s", attack)
			}
		}
	}
	w.must(w.pull(archiveOf(t, nil, secret, top), bob))
	before := w.Inflated()
	w.must(w.pull(archiveOf(t, nil, public, own), bob))
	if got := w.Inflated() - before; got != own.size {
		t.Errorf("%d bytes were inflated for an archive with a public base, want %d", got, own.size)
	}
}
