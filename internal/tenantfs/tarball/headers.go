package tarball

import (
	"archive/tar"
	"errors"
	"fmt"
	"hash/maphash"
	"io"

	"mezzo/api/errs"
)

// Until containerd has unpacked a whole layer, it keeps the path of each entry and the header of each directory in memory.
// A header can have several MiB, and compresses to almost nothing.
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

// layerReader reads the entries of a layer, and estimates the memory that containerd will need for them.
type layerReader struct {
	stream  *headerMeter
	archive *tar.Reader
	budget  *Budget

	kept int64 // the estimate so far
	// links has the hashes of the paths of all links. If an entry's path passes through a link, its real path is unknown, and
	// so are the links it creates. behindLink is then set, and keep adds maxPath for this and every later entry.
	links      map[uint64]bool
	seed       maphash.Seed
	behindLink bool
}

func newLayerReader(stream io.Reader, b *Budget) *layerReader {
	m := &headerMeter{from: stream}
	return &layerReader{stream: m, archive: tar.NewReader(m), budget: b, links: map[uint64]bool{}, seed: maphash.MakeSeed()}
}

// next returns the next header.
//
// Errors: io.EOF at the end; errs.Exhausted; those of package tar and of the budget.
func (l *layerReader) next() (*tar.Header, error) {
	l.stream.inHeader = false
	for { // skip the content first, so that it does not count as a header; holes don't pass the budget's reader
		_, err := io.CopyN(io.Discard, l.archive, 64<<20)
		if errors.Is(err, io.EOF) {
			break
		}
		if err = errors.Join(err, l.budget.check()); err != nil {
			return nil, err
		}
	}
	l.stream.inHeader, l.stream.bytes = true, 0
	h, err := l.archive.Next()
	if errors.Is(err, tar.ErrInsecurePath) {
		return h, nil
	}
	return h, err
}

// keep adds the latest header to the estimate. parts are those of its path.
//
// Errors: errs.Exhausted.
func (l *layerReader) keep(h *tar.Header, parts []string) error {
	var prefix maphash.Hash
	prefix.SetSeed(l.seed)
	for _, part := range parts {
		l.behindLink = l.behindLink || l.links[prefix.Sum64()]
		_, _ = prefix.WriteString("/" + part) // it never fails
	}
	if len(parts) > 0 && (h.Typeflag == tar.TypeSymlink || h.Typeflag == tar.TypeLink) { // a hard link can copy a symlink
		l.links[prefix.Sum64()] = true
	}
	l.kept += keptPathBytes + int64(len(h.Name))
	if l.behindLink {
		l.kept += maxPath
	}
	if h.Typeflag == tar.TypeDir {
		l.kept += l.stream.bytes + keptRecordBytes*int64(len(h.PAXRecords))
	}
	if l.kept > maxKeptBytes {
		return fmt.Errorf("its paths and the headers of its directories need more than %d MiB of memory; "+
			"divide the files among several layers: %w", maxKeptBytes>>20, errs.Exhausted)
	}
	return nil
}

// headerMeter counts and bounds the bytes of one entry's header.
type headerMeter struct {
	from     io.Reader
	inHeader bool
	bytes    int64
}

func (m *headerMeter) Read(p []byte) (int, error) {
	n, err := m.from.Read(p)
	if m.inHeader {
		m.bytes += int64(n)
	}
	if m.bytes > maxHeaderBytes {
		return 0, fmt.Errorf("the header of an entry has more than %d MiB: %w", maxHeaderBytes>>20, errs.Exhausted)
	}
	return n, err
}
