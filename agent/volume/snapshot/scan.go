package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/agent/volume/snapshot/kopiarepo"
	"mezzo/agent/volume/snapshot/pipeline"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/tenantfs"
)

// A pass skips a file whose stamp is that of the earlier listing. That is safe only if each write after the earlier
// reading has changed the stamp, so a record gets a stamp only under three conditions:
//
//  1. The file's ctime was older than quietTime. Otherwise a write within the same tick of the clock, or one that had set
//     the time and was still copying, would go unnoticed.
//  2. The file was flushed before it was read. A write through mmap sets the time only if it finds the page clean.
//  3. The file system is known to behave like that.
var quietTime = time.Second

const (
	// minCloneBytes is the size below which reading a file is faster than cloning it.
	minCloneBytes = 1 << 20
	// busyTime is how recently a file must have changed for a pass to expect that it changes again before the freeze.
	busyTime = time.Minute
	// maxNameBytes limits the memory for the names in a directory and in those above it.
	maxNameBytes = 128 << 20
)

// passKind says what a pass does with new chunks, and whether tasks may write meanwhile.
type passKind int

const (
	uploading passKind = iota // tasks write; new chunks go to the repository
	spooling                  // tasks write; new chunks go to the spool, which is faster, while it has room
	frozen                    // no task writes; large files are cloned, and new chunks go to the spool
	stopped                   // no task writes; new chunks go to the repository
	looking                   // tasks write; no file is read, and only the fingerprint is kept
)

// pass reads a volume, and writes its listing.
type pass struct {
	*volume
	*pipeline.Pipeline
	kind    passKind
	earlier *cursor
	out     *listing

	tracksWrites bool                         // condition 3 above
	device       uint64                       // of the top
	nameBytes    int                          // the memory for the names of the open directories
	linked       map[uint64]*kopiarepo.Record // the large files with several hard links, so that each is read once
}

// scan replaces v's listing by a newer one.
func (v *volume) scan(ctx context.Context, kind passKind) error {
	top, err := tenantfs.OpenDir(v.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return kopiarepo.Fail(volumes.Missing, "the volume does not exist on this agent")
	}
	if err != nil {
		return err
	}
	defer top.Close()
	st, err := top.Stat(".")
	if err != nil {
		return err
	}
	return v.relist(ctx, kind, func(p *pass) error {
		p.earlier, p.tracksWrites, p.device = v.listing.read(), top.TracksWrites(), st.Dev
		return p.directory(top, "")
	})
}

// relist runs a pass, and makes its result v's listing.
func (v *volume) relist(ctx context.Context, kind passKind, feed func(*pass) error) (err error) {
	out := new(listing)
	if kind != looking {
		if out, err = newListing(v.room); err != nil {
			return err
		}
	}
	err = pipeline.Run(ctx, func(pipe *pipeline.Pipeline) error {
		return feed(&pass{volume: v, Pipeline: pipe, kind: kind, out: out, linked: map[uint64]*kopiarepo.Record{}})
	})
	if err == nil {
		err = out.end()
	}
	if err != nil {
		out.close()
		return err
	}
	v.listing.close()
	v.listing = out
	return nil
}

func (p *pass) live() bool { return p.kind != frozen && p.kind != stopped }

// emit adds a record that needs no more work.
func (p *pass) emit(r *kopiarepo.Record) error {
	return p.End(new(pipeline.Job), func() error { return p.out.add(r) })
}

var errChanged = kopiarepo.Fail(volumes.InUse,
	"a file has changed while no task could write: stop the other processes that write to the volume")

// tolerate returns nil for another mount, and for the errors that a running task causes by removing or replacing a file.
func (p *pass) tolerate(err error) error {
	if errors.Is(err, unix.EXDEV) {
		return nil
	}
	for _, changed := range []error{fs.ErrNotExist, unix.ENOTDIR, unix.ELOOP, unix.EINVAL /* no longer a symlink */} {
		switch {
		case errors.Is(err, changed) && p.live():
			p.out.print.unsure.Store(true)
			return nil
		case errors.Is(err, changed):
			return errChanged
		}
	}
	return err
}

func (p *pass) describe(path string, st *unix.Stat_t) *kopiarepo.Record {
	const limit = math.MaxInt64/int64(time.Second) - 1 // kopia keeps nanoseconds
	modified := min(max(st.Mtim.Sec, -limit), limit)*int64(time.Second) + st.Mtim.Nsec
	r := &kopiarepo.Record{Path: path, Metadata: tenantfs.Metadata{Mode: st.Mode, UID: st.Uid, GID: st.Gid, Modified: modified}}
	if r.Type() != unix.S_IFREG || p.kind == looking { // Otherwise the stamp depends on how the file is read.
		if p.tracksWrites && time.Since(time.Unix(st.Ctim.Unix())) > quietTime {
			r.Stamp = kopiarepo.StampOf(st)
		}
	}
	if r.Type() != unix.S_IFREG {
		return r
	}
	r.Size, r.Sparse = st.Size, st.Size > 4096 && st.Blocks*512 < st.Size
	if st.Nlink > 1 {
		r.Link = st.Ino ^ (st.Dev^p.device)<<40 // each subvolume of btrfs has its own device, and counts inodes itself
	}
	return r
}

