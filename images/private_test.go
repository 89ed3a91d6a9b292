package images_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"github.com/opencontainers/go-digest"

	"mezzo/containerizer/daemon/daemontest"
	"mezzo/images"
	"mezzo/images/imagetest"
)

// value returns v, and panics if there is an error.
func value[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// withLayer returns base with a further layer of random bytes.
func withLayer(base v1.Image) v1.Image {
	return value(mutate.AppendLayers(base, value(random.Layer(1000, types.DockerLayer))))
}

// loginOf returns a principal with a login for a registry.
func loginOf(principal string, reg *imagetest.Registry, password string) images.Requester {
	login := fmt.Appendf(nil, `{"auths": {%q: {"username": "web", "password": %q}}}`, reg.Host, password)
	return images.Requester{Principal: principal, Credentials: login}
}

// hostileRegistry resolves every name to manifest, and claims to have every blob. It serves only the given
// blobs, and zeros in place of others. It returns its host.
func hostileRegistry(t *testing.T, manifest []byte, blobs ...[]byte) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		content := make([]byte, 100)
		for _, b := range blobs {
			if digest.FromBytes(b).String() == path.Base(r.URL.Path) {
				content = b
			}
		}
		if strings.Contains(r.URL.Path, "/manifests/") {
			w.Header().Set("Content-Type", string(types.DockerManifestSchema2))
			w.Header().Set("Docker-Content-Digest", digest.FromBytes(manifest).String())
			content = manifest
		}
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(content))
	}))
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

// blobOf returns the compressed bytes of an image's layer.
func blobOf(img v1.Image, layer int) []byte {
	var b bytes.Buffer
	value(b.ReadFrom(value(value(img.Layers())[layer].Compressed())))
	return b.Bytes()
}

