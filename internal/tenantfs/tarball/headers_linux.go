package tarball

import (
	"archive/tar"
	"fmt"
	"hash/maphash"
	"io"
	"path"
	"strings"

	"mezzo/api/errs"
)

// Until containerd's package archive has unpacked a whole layer, it keeps the path of each entry and the header of each
// directory in memory. A header can have several MiB, and compresses to almost nothing.
//
// Source: containerd, pkg/archive/tar.go.
const (
	// maxKeptBytes bounds that memory for one layer. It is enough for a million files with common paths.
	maxKeptBytes = 256 << 20
	// maxHeaderBytes bounds what package tar reads for one entry: its long names, its records, and the map of its holes.
	maxHeaderBytes = 4 << 20
	// The memory for a path and for a PAX record, besides their text.
	keptPathBytes, keptRecordBytes = 128, 192
	// keptHashBytes is the memory for an element of headerMeter.dirs.
	keptHashBytes = 40
)

// headerMeter is the stream of a layer. It bounds each header, and estimates the memory that the entries take.
type headerMeter struct {
	from io.Reader

	content int64 // how much of the latest entry's content is still to come
	bytes   int64 // read since the end of that content
	// holes is the size of the latest entry if that is sparse. Package tar does not reveal how much of it is in the stream,
	// so all of it counts in bytes, and may exceed maxHeaderBytes.
	holes int64

	kept int64 // the estimate so far
	// dirs has the hashes of the paths of all directories that have an entry, and of their parents. At the end, containerd
	// resolves those paths once more, so they must not have become symlinks.
	dirs map[uint64]bool
	seed maphash.Seed
}

func newHeaderMeter(from io.Reader) *headerMeter {
	return &headerMeter{from: from, dirs: map[uint64]bool{}, seed: maphash.MakeSeed()}
}

func (m *headerMeter) Read(p []byte) (int, error) {
	n, err := m.from.Read(p)
	content := min(int64(n), m.content)
	m.content -= content
	m.bytes += int64(n) - content
	if m.bytes-m.holes > maxHeaderBytes {
		return 0, fmt.Errorf("the header of an entry has more than %d MiB: %w", maxHeaderBytes>>20, errs.Exhausted)
	}
	return n, err
}

// keep adds the latest header to the estimate, and expects its content next. h has its real path.
//
// Errors: errs.Exhausted; errs.Invalid if a link replaces a directory.
func (m *headerMeter) keep(h *tar.Header) error {
	isLink := h.Typeflag == tar.TypeSymlink || h.Typeflag == tar.TypeLink // a hard link can copy a symlink
	if isLink && m.dirs[maphash.String(m.seed, h.Name)] {
		return fmt.Errorf("%.80q is a directory and then a link; build the layer with only one of them: %w", h.Name, errs.Invalid)
	}
	m.kept += keptPathBytes + int64(len(h.Name))
	if h.Typeflag == tar.TypeDir {
		m.kept += min(m.bytes, maxHeaderBytes) + keptRecordBytes*int64(len(h.PAXRecords))
		m.addDir(h.Name)
	}
	m.bytes, m.content, m.holes = 0, 0, 0
	switch {
	case isSparse(h):
		m.holes = h.Size
	case isFile(h):
		m.content = h.Size
	}
	if m.kept > maxKeptBytes {
		return fmt.Errorf("its paths and the headers of its directories need more than %d MiB of memory; "+
			"divide the files among several layers: %w", maxKeptBytes>>20, errs.Exhausted)
	}
	return nil
}

func (m *headerMeter) addDir(name string) {
	for ; name != "."; name = path.Dir(name) {
		hash := maphash.String(m.seed, name)
		if m.dirs[hash] {
			return
		}
		m.dirs[hash] = true
		m.kept += keptHashBytes
	}
}

// isSparse reports whether h is a file that may have holes.
func isSparse(h *tar.Header) bool {
	for key := range h.PAXRecords {
		if strings.HasPrefix(key, "GNU.sparse.") {
			return isFile(h)
		}
	}
	return h.Typeflag == tar.TypeGNUSparse
}