func (p *pass) directory(dir *tenantfs.Dir, path string) error {
	st, err := dir.Stat(".")
	if err != nil {
		return p.tolerate(err)
	}
	r := p.describe(path, &st)
	if r.Attributes, err = dir.Attributes("."); err != nil {
		return p.tolerate(err)
	}
	names, size, err := dir.Names(maxNameBytes - p.nameBytes)
	if err != nil {
		return p.tolerate(err)
	}
	p.nameBytes += size
	defer func() { p.nameBytes -= size }()
	if err := p.emit(r); err != nil {
		return err
	}
	for _, name := range names {
		if err := p.entry(dir, name, kopiarepo.Join(path, name)); err != nil {
			return err
		}
	}
	return nil
}

func (p *pass) entry(dir *tenantfs.Dir, name, path string) error {
	if err := p.Err(); err != nil {
		return err
	}
	if len(path) >= unix.PathMax {
		return fmt.Errorf("a path in the volume has %d bytes or more: shorten it", unix.PathMax)
	}
	st, err := dir.Stat(name)
	if err != nil {
		return p.tolerate(err)
	}
	r := p.describe(path, &st)
	switch r.Type() {
	case unix.S_IFDIR:
		sub, err := dir.Sub(name)
		if err != nil {
			return p.tolerate(err)
		}
		defer sub.Close()
		return p.directory(sub, path)
	case unix.S_IFREG:
		if p.kind == looking {
			p.meter.Add(0)
			return p.emit(r)
		}
		if known := p.earlier.find(path); known.Describes(&st) && p.stillStored(known) {
			r.Stamp, r.Hashes, r.Attributes = known.Stamp, known.Hashes, known.Attributes
			return p.emit(r)
		}
		return p.file(dir, name, path)
	case unix.S_IFLNK:
		r.Target, err = dir.Readlink(name)
	case unix.S_IFIFO:
		r.Attributes, err = dir.Attributes(name)
	default:
		return nil
	}
	if err != nil {
		return p.tolerate(err)
	}
	return p.emit(r)
}

// stillStored reports whether the repository has all chunks of a record. Since an earlier Take, a Prune may have deleted
// some, or a Verify may have found them damaged.
func (p *pass) stillStored(r *kopiarepo.Record) bool {
	if len(r.Hashes) != r.Chunks()*kopiarepo.HashBytes {
		return false
	}
	if !p.listing.saved {
		return true
	}
	for i := range r.Chunks() {
		if !p.to.Has(r.Piece(i).Key) {
			return false
		}
	}
	return true
}

// file handles a regular file that may have changed.
func (p *pass) file(dir *tenantfs.Dir, name, path string) error {
	now := time.Now()
	f, err := dir.Open(name, os.O_RDONLY)
	if errors.Is(err, unix.EWOULDBLOCK) && p.live() { // the attempt has asked the task to give up its file lease; see fcntl(2)
		p.out.print.unsure.Store(true)
		return nil
	}
	if err != nil {
		return p.tolerate(err)
	}
	st, err := f.Stat()
	r := p.describe(path, &st)
	if err == nil {
		r.Attributes, err = dir.Attributes(name)
	}
	if err == nil && r.Size > kopiarepo.MaxFileBytes {
		err = fmt.Errorf("a file in the volume is longer than %d TiB: shorten it", kopiarepo.MaxFileBytes>>40)
	}
	if err != nil {
		_ = f.Close() // it was only read
		return p.tolerate(err)
	}
	age := now.Sub(time.Unix(st.Ctim.Unix()))
	if p.tracksWrites && age > quietTime {
		r.Stamp = kopiarepo.StampOf(&st)
	}
	j := new(pipeline.Job)
	p.Check(p.capture(j, r, f, age))
	return p.End(j, func() error {
		defer f.Close()
		if after, err := f.Stat(); !p.live() && (err != nil || after.Ctim != st.Ctim || after.Size != st.Size) {
			return errChanged
		}
		return p.out.add(r)
	})
}

