package wal

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"

	"mezzo/api/errs"
)

// Config configures a WAL.
type Config struct {
	Dir string // the directory
	// Ensemble and Member identify the owner of the directory. Open fails if an existing log has a
	// different owner. Zero accepts any owner. A new log requires an Ensemble, and gets a random
	// Member if Member is zero.
	Ensemble, Member ID
	// MustExist makes Open fail if there is no log, which catches a wrong path or a lost disk.
	MustExist bool
	// SegmentBytes is the size of a segment: a multiple of 4096 from 16 KiB to 1 GiB. Default 32
	// MiB.
	SegmentBytes int64
	// Spares is how many obsolete segment files are kept for reuse. Default 2; negative for none.
	Spares int
	// QueueBytes is how much may wait to be written before Append blocks. Default 64 MiB.
	QueueBytes int64
}

// Deps holds a WAL's dependencies.
type Deps struct {
	FS FS // the directory; OS(Config.Dir) if nil
	// Fatal is called once when the disk has failed. The process must then exit. It is called before
	// any append reports the failure, and no append succeeds after it. Fatal must not call the WAL.
	Fatal func(error)
}

// WAL is an open write-ahead log. All methods may be called by any goroutine.
type WAL struct {
	cfg   Config        // the settings; never changed after Open
	fs    FS            // the log's directory
	lock  io.Closer     // keeps other writers out of the directory until it is closed
	ended chan struct{} // closed when the writer goroutine has exited

	// Only the writer goroutine uses the following fields.

	tail   tail        // the end of the last segment, where records are appended
	staged []slot      // entries that are written to the tail but are not yet in the readers' index
	spares []string    // names of files to be used for the next segments
	counts Stats       // the current counters; publish copies them to stats
	fatal  func(error) // Deps.Fatal, once the writer runs
	// failure is the first disk error. Once it is set, the WAL no longer modifies the disk.
	failure error

	// mu guards the following fields. The exceptions are the fields of image from firstNeeded on,
	// which only the writer uses.
	mu          sync.Mutex
	image                 // the segments and the index that readers use
	stats       Stats     // the published copy of counts
	stopped     error     // why appends and reads are refused; nil while the log is open
	queue       []*batch  // waiting for the writer
	queuedBytes int64     // size of all batches in queue
	hasWork     sync.Cond // signalled when a batch is queued, or stopped is set
	hasRoom     sync.Cond // signalled when the writer has taken the queue, or stopped is set
}

var errNoLog = fmt.Errorf("directory has no log: %w", errs.NotFound)

// Open opens the log in a directory, or creates one, and reports what it contains. Everything that
// it reports is durable.
//
// Errors: errs.Corrupt names the damaged file and the offset; errs.Conflict if another process uses
// the directory, or it has another owner; errs.NotFound if Config.MustExist is set and there is no
// log; errs.Exhausted if there is no room for the first segment.
func Open(cfg Config, d Deps) (*WAL, *Report, error) {
	cfg.SegmentBytes = cmp.Or(cfg.SegmentBytes, 32<<20)
	cfg.Spares = cmp.Or(cfg.Spares, 2)
	cfg.QueueBytes = cmp.Or(cfg.QueueBytes, 64<<20)
	w := &WAL{cfg: cfg, fs: cmp.Or(d.FS, OS(cfg.Dir)), ended: make(chan struct{})}
	w.hasWork.L, w.hasRoom.L = &w.mu, &w.mu
	w.fatal = func(error) {} // until the writer runs, Open returns the error instead
	r, err := w.open(d)
	if err != nil {
		return nil, nil, fmt.Errorf("open log %q: %w", cfg.Dir, err)
	}
	w.fatal = d.Fatal
	w.publish()
	go w.run()
	return w, r, nil
}

func (w *WAL) open(d Deps) (r *Report, err error) {
	if n := w.cfg.SegmentBytes; n < minSegment || n > maxSegment || n%blockBytes != 0 {
		return nil, fmt.Errorf("segment size %d must be a multiple of %d from %d to %d: %w",
			n, blockBytes, minSegment, maxSegment, errs.Invalid)
	}
	if d.Fatal == nil {
		return nil, fmt.Errorf("Deps.Fatal is missing: %w", errs.Invalid)
	}
	if _, err := w.fs.List(); w.cfg.MustExist && errors.Is(err, fs.ErrNotExist) {
		return nil, errNoLog // before Lock creates the directory
	}
	if w.lock, err = w.fs.Lock(); err != nil {
		return nil, fmt.Errorf("lock it for writing: %w", err)
	}
	if r, err = w.recover(); err != nil {
		err = errors.Join(err, w.release())
	}
	return r, err
}

