package tarball

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/klauspost/compress/flate"
	"github.com/klauspost/compress/gzip"
	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/api/readable"
	"mezzo/internal/diskspace"
)

// PackVolume writes the files in root to w as a .tar.gz, with their modes and numeric owners. The owners need no translation
// between machines: containers see volumes through idmapped mounts, so the IDs on disk are those inside the container.
//
// Unless live is set, PackVolume fails if a file changes meanwhile, so the archive shows the volume as it was at one moment.
// After an error the archive lacks gzip's checksum.
//
// Errors: those of Write; errs.Conflict if a file has changed.
func PackVolume(w io.Writer, root *os.Root, live bool) error {
	compressed, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // the level is valid
	p := newPacker(compressed, Options{})
	p.exact, p.pad = true, live
	if !live {
		p.since = time.Now()
	}
	if err := p.write(root, ".", "."); err != nil {
		return err
	}
	return compressed.Close()
}

// maxVolumeHoles limits the holes of the archives that `tar --sparse` writes. PackVolume writes holes as zeros, which have
// no limit.
const maxVolumeHoles = 1 << 40

// volumeLimits are those of an import. The disk limits its size.
var volumeLimits = Limits{Entries: 1 << 30, Time: 24 * time.Hour}

// UnpackVolume fills dir from a .tar.gz, and does not sync it. dir must be an empty directory that no task can reach. UnpackVolume
// keeps asking minFree what it must leave free on the disk. After an error, the caller removes dir.
//
// Errors: errs.Invalid if the archive is damaged or has a forbidden entry; errs.Exhausted; those of r and of the file system.
func UnpackVolume(ctx context.Context, r io.Reader, dir string, minFree func() Cost) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	switch err := unpackCompressed(ctx, r, root, &headroom{dir: dir, minFree: minFree}); {
	case diskspace.IsFull(err):
		return fmt.Errorf("the agent's disk is full: choose another agent: %w", errs.Exhausted)
	case isDamage(err):
		return fmt.Errorf("the archive is damaged, or is not a .tar.gz of a volume: %s: %w", errs.Text(err), errs.Invalid)
	default:
		return err
	}
}

func unpackCompressed(ctx context.Context, r io.Reader, root *os.Root, room *headroom) error {
	content, err := gzip.NewReader(bufio.NewReaderSize(r, chunkBytes))
	if err != nil {
		return err
	}
	u := newUnpacker(root, Options{ExactModes: true, MaxHoles: maxVolumeHoles, Budget: NewBudget(ctx, volumeLimits)})
	u.owners, u.reserve = true, room.reserve
	if err := u.end(u.read(content)); err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, u.Budget.Reader(content)) // gzip compares its checksum at the end
	return err
}

// isDamage reports whether the archive has caused err. An operator must not discard a good archive because of a broken
// disk or connection.
func isDamage(err error) bool {
	causes := []error{errs.Invalid, errs.Conflict, gzip.ErrHeader, gzip.ErrChecksum, io.EOF, io.ErrUnexpectedEOF, unix.ENAMETOOLONG}
	return errors.As(err, new(flate.CorruptInputError)) || slices.ContainsFunc(causes, func(c error) bool { return errors.Is(err, c) })
}

// headroom keeps some bytes and inodes of a disk free.
type headroom struct {
	dir     string
	minFree func() Cost
	credit  int // the bytes that may be written before the next look at the disk
}

// checkBytes is how much is written between two looks at the disk.
const checkBytes = 4 << 20

// reserve returns an errs.Exhausted if the disk has no room for more bytes.
func (h *headroom) reserve(bytes int) error {
	h.credit -= bytes
	if h.credit >= 0 {
		return nil
	}
	h.credit = checkBytes
	least := h.minFree()
	space, err := diskspace.Of(h.dir)
	if err == nil && (space.FreeBytes < uint64(least.Bytes) || space.FreeInodes < uint64(least.Files)) {
		return fmt.Errorf("the volume would leave less than %s or %d inodes of the agent's disk free: choose another agent: %w",
			readable.Bytes(float64(least.Bytes)), least.Files, errs.Exhausted)
	}
	return err
}
