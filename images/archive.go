package images

import (
	"archive/tar"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"syscall"

	"github.com/containerd/containerd/v2/core/content"
	ctdimages "github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/images/archive"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/internal/tenantfs/tarball"
)

// labelFile is the image label that holds the fingerprint of the archive from which the image was
// imported. See fileFingerprint.
const labelFile = "mezzo/archive"

// importArchive imports the archive that ref names, unless the file has not changed since the
// last import.
func (s *Store) importArchive(ctx context.Context, ref Ref, who Requester) (Image, error) {
	// O_PATH has no side effects. Really opening a named pipe could block, and opening a watchdog would reboot the machine.
	found, err := os.OpenFile(ref.archive, unix.O_PATH, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return Image{}, fmt.Errorf("there is no such archive on this agent, copy it there first: %w", errs.NotFound)
	}
	if err != nil {
		return Image{}, err
	}
	defer found.Close()
	st, err := found.Stat()
	if err == nil && who.CheckArchive != nil {
		err = who.CheckArchive(found)
	}
	if err != nil {
		return Image{}, err
	}
	switch {
	case !st.Mode().IsRegular():
		return Image{}, fmt.Errorf("%s is not a regular file: %w", ref.archive, errs.Invalid)
	case st.Size() == 0: // also rejects files like /proc/kmsg, which can be read forever
		return Image{}, fmt.Errorf("%s is empty: %w", ref.archive, errs.Corrupt)
	}
	fingerprint := fileFingerprint(st)
	rec, err := s.client.ImageService().Get(ctx, ref.name)
	if err == nil && rec.Labels[labelFile] == fingerprint {
		// NotFound means that some of the stored content is missing, so import the file again.
		if img, err := s.ensureUnpacked(ctx, rec); !errors.Is(err, errs.NotFound) {
			return img, err
		}
	}
	f, err := os.Open(fmt.Sprintf("/proc/self/fd/%d", found.Fd()))
	if err != nil {
		return Image{}, err
	}
	defer f.Close()
	img, err := s.importStream(ctx, ref, f, map[string]string{labelFile: fingerprint})
	if err == nil {
		s.log.Info("image imported", "image", ref.name, "digest", img.Digest)
	}
	return img, err
}

// fileFingerprint returns a string that changes when a file is written or replaced.
func fileFingerprint(st fs.FileInfo) string {
	sys := st.Sys().(*syscall.Stat_t)
	return fmt.Sprintf("%d:%d:%d:%d", sys.Dev, sys.Ino, st.Size(), st.ModTime().UnixNano())
}

// importStream imports an image from an archive and stores it under the name in ref.
func (s *Store) importStream(ctx context.Context, ref Ref, r io.Reader, labels map[string]string) (img Image, err error) {
	uncompressed, err := tarball.DecompressImage(r)
	if err != nil {
		return Image{}, fmt.Errorf("read archive: %w: %w", err, errs.Corrupt)
	}
	defer uncompressed.Close()
	err = s.withLease(ctx, func(ctx context.Context) error {
		store := s.client.ContentStore()
		reading, cancel := context.WithTimeoutCause(ctx, s.cfg.Unpack.Time, s.guard.tooCostly("the import takes too long"))
		defer cancel()
		limited := io.LimitReader(uncompressed, s.cfg.Unpack.Bytes) // a longer archive counts as cut off
		ingests := archiveIngests{Store: withLayers{store, s.guard.shares.blobs}, prefix: rand.Text(), delivered: map[digest.Digest]bool{}}
		index, err := archive.ImportIndex(reading, ingests, limited)
		if err != nil {
			return classifyArchive(cmp.Or(context.Cause(reading), err))
		}
		target, err := s.selectImage(ctx, store, index, ref.member)
		if err != nil {
			return err
		}
		// Label each blob with its children, so that containerd's garbage collector keeps them.
		children := ctdimages.SetChildrenLabels(store, ctdimages.FilterPlatforms(ctdimages.ChildrenHandler(store), s.platform))
		if err := ctdimages.WalkNotEmpty(ctx, children, target); err != nil {
			return classifyArchive(err)
		}
		rec := ctdimages.Image{Name: ref.name, Target: target, Labels: labels}
		img, err = s.unpackArchive(ctx, rec, ingests.delivered)
		if err != nil {
			return classifyArchive(err)
		}
		_, err = s.saveRecord(ctx, rec) // last, because a record counts as proof
		return err
	})
	return img, err
}

// unpackArchive unpacks an imported image, with the proof that its archive has delivered it (see proof.go).
func (s *Store) unpackArchive(ctx context.Context, rec ctdimages.Image, delivered map[digest.Digest]bool) (Image, error) {
	c, err := s.readContents(ctx, s.client.ContentStore(), rec.Target)
	if err != nil {
		return Image{}, classify(err)
	}
	if !delivered[c.config.Digest] {
		return Image{}, fmt.Errorf("configuration %s: %w", c.config.Digest, errs.NotFound)
	}
	for i, diffID := range c.diffIDs {
		if delivered[diffID] { // for a docker archive, containerd lists a compressed copy instead if it has one
			c.blobs[i].Digest = diffID
		}
	}
	img, err := s.describe(ctx, rec)
	if err != nil {
		return Image{}, err
	}
	if err := s.unpack(ctx, c, storedLayers{s.guard.shares.blobs, func(d digest.Digest) bool { return delivered[d] }}); err != nil {
		return Image{}, fmt.Errorf("unpack: %w", classify(err))
	}
	return img, nil
}