// Close writes what is queued and closes the log. It returns the disk's failure if there was one.
func (w *WAL) Close() error {
	w.stop(fmt.Errorf("log is closed: %w", errs.Unavailable))
	<-w.ended
	return w.failure
}

// release closes all files and the lock.
func (w *WAL) release() error { return errors.Join(w.image.close(), w.lock.Close()) }

// recover reads the directory, and repairs what a crash may have left: a torn write, a missing
// seal (the record that ends every segment but the last), obsolete segments that were not removed.
// In an empty directory it creates the first segment.
//
// The results of w.do need no checks: it stores the first error in w.failure and skips all later
// operations.
func (w *WAL) recover() (*Report, error) {
	files, err := w.load(w.fs, true, func(Item) {}) // fills w.image; files has the size of each file, by name
	if err != nil {
		return nil, err
	}
	r, n := w.report(), len(w.segments)
	switch {
	case n == 0 && w.cfg.MustExist:
		return nil, errNoLog
	case n == 0 && w.cfg.Ensemble == ID{}:
		return nil, fmt.Errorf("directory has no log, and creating one requires Config.Ensemble: %w", errs.Invalid)
	case n == 0:
		var random [24]byte  // 16 bytes for the member ID, 8 for the salt
		rand.Read(random[:]) // never fails
		r.Ensemble, r.Member = w.cfg.Ensemble, cmp.Or(w.cfg.Member, ID(random[:]))
		w.firstNeeded = 1
		// A placeholder with sequence 0, from which roll derives the header of the first segment.
		w.tail.segment = &segment{header: header{Ensemble: r.Ensemble, Member: r.Member, Salt: le.Uint64(random[16:])}}
	// The log exists, so check its owner. A zero ID in the Config matches any.
	case cmp.Or(w.cfg.Ensemble, r.Ensemble) != r.Ensemble:
		return nil, fmt.Errorf("it belongs to ensemble %v, not to %v: %w", r.Ensemble, w.cfg.Ensemble, errs.Conflict)
	case cmp.Or(w.cfg.Member, r.Member) != r.Member:
		return nil, fmt.Errorf("it belongs to member %v, not to %v: %w", r.Member, w.cfg.Member, errs.Conflict)
	}
	// Keep the spare files that can be reused, and delete the others.
	for _, name := range slices.Sorted(maps.Keys(files)) {
		switch spare := strings.HasSuffix(name, spareSuffix); {
		case spare && n > 0 && files[name] == w.cfg.SegmentBytes && len(w.spares) < w.cfg.Spares:
			w.spares = append(w.spares, name)
		case spare:
			w.do(func() error { return w.fs.Remove(name) })
		}
	}
	if n == 0 {
		if err := w.roll(0); err != nil { // creates the first segment
			return nil, err
		}
		w.resetDurableMark()
		return r, w.failure
	}
	// The previous process may have died before the names of files or the last seal were durable.
	w.do(w.fs.SyncDir)
	w.resetDurableMark()
	// Only the last two segments can need repair: a new segment is created before its predecessor is
	// sealed, and the crash may have come in between.
	for _, s := range w.segments[max(0, n-2):] {
		w.repair(s)
		if s != w.segments[n-1] && !s.Sealed {
			w.writeInternal(kindSeal)
		}
	}
	w.updateDurableMark(true)
	// Finish a truncation that a crash interrupted: drop the segments before the first needed one.
	w.retire(int(w.firstNeeded - w.segments[0].Sequence))
	return r, w.failure
}

// repair makes s the tail and overwrites a torn write with zeros. It also rewrites all data that is
// not known to have been synced, because after a failed sync the page cache may hold bytes that are
// not on the disk.
func (w *WAL) repair(s *segment) {
	start := roundDown(s.syncedEnd, blockBytes)
	buf := make([]byte, roundUp(s.End+s.Torn, blockBytes)-start)
	intact := buf[:s.End-start] // the rest of buf stays zero and covers the torn write
	w.do(func() error {
		_, err := s.file.ReadAt(intact, start)
		return err
	})
	w.do(func() error { return w.write(s.file, buf, start) })
	w.tail.reset(s, s.syncedEnd, start, intact)
	w.sync()
}
