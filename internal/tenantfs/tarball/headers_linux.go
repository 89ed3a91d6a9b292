package tarball

import (
	"archive/tar"
	"fmt"
	"hash/maphash"
	"io"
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
	// links has the hashes of the paths of all links. If an entry's path passes through a link, its real path is unknown, and
	// so are the links it creates. behindLink is then set, and keep adds maxPath for this and every later entry.
	links      map[uint64]bool
	seed       maphash.Seed
	behindLink bool
}

func newHeaderMeter(from io.Reader) *headerMeter {
	return &headerMeter{from: from, links: map[uint64]bool{}, seed: maphash.MakeSeed()}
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

// keep adds the latest header to the estimate, and expects its content next. parts are those of its path.
//
// Errors: errs.Exhausted.
func (m *headerMeter) keep(h *tar.Header, parts []string) error {
	var prefix maphash.Hash
	prefix.SetSeed(m.seed)
	for _, part := range parts {
		m.behindLink = m.behindLink || m.links[prefix.Sum64()]
		_, _ = prefix.WriteString("/" + part) // it never fails
	}
	if len(parts) > 0 && (h.Typeflag == tar.TypeSymlink || h.Typeflag == tar.TypeLink) { // a hard link can copy a symlink
		m.links[prefix.Sum64()] = true
	}
	m.kept += keptPathBytes + int64(len(h.Name))
	if m.behindLink {
		m.kept += maxPath
	}
	if h.Typeflag == tar.TypeDir {
		m.kept += min(m.bytes, maxHeaderBytes) + keptRecordBytes*int64(len(h.PAXRecords))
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

// isSparse reports whether h is a file that may have holes.
func isSparse(h *tar.Header) bool {
	for key := range h.PAXRecords {
		if strings.HasPrefix(key, "GNU.sparse.") {
			return isFile(h)
		}
	}
	return h.Typeflag == tar.TypeGNUSparse
}
