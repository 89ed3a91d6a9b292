package bundle

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"runtime"
	"slices"
	"time"

	"github.com/opencontainers/go-digest"
	"golang.org/x/sync/errgroup"
)

// Layer is a tar archive with a part of a directory's files, and with their modification times.
type Layer struct {
	Digest digest.Digest
	Size   int64 // of the tar archive, in bytes

	from  *Archive
	names []string
}

// Write reads the files again and writes the tar archive, like Archive.Write.
func (l *Layer) Write(w io.Writer) error { return l.from.write(w, l.names, true /* withTimes */) }

// minLayerBytes is the size up to which a directory is a single layer.
const minLayerBytes = 256 << 10

// Layers reads the files of a, and divides them into at most limit layers, so that an edit changes few of those. Each entry is in one
// layer, and a directory is in an earlier layer than its content, or in the same.
//
// Errors: errs.Exhausted if a layer exceeds the limits of a bundle; those of the file system.
func (a *Archive) Layers(limit int) ([]*Layer, error) {
	names := slices.SortedFunc(maps.Keys(a.entries), compareAsWalked)
	c := cutter{ends: make([]int64, len(names)+1), ranks: make([]uint64, len(names))}
	for i, name := range names {
		const headerBytes = 3 * 512 // a time with nanoseconds needs a PAX header
		c.ends[i+1] = c.ends[i] + headerBytes + a.entries[name].size
		sum := sha256.Sum256([]byte(name))
		c.ranks[i] = binary.BigEndian.Uint64(sum[:])
	}
	// The size is a power of two, so that it rarely changes while a directory grows.
	var starts []int
	for size := int64(minLayerBytes); len(starts) == 0 || len(starts) > max(limit, 1); size *= 2 {
		starts = c.cut(0, len(names), size)
	}
	var layers []*Layer
	var hashing errgroup.Group
	hashing.SetLimit(runtime.GOMAXPROCS(0))
	for i, end := range append(starts[1:], len(names)) {
		l := &Layer{from: a, names: names[starts[i]:end]}
		layers = append(layers, l)
		hashing.Go(func() (err error) {
			if l.Digest, l.Size, err = digestOf(l.Write); err != nil {
				return err
			}
			return checkLimits(len(l.names), l.Size)
		})
	}
	if err := hashing.Wait(); err != nil {
		return nil, fmt.Errorf("pack %s: %w", a.Source, err)
	}
	return layers, nil
}

// compareAsWalked orders paths so that the content of a directory follows it directly: "a", "a/b", "a.txt". Unpack would otherwise
// return to a directory after it has set the directory's time.
func compareAsWalked(a, b string) int {
	for i := range min(len(a), len(b)) {
		switch {
		case a[i] == b[i]:
		case a[i] == '/':
			return -1
		case b[i] == '/':
			return 1
		default:
			return cmp.Compare(a[i], b[i])
		}
	}
	return cmp.Compare(len(a), len(b))
}

// cutter divides a sorted list of entries. It chooses each cut by a hash of the names, so the cuts stay where they are if files
// are added, removed or changed elsewhere.
type cutter struct {
	ends  []int64  // ends[i] is the size of the first i entries, in bytes
	ranks []uint64 // the hash of each entry's name
}

// cut divides the entries from first up to end into runs of at most size bytes, or of one entry. It returns where each run starts.
func (c *cutter) cut(first, end int, size int64) []int {
	bytes := c.ends[end] - c.ends[first]
	if bytes <= size || end-first == 1 {
		return []int{first}
	}
	// Cut in the middle half. If one file covers that, cut beside the file.
	low, _ := slices.BinarySearch(c.ends, c.ends[first]+bytes/4)
	high, _ := slices.BinarySearch(c.ends, c.ends[end]-bytes/4)
	at := min(low, end-1)
	if low < high {
		at = low + slices.Index(c.ranks[low:high], slices.Min(c.ranks[low:high]))
	}
	return append(c.cut(first, at, size), c.cut(at, end, size)...)
}

// noTime is the time that an entry without one has in a tar archive.
var noTime = time.Unix(0, 0)

// archiveTime returns the time of a file for its tar header. That is never noTime.
func archiveTime(modified time.Time) time.Time {
	if modified.Equal(noTime) {
		return modified.Add(time.Nanosecond)
	}
	return modified
}