// TestPrivateImage checks who gets a private image that is on the machine. Each request has a new Store,
// as after a restart of the agent.
func TestPrivateImage(t *testing.T) {
	daemon := daemontest.Start(t)
	ensure := func(name string, who images.Requester) error {
		_, err := newStore(t, daemon.Client(), images.Config{}).Ensure(t.Context(), name, images.IfAbsent, who, nil)
		return err
	}
	base := buildImage(t, imagetest.Options{})
	private := withLayer(base)
	reg := imagetest.NewRegistry(t)
	byTag := reg.Push(t, "ann/app:1", private)
	byDigest := reg.Host + "/ann/app@" + value(private.Digest()).String()
	reg.Misbehave(imagetest.Fault{User: "web", Password: "secret"})
	ann, bob := loginOf("ann", reg, "secret"), images.Requester{Principal: "bob"}
	for _, name := range []string{byTag, byDigest} {
		if err := ensure(name, ann); err != nil {
			t.Fatal(err)
		}
	}

	// bob knows some parts of the image. Each case has its own image, because a part that his registry
	// has delivered is public from then on.
	for _, lacks := range []string{"all blobs", "the layer", "the configuration", "a layer that matches"} {
		t.Run("a registry without "+lacks, func(t *testing.T) {
			victim, home := withLayer(base), imagetest.NewRegistry(t)
			if err := ensure(home.Push(t, "ann/app:1", victim), loginOf("ann", home, "secret")); err != nil {
				t.Fatal(err)
			}
			manifest, config := value(victim.RawManifest()), value(victim.RawConfigFile())
			var blobs [][]byte
			switch lacks {
			case "the layer":
				blobs = [][]byte{config, blobOf(base, 0)}
			case "the configuration":
				blobs = [][]byte{blobOf(base, 0), blobOf(victim, 1)}
			case "a layer that matches": // the configuration selects ann's snapshot, but the layer is bob's
				own := withLayer(base)
				mixed := value(own.Manifest()).DeepCopy()
				mixed.Config = value(victim.Manifest()).Config
				manifest, blobs = value(json.Marshal(mixed)), [][]byte{config, blobOf(base, 0), blobOf(own, 1)}
			}
			host := hostileRegistry(t, manifest, blobs...)
			// Later requests for the tag find the record that the first has left.
			for _, name := range []string{"/x:1", "/x@" + digest.FromBytes(manifest).String()} {
				for _, who := range []images.Requester{loginOf("bob", home, "guess"), bob, bob} {
					if ensure(host+name, who) == nil {
						t.Errorf("bob got %s", name)
					}
				}
			}
		})
	}

	// The name of a snapshot is the hash of a text with its parent's name and its layer's diff ID (OCI image
	// specification, "Layer ChainID"). So that text, served as a layer, has the name as its diff ID.
	t.Run("a layer that spells the name of a snapshot", func(t *testing.T) {
		config := value(private.ConfigFile()).DeepCopy()
		text := fmt.Appendf(nil, "%s %s", config.RootFS.DiffIDs[0], config.RootFS.DiffIDs[1])
		describe := func(kind types.MediaType, blob []byte) v1.Descriptor {
			return v1.Descriptor{MediaType: kind, Size: int64(len(blob)), Digest: value(v1.NewHash(digest.FromBytes(blob).String()))}
		}
		layer := describe(types.DockerUncompressedLayer, text)
		config.RootFS.DiffIDs, config.History = []v1.Hash{layer.Digest}, nil
		encoded := value(json.Marshal(config))
		manifest := value(json.Marshal(v1.Manifest{
			SchemaVersion: 2, MediaType: types.DockerManifestSchema2,
			Config: describe(types.DockerConfigJSON, encoded), Layers: []v1.Descriptor{layer},
		}))
		name := hostileRegistry(t, manifest, encoded, text) + "/x:1"
		for range 2 {
			if ensure(name, bob) == nil {
				t.Error("bob got the files of ann's image")
			}
		}
	})

	t.Run("the registry is down", func(t *testing.T) {
		reg.Misbehave(imagetest.Fault{Status: http.StatusServiceUnavailable})
		for _, name := range []string{byTag, byDigest} {
			if err := ensure(name, ann); err != nil {
				t.Errorf("ann: %v", err)
			}
			if ensure(name, bob) == nil || ensure(name, loginOf("bob", reg, "guess")) == nil {
				t.Errorf("bob got %s", name)
			}
			if ensure(name, images.Requester{Principal: "ann", Generation: 7}) == nil {
				t.Errorf("a later tenant with ann's name got %s", name)
			}
		}
	})

	t.Run("the login has changed", func(t *testing.T) {
		reg.Misbehave(imagetest.Fault{User: "web", Password: "new"})
		for _, who := range []images.Requester{ann, {Principal: "ann"}} {
			if err := errors.Join(ensure(byTag, who), ensure(byDigest, who)); err != nil {
				t.Errorf("ann has pulled it: %v", err)
			}
		}
		always := func(name string) error {
			_, err := newStore(t, daemon.Client(), images.Config{}).Ensure(t.Context(), name, images.Always, ann, nil)
			return err
		}
		if err := always(byDigest); err != nil {
			t.Errorf("a digest can't move: %v", err)
		}
		elsewhere := images.Requester{Principal: "bob", Credentials: []byte(`{"auths": {"other.example": {"auth": "YTpi"}}}`)}
		for want, errs := range map[string][]error{
			"refuses the credentials": {always(byTag), ensure(byDigest, loginOf("bob", reg, "secret"))},
			"without credentials":     {ensure(byDigest, bob), ensure(byDigest, elsewhere)},
		} {
			for _, err := range errs {
				if text := fmt.Sprint(err); !strings.Contains(text, want) || !strings.Contains(text, "`mezzo image registry login "+reg.Host+"`") {
					t.Errorf("got %v, want %q and the command", err, want)
				}
			}
		}
		if err := ensure(byTag, loginOf("carl", reg, "new")); err != nil || reg.MaxRequestsPerBlob() != 1 {
			t.Errorf("carl: %v, after %d downloads of a blob; want 1", err, reg.MaxRequestsPerBlob())
		}
	})

	t.Run("frameworks without a principal", func(t *testing.T) {
		img, home := withLayer(base), imagetest.NewRegistry(t)
		tag, pinned := home.Push(t, "app:1", img), home.Host+"/app@"+value(img.Digest()).String()
		home.Misbehave(imagetest.Fault{User: "web", Password: "secret"})
		unknown := loginOf("", home, "secret")
		first := images.Requester{Framework: "f1", Credentials: unknown.Credentials}
		if err := errors.Join(ensure(tag, first), ensure(tag, unknown)); err != nil {
			t.Fatal(err)
		}
		home.Misbehave(imagetest.Fault{User: "web", Password: "new"})
		if err := ensure(pinned, first); err != nil {
			t.Error(err)
		}
		if ensure(pinned, images.Requester{Framework: "f2"}) == nil || ensure(pinned, images.Requester{}) == nil {
			t.Error("another framework got the image")
		}
	})

	t.Run("public layers are shared", func(t *testing.T) {
		public := imagetest.NewRegistry(t)
		one, two := public.Push(t, "one:1", withLayer(base)), public.Push(t, "two:1", withLayer(base))
		for _, name := range []string{one, two} {
			if err := ensure(name, bob); err != nil {
				t.Fatal(err)
			}
		}
		// This registry lacks the base layer, which is public by now.
		own := withLayer(base)
		lazy := hostileRegistry(t, value(own.RawManifest()), value(own.RawConfigFile()), blobOf(own, 1))
		if err := ensure(lazy+"/x:1", ann); err != nil {
			t.Error(err)
		}
		// A pull with a login does not make a public image private.
		if _, err := newStore(t, daemon.Client(), images.Config{}).Ensure(t.Context(), one, images.Always, ann, nil); err != nil {
			t.Fatal(err)
		}
		public.Misbehave(imagetest.Fault{Status: http.StatusServiceUnavailable})
		if err := ensure(one, images.Requester{Principal: "carl"}); err != nil {
			t.Errorf("a public image while its registry is down: %v", err)
		}
	})
}

// TestLabelsAreBounded checks that a blob with many labels gets no more, and that pulls still work.
func TestLabelsAreBounded(t *testing.T) {
	daemon := daemontest.Start(t)
	store := newStore(t, daemon.Client(), images.Config{})
	reg, img := imagetest.NewRegistry(t), buildImage(t, imagetest.Options{})
	first, second := reg.Push(t, "ann/first:1", img), reg.Push(t, "ann/second:1", img)
	reg.Misbehave(imagetest.Fault{User: "web", Password: "secret"})
	ensure := func(name string) {
		if _, err := store.Ensure(t.Context(), name, images.IfAbsent, loginOf("ann", reg, "secret"), nil); err != nil {
			t.Fatal(err)
		}
	}
	ensure(first)
	blobs := daemon.Client().ContentStore()
	full := value(blobs.Info(t.Context(), digest.Digest(value(img.Digest()).String())))
	for i := range 256 {
		full.Labels[fmt.Sprint("mezzo/source.", i)], full.Labels[fmt.Sprint("mezzo/reader.", i)] = "true", "true"
	}
	value(blobs.Update(t.Context(), full, "labels"))
	ensure(second)
	if got := len(value(blobs.Info(t.Context(), full.Digest)).Labels); got != len(full.Labels) {
		t.Errorf("the manifest has %d labels, want %d as before", got, len(full.Labels))
	}
}