// selectImage looks up an image in an archive's index. want is the image's name, as given after the
// # of a reference; it may be empty if the archive contains a single image. An index with several
// unnamed manifests counts as one multi-platform image.
func (s *Store) selectImage(
	ctx context.Context, store content.Store, index ocispec.Descriptor, want string,
) (ocispec.Descriptor, error) {
	blob, err := content.ReadBlob(ctx, store, index)
	if err != nil {
		return ocispec.Descriptor{}, err
	}
	list, err := parseIndex(blob)
	if err != nil {
		return ocispec.Descriptor{}, err
	}
	if want == "" && len(list.Manifests) == 1 {
		return list.Manifests[0], nil
	}
	var names []string
	for _, m := range list.Manifests {
		name := memberName(m)
		if name != "" && (name == want || strings.TrimPrefix(name, "docker.io/library/") == want) {
			return m, nil
		}
		if name != "" {
			names = append(names, name)
		}
	}
	switch {
	case want != "":
		return ocispec.Descriptor{}, fmt.Errorf("the archive has no image %q, only %q: %w", want, names, errs.NotFound)
	case len(names) > 1:
		return ocispec.Descriptor{}, fmt.Errorf("the archive has several images, "+
			"add # and the name of one to the reference: %q: %w", names, errs.Invalid)
	default:
		return index, nil // one multi-platform image
	}
}

// memberName returns the name that an archive gives to an image; empty if it has none.
func memberName(m ocispec.Descriptor) string {
	if name := m.Annotations[ctdimages.AnnotationImageName]; name != "" {
		return name
	}
	return m.Annotations[ocispec.AnnotationRefName]
}

// saveRecord creates containerd's image record rec, replacing any record with the same name.
func (s *Store) saveRecord(ctx context.Context, rec ctdimages.Image) (ctdimages.Image, error) {
	service := s.client.ImageService()
	created, err := service.Create(ctx, rec)
	if errdefs.IsAlreadyExists(err) {
		return service.Update(ctx, rec)
	}
	return created, err
}

// classifyArchive wraps an error from importing an archive with an explanation and a class (a
// sentinel of package errs). An error that already has a class is returned unchanged, except that
// "not found" becomes errs.Corrupt: a missing blob means that the archive is damaged.
func classifyArchive(err error) error {
	switch {
	case err == nil || hasClass(err) && !errors.Is(err, errs.NotFound):
		return err
	case errdefs.IsNotFound(err), errors.Is(err, errs.NotFound):
		return fmt.Errorf("a blob that the archive refers to is missing or damaged: %w: %w", err, errs.Corrupt)
	case errors.Is(err, tar.ErrHeader), errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("the archive is cut off or damaged: %w: %w", err, errs.Corrupt)
	}
	if c := classify(err); hasClass(c) || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return c
	}
	return fmt.Errorf("the file is not an OCI or docker archive: %w: %w", err, errs.Invalid)
}

// withLayers is a guardedContent from which containerd's importer can read layers, to detect their compression.
type withLayers struct {
	content.Store
	unguarded content.Provider
}

func (w withLayers) ReaderAt(ctx context.Context, desc ocispec.Descriptor) (content.ReaderAt, error) {
	return w.unguarded.ReaderAt(ctx, desc)
}

// archiveIngests is a content store that adds a prefix to the name of every ingest (containerd's
// term for a blob that is still being written). containerd's importer names ingests after paths in
// the archive, and different archives use the same paths. Without a unique prefix, an import could
// write into the ingests of a concurrent or interrupted import.
type archiveIngests struct {
	content.Store
	prefix    string
	delivered map[digest.Digest]bool // gets the digest of each blob that the importer has written
}

func (p archiveIngests) Writer(ctx context.Context, opts ...content.WriterOpt) (content.Writer, error) {
	var w content.WriterOpts
	for _, opt := range opts {
		if err := opt(&w); err != nil {
			return nil, err
		}
	}
	writer, err := p.Store.Writer(ctx, append(opts, content.WithRef(p.prefix+w.Ref))...)
	if err != nil {
		return nil, err
	}
	return deliveryWriter{writer, digest.Canonical.Digester(), p.delivered}, nil
}

// deliveryWriter notes the digest of what it has written. containerd does not report that for a blob that it has already.
type deliveryWriter struct {
	content.Writer
	written   digest.Digester
	delivered map[digest.Digest]bool
}

func (w deliveryWriter) Write(p []byte) (int, error) {
	n, err := w.Writer.Write(p)
	_, _ = w.written.Hash().Write(p[:n]) // it never fails
	return n, err
}

func (w deliveryWriter) Commit(ctx context.Context, size int64, expected digest.Digest, opts ...content.Opt) error {
	w.delivered[w.written.Digest()] = true
	return w.Writer.Commit(ctx, size, expected, opts...)
}