// capture begins the cheapest work that preserves a file's content. It clears r.Stamp unless it flushes the file.
func (p *pass) capture(j *pipeline.Job, r *kopiarepo.Record, f *tenantfs.File, age time.Duration) error {
	large := r.Size >= minCloneBytes
	if first := p.linked[r.Link]; first != nil && first.Size == r.Size {
		// The first link's tasks may still fill Hashes, and its job finishes before this one.
		r.Stamp, r.Hashes, r.Clone = first.Stamp, first.Hashes, first.Clone
		return nil
	}
	if large && r.Link != 0 {
		p.linked[r.Link] = r
	}
	switch {
	case large && p.kind == frozen && p.scratch.canClone(f):
		clone, name, err := p.scratch.newClone()
		if err != nil {
			return err
		}
		r.Clone = name
		cloning := new(pipeline.Job) // it finishes before j
		p.Run(cloning, func(*pipeline.Scratch) error { return clone.Clone(f, 0) })
		return p.End(cloning, clone.Close)
	case large && p.live() && p.scratch != nil && age < busyTime && p.scratch.canClone(f):
		// A clone must flush the file first, so the less is dirty at the freeze, the shorter is the pause.
		r.Stamp = kopiarepo.Stamp{}
		p.Run(j, func(*pipeline.Scratch) error { return f.Flush() })
		return nil
	case p.kind == frozen:
		r.Stamp = kopiarepo.Stamp{}
	}
	flush := func() error { return nil }
	if r.Stamp != (kopiarepo.Stamp{}) {
		flush = sync.OnceValue(f.Flush)
	}
	p.read(j, r, f, flush)
	return nil
}

// read begins the tasks that fill r.Hashes, and keep the new chunks. Each task calls before first.
func (p *pass) read(j *pipeline.Job, r *kopiarepo.Record, f *tenantfs.File, before func() error) {
	size := kopiarepo.ChunkBytes(r.Size)
	perTask := int(pipeline.TaskBytes / size)
	r.Hashes = make([]byte, r.Chunks()*kopiarepo.HashBytes)
	for first := 0; first < r.Chunks() && p.Err() == nil; first += perTask {
		p.Run(j, func(s *pipeline.Scratch) error {
			if err := before(); err != nil {
				return err
			}
			nextData := int64(-1)
			for i := first; i < min(first+perTask, r.Chunks()) && p.Err() == nil; i++ {
				offset := int64(i) * size
				length := min(size, r.Size-offset)
				if i == first || r.Sparse && nextData < offset {
					nextData = f.NextData(offset) // on ext4 and btrfs, this also waits for a write in progress
				}
				var k kopiarepo.Key
				var data []byte
				if nextData >= offset+length {
					k, data = p.to.Zeros(int(length))
				} else {
					data = s.Of(int(length))
					if err := f.Fill(data, offset); err != nil {
						return err
					}
					k = p.to.Hash(data)
				}
				copy(r.Hashes[i*kopiarepo.HashBytes:], k.Sum())
				if err := p.keep(k, data); err != nil {
					return err
				}
				p.meter.Add(length)
			}
			return nil
		})
	}
}

// keep makes sure that the repository or the spool has a chunk.
func (p *pass) keep(k kopiarepo.Key, data []byte) error {
	if p.to.Has(k) {
		return nil
	}
	if p.kind == frozen || p.kind == spooling {
		err := p.scratch.keep(k, data, p.kind == spooling)
		if p.kind == frozen || kopiarepo.FailureOf(err) != volumes.Full {
			return err
		}
	}
	return p.to.Put(p.Ctx, k, data)
}

// upload sends what the frozen pass has left in the scratch directory.
func (v *volume) upload(ctx context.Context) error {
	return v.relist(ctx, stopped, func(p *pass) error {
		return v.listing.each(func(r *kopiarepo.Record) error {
			j := new(pipeline.Job)
			if r.Clone == "" {
				p.unspool(j, r)
				return p.End(j, func() error { return p.out.add(r) })
			}
			name := r.Clone
			r.Clone = ""
			if first := p.linked[r.Link]; first != nil && first.Size == r.Size {
				r.Hashes = first.Hashes
				return p.emit(r)
			}
			if r.Link != 0 {
				p.linked[r.Link] = r
			}
			clone, err := v.scratch.dir.Open(name, os.O_RDONLY)
			if err != nil {
				return err
			}
			p.read(j, r, clone, func() error { return nil })
			return p.End(j, func() error { return errors.Join(clone.Close(), p.out.add(r)) })
		})
	})
}

// unspool begins the tasks that upload a file's chunks from the spool.
func (p *pass) unspool(j *pipeline.Job, r *kopiarepo.Record) {
	for i := range len(r.Hashes) / kopiarepo.HashBytes {
		if chunk := r.Piece(i); !p.to.Has(chunk.Key) {
			p.Run(j, func(s *pipeline.Scratch) error {
				data := s.Of(int(chunk.Length))
				if err := p.scratch.read(chunk.Key, data); err != nil {
					return err
				}
				p.meter.Add(int64(len(data)))
				return p.to.Put(p.Ctx, chunk.Key, data)
			})
		}
	}
}
