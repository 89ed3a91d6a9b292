package snapshot

import (
	"bufio"
	"cmp"
	"encoding/gob"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"mezzo/internal/tenantfs"
)

// record describes a directory, a regular file, a symlink or a named pipe. Sockets and devices have no record, because
// they have no use without their process or their machine.
type record struct {
	Path string // below the top, whose path is empty
	tenantfs.Metadata
	Size   int64  // of a regular file
	Target string // of a symlink
	Link   uint64 // the same for all hard links to one file; 0 if there is only one
	Sparse bool   // whether a file has holes

	// Stamp is the file's stamp when it had this content. It is zero if a later write might leave the stamp unchanged.
	Stamp stamp

	// In a Take, a regular file has one of these, unless a later pass must read it.
	Hashes []byte // of its chunks, one after the other
	Clone  string // the name of its clone in the scratch directory

	// These are set for a regular file that comes from a repository.
	Object string // the ID of its content
	SameAs string // the path of an earlier hard link to it
}

// stamp changes with each write to a file. Unlike the time of modification, no task can set it.
type stamp struct {
	Device, Inode uint64
	Changed       int64 // ctime, in nanoseconds
}

// stampOf returns the zero stamp if the file system seems to keep only whole seconds.
func stampOf(st *unix.Stat_t) stamp {
	if st.Ctim.Nsec == 0 {
		return stamp{}
	}
	return stamp{st.Dev, st.Ino, st.Ctim.Nano()}
}

// describes reports whether a file provably has the content that r records.
func (r *record) describes(st *unix.Stat_t) bool {
	return r != nil && r.Stamp != stamp{} && r.Stamp == stampOf(st) && r.Size == st.Size
}

// name returns the last element of r's path, or "." for the top.
func (r *record) name() string { return cmp.Or(r.Path[strings.LastIndexByte(r.Path, '/')+1:], ".") }

// depth returns the number of directories above r.
func (r *record) depth() int {
	if r.Path == "" {
		return 0
	}
	return 1 + strings.Count(r.Path, "/")
}

// chunks returns the number of a file's chunks. An empty file has one.
func (r *record) chunks() int { return int(max(1, (r.Size+chunkBytes(r.Size)-1)/chunkBytes(r.Size))) }

// piece returns a chunk of a file whose Hashes are set.
func (r *record) piece(i int) piece {
	size := chunkBytes(r.Size)
	p := piece{length: int32(min(size, r.Size-int64(i)*size))}
	copy(p.key[1:], r.Hashes[i*hashBytes:])
	return p
}

func join(dir, name string) string {
	if dir == "" {
		return name
	}
	return dir + "/" + name
}

// comparePaths gives the order of a listing: names are sorted, and each directory is followed by its content.
func comparePaths(a, b string) int {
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

// listing is a file of records. It has no name until it is saved, so a crash leaves nothing behind.
type listing struct {
	file    *os.File
	saved   bool // whether an earlier call has written it; the other fields are then nil
	room    *room
	buffer  *bufio.Writer
	encoder *gob.Encoder
}

// tempFile returns a file without a name.
func tempFile(dir string) (*os.File, error) {
	f, err := os.OpenFile(dir, os.O_RDWR|unix.O_TMPFILE, 0o600)
	if !errors.Is(err, unix.EOPNOTSUPP) {
		return f, err
	}
	if f, err = os.CreateTemp(dir, "listing"); err == nil { // such a file can't be saved
		_ = os.Remove(f.Name()) // otherwise save removes it
	}
	return f, err
}

func newListing(in *room) (*listing, error) {
	f, err := tempFile(in.dir)
	if err != nil {
		return nil, err
	}
	l := &listing{file: f, room: in}
	l.buffer = bufio.NewWriterSize(l, 256<<10)
	l.encoder = gob.NewEncoder(l.buffer)
	return l, nil
}

// Write implements io.Writer for l.buffer.
func (l *listing) Write(data []byte) (int, error) {
	if err := l.room.reserve(int64(len(data))); err != nil {
		return 0, err
	}
	return l.file.Write(data)
}

func (l *listing) add(r *record) error { return l.encoder.Encode(r) }

// end must follow the last add.
func (l *listing) end() error { return l.buffer.Flush() }

func (l *listing) close() {
	if l != nil {
		_ = l.file.Close() // it is only read from now on
	}
}

// cursor reads a listing.
type cursor struct {
	decoder *gob.Decoder // nil at the end
	ahead   *record      // read by find, and not passed yet
}

// read returns a cursor at the first record. A nil listing is empty.
func (l *listing) read() *cursor {
	if l == nil {
		return &cursor{}
	}
	return &cursor{decoder: gob.NewDecoder(bufio.NewReaderSize(io.NewSectionReader(l.file, 0, 1<<62), 256<<10))}
}

// each calls visit for each record.
func (l *listing) each(visit func(*record) error) error {
	for c := l.read(); ; {
		r := new(record)
		if err := c.decoder.Decode(r); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if err := visit(r); err != nil {
			return err
		}
	}
}

// find returns the record for a path, or nil. Paths must come in order. An unreadable listing only costs time.
func (c *cursor) find(path string) *record {
	for c.decoder != nil && (c.ahead == nil || comparePaths(c.ahead.Path, path) < 0) {
		c.ahead = new(record)
		if c.decoder.Decode(c.ahead) != nil {
			c.decoder, c.ahead = nil, nil
		}
	}
	if c.ahead == nil || c.ahead.Path != path {
		return nil
	}
	return c.ahead
}

// statePrefix begins the name of each saved listing. Change it with the type record.
const statePrefix = "listing1-"

// statePath returns where the listing for a repository is saved. Hashes differ between repositories. A listing is valid
// only until the machine stops, because a power loss can keep a write and lose its ctime.
func statePath(dir string, s *session) (string, error) {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return "", err
	}
	return filepath.Join(dir, statePrefix+s.hash(dataChunk, boot).id().String()), os.MkdirAll(dir, 0o700)
}

// loadListing returns nil if there is no such listing.
func loadListing(path string) *listing {
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	return &listing{file: f, saved: true}
}

// save gives a listing a name. Of the other saved listings, it keeps the newest, since a volume that moves has two repositories.
func (l *listing) save(path string) {
	// Without a saved listing, the next call only reads more.
	_ = os.Remove(path)
	others, _ := filepath.Glob(filepath.Join(filepath.Dir(path), "listing*"))
	modified := func(name string) int64 {
		var st unix.Stat_t
		_ = unix.Stat(name, &st)
		return st.Mtim.Nano()
	}
	slices.SortFunc(others, func(a, b string) int { return cmp.Compare(modified(b), modified(a)) })
	for _, name := range others[min(1, len(others)):] {
		_ = os.Remove(name)
	}
	_ = unix.Linkat(unix.AT_FDCWD, "/proc/self/fd/"+strconv.Itoa(int(l.file.Fd())), unix.AT_FDCWD, path, unix.AT_SYMLINK_FOLLOW)
}
