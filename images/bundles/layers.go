package bundles

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"mezzo/api/errs"
	"mezzo/api/mezzo/uploads"
	"mezzo/internal/bundle"
	"mezzo/internal/tenantfs"
	"mezzo/internal/tenantfs/tarball"
)

// layerMark follows the digest in the keys of the trees that PinDirectory has fetched. After it comes the user who owns the files.
const layerMark = "-layer-"

// Directory is an unpacked upload for uploads.Bundle.Directory.
type Directory struct {
	Layers     []string // the directories with its files; the first hides the others
	LongestDir int      // the bytes in the longest path of a subdirectory, with a slash in front
}

// PinDirectory is like Pin for a digest that names either a bundle, or a manifest of bundles. The files belong to a user, so that an
// overlay can show them as they are. PinDirectory downloads only the layers that the cache lacks for that user.
func (c *Cache) PinDirectory(ctx context.Context, container, owner string, d digest.Digest, uid, gid uint32) (Directory, error) {
	key := fmt.Sprintf("%s%s%s%d-%d", keyPrefix(owner), d.Encoded(), layerMark, uid, gid)
	leave, err := c.pinAndEnter(ctx, container, key)
	if err != nil {
		return Directory{}, err
	}
	defer leave()
	if err := c.fetch(ctx, owner, []wanted{{key, d}}, givingTo(uid, gid, unpackLayerOrManifest)); err != nil {
		return Directory{}, err
	}
	c.mu.Lock() // From here on, each removal sees that the manifest's pin covers its layers.
	layers, err := c.layersOf(key)
	c.mu.Unlock()
	if err == nil {
		err = c.fetch(ctx, owner, layers, givingTo(uid, gid, unpackReadable))
	}
	if err != nil {
		return Directory{}, err
	}
	if len(layers) == 0 {
		layers = []wanted{{key, d}}
	}
	var dir Directory
	var cost tarball.Cost
	for _, l := range layers {
		dir.Layers = append(dir.Layers, filepath.Join(c.tree(l.key), "files"))
		dir.LongestDir = max(dir.LongestDir, int(readNumber(c.tree(l.key), "longest")))
		cost = cost.Plus(costOf(c.tree(l.key)))
	}
	return dir, checkLayers(cost)
}

// checkLayers returns an errs.Invalid if the layers of a directory are much larger together than a bundle can be. They may be somewhat
// larger, because they repeat subdirectories.
func checkLayers(sum tarball.Cost) error {
	const maxFiles = 2 * uploads.MaxBundleEntries
	if sum.Files > maxFiles || sum.Bytes > uploads.MaxBundleBytes+2*maxFiles*blockBytes {
		return fmt.Errorf("the layers of a directory can have at most %d files and %d MiB together: %w",
			uploads.MaxBundleEntries, uploads.MaxBundleBytes>>20, errs.Invalid)
	}
	return nil
}

// layersOf returns the layers that a tree lists. There are none unless it is a manifest that has been fetched.
func (c *Cache) layersOf(key string) (layers []wanted, err error) {
	_, user, isLayer := strings.Cut(key, layerMark)
	if !isLayer {
		return nil, nil
	}
	text, err := os.ReadFile(filepath.Join(c.tree(key), "layers"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	owner, _, _ := strings.Cut(key, "-")
	for hex := range strings.FieldsSeq(string(text)) {
		layers = append(layers, wanted{owner + "-" + hex + layerMark + user, digest.NewDigestFromEncoded(digest.SHA256, hex)})
	}
	return layers, err
}

// givingTo returns an unpacker that calls unpack, and then gives the files to a user.
func givingTo(uid, gid uint32, unpack unpacker) unpacker {
	return func(r io.Reader, files string) error {
		if err := unpack(r, files); err != nil || int(uid) == os.Geteuid() && int(gid) == os.Getegid() {
			return err
		}
		return tenantfs.Walk(context.Background(), files, func(e *tenantfs.Entry) error { return e.Chown(int(uid), int(gid)) })
	}
}

// unpackLayerOrManifest is like unpackReadable. For a manifest it leaves files empty, and lists the layers beside it.
func unpackLayerOrManifest(r io.Reader, files string) error {
	const tarHeaderBytes = 512
	content := bufio.NewReader(r)
	// Every tar header has a NUL, and no JSON has one. The next read repeats an error.
	if head, _ := content.Peek(tarHeaderBytes); !bytes.HasPrefix(head, []byte("{")) || bytes.Contains(head, []byte{0}) {
		return unpackReadable(content, files)
	}
	const maxBytes = uploads.MaxLayers << 10
	var m ocispec.Manifest
	err := json.NewDecoder(io.LimitReader(content, maxBytes)).Decode(&m)
	if err != nil || m.ArtifactType != uploads.DirectoryType || len(m.Layers) == 0 || len(m.Layers) > uploads.MaxLayers {
		return fmt.Errorf("want a tar archive, or a manifest of the type %s with 1 to %d layers: %w",
			uploads.DirectoryType, uploads.MaxLayers, errs.Invalid)
	}
	var list []string
	for _, l := range m.Layers {
		d, err := uploads.ParseDigest(l.Digest.String())
		if err != nil {
			return err
		}
		if !slices.Contains(list, d.Encoded()) { // an overlay refuses a layer that it has already
			list = append(list, d.Encoded())
		}
	}
	return os.WriteFile(filepath.Join(filepath.Dir(files), "layers"), []byte(strings.Join(list, "\n")), 0o600)
}

func unpackReadable(r io.Reader, files string) error { return bundle.Unpack(r, files, bundle.Readable) }
