package kopiarepo

import (
	"cmp"
	"strings"

	"golang.org/x/sys/unix"

	"mezzo/internal/tenantfs"
)

// Record describes a directory, a regular file, a symlink or a named pipe. Sockets and devices have no record, because
// they have no use without their process or their machine. Package snapshot saves records in its listings.
type Record struct {
	Path string // below the top, whose path is empty
	tenantfs.Metadata
	Size   int64  // of a regular file
	Target string // of a symlink
	Link   uint64 // the same for all hard links to one file; 0 if there is only one
	Sparse bool   // whether a file has holes

	// Stamp is the file's stamp when it had this content. It is zero if a later write might leave the stamp unchanged.
	Stamp Stamp

	// In a Take, a regular file has one of these, unless a later pass must read it.
	Hashes []byte // of its chunks, one after the other
	Clone  string // the name of its clone in the scratch directory

	// These are set for a regular file that comes from a repository.
	Object string // the ID of its content
	SameAs string // the path of an earlier hard link to it
}

// Stamp changes with each write to a file. Unlike the time of modification, no task can set it.
type Stamp struct {
	Device, Inode uint64
	Changed       int64 // ctime, in nanoseconds
}

// StampOf returns the zero stamp if the file system seems to keep only whole seconds.
func StampOf(st *unix.Stat_t) Stamp {
	if st.Ctim.Nsec == 0 {
		return Stamp{}
	}
	return Stamp{st.Dev, st.Ino, st.Ctim.Nano()}
}

// Describes reports whether a file provably has the content that r records.
func (r *Record) Describes(st *unix.Stat_t) bool {
	return r != nil && r.Stamp != Stamp{} && r.Stamp == StampOf(st) && r.Size == st.Size
}

// Name returns the last element of r's path, or "." for the top.
func (r *Record) Name() string { return cmp.Or(r.Path[strings.LastIndexByte(r.Path, '/')+1:], ".") }

// Depth returns the number of directories above r.
func (r *Record) Depth() int {
	if r.Path == "" {
		return 0
	}
	return 1 + strings.Count(r.Path, "/")
}

// Chunks returns the number of a file's chunks. An empty file has one.
func (r *Record) Chunks() int { return int(max(1, (r.Size+ChunkBytes(r.Size)-1)/ChunkBytes(r.Size))) }

// Piece returns a chunk of a file whose Hashes are set.
func (r *Record) Piece(i int) Piece {
	size := ChunkBytes(r.Size)
	p := Piece{Length: int32(min(size, r.Size-int64(i)*size))}
	copy(p.Key[1:], r.Hashes[i*HashBytes:])
	return p
}

// Join returns the path of a name in a directory.
func Join(dir, name string) string {
	if dir == "" {
		return name
	}
	return dir + "/" + name
}

// ComparePaths gives the order of a listing: names are sorted, and each directory is followed by its content.
func ComparePaths(a, b string) int {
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
