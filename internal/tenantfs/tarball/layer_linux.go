package tarball

import (
	"archive/tar"
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"

	"github.com/containerd/containerd/v2/pkg/archive"
	"golang.org/x/sys/unix"

	"mezzo/api/errs"
)

// MaxLayerMemory is the most that UnpackLayer passes to Layer.Admit as its memory, in bytes.
const MaxLayerMemory = 2*imageBuffer + layerWindow + maxKeptBytes

// Layer says where a layer of an image goes, and who decides what it may cost.
type Layer struct {
	// Dir is an empty directory that no task can reach. If Dir is "", the layer is only read. After a cancellation,
	// UnpackLayer renames it for a moment, to Dir+".revoked".
	Dir string
	// Lower has the directories of the layers below, the top one first. They are not read before AwaitLower has returned.
	Lower []string
	// AwaitLower waits until the directories in Lower are complete. It is called at most once.
	AwaitLower func() error
	// Admit is called before the layer is inflated and before each entry is written, and may refuse that. It gets upper
	// estimates of what the layer then takes in all, on the disk and in bytes of memory.
	Admit func(disk Cost, memory int64) error
	// Uncompressed receives the layer without its compression.
	Uncompressed io.Writer
}

// UnpackLayer reads a layer to its end, and writes it to l.Dir as containerd would for overlayfs. It does not sync. After an
// error, the caller removes l.Dir.
//
// Errors: errs.Invalid if the layer is damaged; those of b, of r, of the functions in l, and of the disk.
func UnpackLayer(r io.Reader, b *Budget, l Layer) error {
	source := &errorWatcher{r: r}
	u := &layerUnpacker{Layer: l, budget: b, memory: 2 * imageBuffer, mustAwait: len(l.Lower) > 0}
	err := u.unpack(bufio.NewReaderSize(source, imageBuffer))
	switch {
	case source.err != nil:
		return source.err
	case u.refusal != nil:
		return u.refusal
	case b.ctx.Err() != nil:
		return err
	}
	return asDamage(err)
}

// asDamage returns an error as errs.Invalid, unless it is nil or in notDamage.
func asDamage(err error) error {
	if err == nil || slices.ContainsFunc(notDamage, func(cause error) bool { return errors.Is(err, cause) }) {
		return err
	}
	return fmt.Errorf("the layer is damaged, or is not a tar archive: %.1000s: %w", err.Error(), errs.Invalid)
}

// notDamage lists the errors that have a class already, or that this machine has caused.
var notDamage = []error{
	errs.Exhausted, errs.Invalid, errs.Unavailable, context.Canceled,
	unix.ENOSPC, unix.EDQUOT, unix.EIO, unix.EROFS, unix.EMFILE, unix.ENFILE, unix.ENOMEM,
}

// layerUnpacker is the state of one UnpackLayer.
type layerUnpacker struct {
	Layer
	budget  *Budget
	headers *headerMeter

	memory    int64     // of the buffers and the decompressor
	mustAwait bool      // the layers below may be incomplete
	paths     realPaths // in Dir
	refusal   error     // why an entry was not admitted
}

func (u *layerUnpacker) unpack(r *bufio.Reader) error {
	if head, _ := r.Peek(4); formatByMagic(head) == Zstd {
		u.memory += layerWindow // any later frame may ask for that much
	}
	u.refusal = u.Admit(Cost{}, u.memory)
	if u.refusal != nil {
		return u.refusal
	}
	content, err := decompressImage(r)
	if err != nil {
		return err
	}
	defer content.Close()
	stream := io.TeeReader(u.budget.Reader(content), u.Uncompressed)
	u.headers = newHeaderMeter(stream)
	if u.Dir == "" {
		err = u.read()
	} else {
		err = u.write()
	}
	if err == nil {
		_, err = io.Copy(io.Discard, stream) // what follows the archive is a part of the diff ID
	}
	return err
}

func (u *layerUnpacker) read() error {
	for entries := tar.NewReader(u.headers); ; {
		h, err := entries.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := u.admit(h); err != nil {
			return err
		}
	}
}

func (u *layerUnpacker) write() (err error) {
	u.paths.root, err = unix.Open(u.Dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(u.paths.root)
	return revocable(u.budget.ctx, u.Dir, func() error {
		options := []archive.ApplyOpt{archive.WithFilter(func(h *tar.Header) (bool, error) {
			u.refusal = u.admit(h)
			return true, u.refusal
		})}
		if len(u.Lower) > 0 { // the lowest layer may be mounted without overlayfs, so it must have no whiteouts
			options = append(options, archive.WithConvertWhiteout(archive.OverlayConvertWhiteout))
		}
		_, err := archive.Apply(u.budget.ctx, u.Dir, u.headers, options...)
		return err
	})
}

// admit decides whether an entry may be written, and creates the parents that it takes from the lower layers. It changes the paths
// in h to the real ones.
func (u *layerUnpacker) admit(h *tar.Header) error {
	missing, err := u.resolve(h)
	if err != nil {
		return err
	}
	if err := u.headers.keep(h); err != nil {
		return err
	}
	if err := u.budget.addLayerEntry(h, missing); err != nil {
		return err
	}
	if u.mustAwait && missing > 0 {
		u.mustAwait = false
		if err := u.AwaitLower(); err != nil {
			return err
		}
	}
	if err := u.admitCost(); err != nil || len(u.Lower) == 0 {
		return err
	}
	return asDamage(u.makeParents(path.Dir(h.Name), missing))
}

// admitCost passes all that has been charged so far to Admit.
func (u *layerUnpacker) admitCost() error {
	b := u.budget
	return u.Admit(Cost{Bytes: b.bytes + b.created*entryBytes, Files: b.created}, u.memory+u.headers.kept)
}

// resolve changes the paths in h to the real ones, and returns how many of its parent directories are missing.
func (u *layerUnpacker) resolve(h *tar.Header) (missing int, err error) {
	if len(h.Name) > maxPath || h.Typeflag == tar.TypeLink && len(h.Linkname) > maxPath {
		return 0, fmt.Errorf("%.80q: a path can have at most %d bytes: %w", h.Name, maxPath, errs.Invalid)
	}
	h.Name = cleanName(h.Name)
	if u.Dir == "" {
		return 0, nil
	}
	h.Name, missing, err = u.paths.resolve(h.Name)
	if err == nil && h.Typeflag == tar.TypeLink {
		h.Linkname, _, err = u.paths.resolve(cleanName(h.Linkname))
	}
	return missing, err
}

// addLayerEntry charges an entry, with the parent directories that it lacks.
func (b *Budget) addLayerEntry(h *tar.Header, missing int) error {
	created, attributes := missing, 0
	if h.Name != "." {
		created++
	}
	for key, value := range h.PAXRecords {
		attributes += len(key) + len(value)
	}
	return errors.Join(b.addEntry(h), b.addCreated(created), b.addBytes(int64(attributes)))
}

// errorWatcher remembers an error of its reader, so that it is not mistaken for damage.
type errorWatcher struct {
	r   io.Reader
	err error
}

func (w *errorWatcher) Read(p []byte) (int, error) {
	n, err := w.r.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		w.err = err
	}
	return n, err
}
