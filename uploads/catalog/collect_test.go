package catalog

import (
	"testing"
	"time"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"mezzo/api/mezzo/uploads"
)

// withImage returns a catalog in which ann has an image without a tag.
func withImage() (c *Catalog, manifest digest.Digest) {
	c, manifest = New(limits), digest.FromString("manifest")
	layer := digest.FromString("layer")
	c.Apply(Change{Owner: "ann", Digest: layer, Blob: &Blob{}},
		Change{Owner: "ann", Digest: manifest, Blob: &Blob{MediaType: ocispec.MediaTypeImageManifest, Refs: []digest.Digest{layer}}})
	return c, manifest
}

// TestRemovalDuringASubmission covers a service that begins to use an image after `mezzo image rm` has listed the uses.
func TestRemovalDuringASubmission(t *testing.T) {
	c, manifest := withImage()
	listed := time.Unix(1000, 0)
	c.Touch("ann", manifest, listed.Add(-time.Second))
	if changes, _ := c.Discard("ann", manifest, nil, listed); len(changes) != 2 {
		t.Errorf("an unused image: got %v", changes)
	}
	c.Touch("ann", manifest, listed.Add(time.Second))
	if changes, _ := c.Discard("ann", manifest, nil, listed); len(changes) != 0 {
		t.Errorf("an image that has just got a use: got %v", changes)
	}
}

func TestUseOfAll(t *testing.T) {
	for owner, want := range map[string]int{"ann": 0, "bob": 2} {
		c, _ := withImage()
		uses := []uploads.Use{{Owner: owner, Ref: uploads.All}}
		c.Collect(time.Unix(0, 1), delay, uses)
		if changes := c.Collect(time.Unix(1e6, 0), delay, uses); len(changes) != want {
			t.Errorf("%s needs all: got %v", owner, changes)
		}
	}
}

// A team that edits a large directory many times a week must still be able to upload.
func TestFilesForRetriesLeaveRoom(t *testing.T) {
	c, manifest := withImage()
	uses := []uploads.Use{{Owner: "ann", Ref: uploads.Image{Name: "x", Digest: manifest}.String(), Weak: true}}
	now, all := time.Unix(1000, 0), []digest.Digest{manifest}
	for i := range 6 {
		d := digest.FromBytes([]byte{byte(i)})
		c.Apply(Change{Owner: "ann", Digest: d, Blob: &Blob{Size: 160, Pushed: now.Add(time.Duration(i))}})
		uses, all = append(uses, uploads.Use{Owner: "ann", Ref: uploads.Bundle{Digest: d}.String(), Weak: i != 0}), append(all, d)
	}
	c.Collect(now, delay, uses)
	c.Touch("ann", all[2], now.Add(delay)) // A later job has the same files.
	c.Apply(c.Collect(now.Add(100*delay), delay, uses)...)
	for i, want := range []bool{true, true, true, false, false, true, true} {
		if _, kept := c.Blob("ann", all[i]); kept != want {
			t.Errorf("upload %d is kept: %t", i, kept)
		}
	}
}

// The directories for retries share most layers. Each stays with all of its layers, or goes.
func TestDirectoriesForRetriesStayWhole(t *testing.T) {
	c, now, shared := New(limits), time.Unix(1000, 0), digest.FromString("shared")
	c.Apply(Change{Owner: "ann", Digest: shared, Blob: &Blob{Size: 300}})
	var uses []uploads.Use
	var manifests, edits []digest.Digest
	for i := range 3 {
		manifest, edit, pushed := digest.FromBytes([]byte{0, byte(i)}), digest.FromBytes([]byte{1, byte(i)}), now.Add(time.Duration(i))
		c.Apply(Change{Owner: "ann", Digest: edit, Blob: &Blob{Size: 90, Pushed: pushed}}, Change{Owner: "ann", Digest: manifest, Blob: &Blob{
			Size: 1, Pushed: pushed, MediaType: ocispec.MediaTypeImageManifest, Refs: []digest.Digest{shared, edit}, Directory: true,
		}})
		uses = append(uses, uploads.Use{Owner: "ann", Ref: uploads.Bundle{Digest: manifest}.String(), Weak: true})
		manifests, edits = append(manifests, manifest), append(edits, edit)
	}
	c.Collect(now, delay, uses)
	c.Apply(c.Collect(now.Add(100*delay), delay, uses)...)
	for d, want := range map[digest.Digest]bool{
		shared: true, manifests[0]: false, edits[0]: false, manifests[1]: true, edits[1]: true, manifests[2]: true, edits[2]: true,
	} {
		if b, kept := c.Blob("ann", d); kept != want {
			t.Errorf("%.15s is kept: %t, %+v", d, kept, b)
		}
	}
}
