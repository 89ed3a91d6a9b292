package snapshot

import (
	"errors"
	"os"
	"strconv"
	"sync"

	"mezzo/agent/volume/snapshot/kopiarepo"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/tenantfs"
)

// scratchDir has what a Take must keep from the freeze until the upload: clones of large files, and new chunks.
type scratchDir struct {
	dir    *tenantfs.Dir
	room   *room
	spool  *os.File // the chunks, one after the other
	clones int      // how many were made

	mu     sync.Mutex
	size   int64                   // of spool
	chunks map[kopiarepo.Key]int64 // offsets in spool. Keys of different repositories don't collide.
}

// Before the freeze, a pass uploads what exceeds earlySpoolBytes. maxSpooled limits the entries of scratchDir.chunks.
const (
	earlySpoolBytes = 1 << 30
	maxSpooled      = 1 << 20
)

func openScratch(o TakeOptions) (*scratchDir, error) {
	if err := os.MkdirAll(o.ScratchDir, 0o700); err != nil {
		return nil, err
	}
	dir, err := tenantfs.OpenDir(o.ScratchDir)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	if err := dir.Remove("clones"); err != nil {
		return nil, err
	}
	if err := dir.Mkdir("clones"); err != nil {
		return nil, err
	}
	s := &scratchDir{room: &room{dir: o.ScratchDir, minFree: o.MinFree}, chunks: map[kopiarepo.Key]int64{}}
	if s.spool, err = tempFile(o.ScratchDir); err != nil {
		return nil, err
	}
	if s.dir, err = dir.Sub("clones"); err != nil {
		_ = s.spool.Close()
		return nil, err
	}
	return s, nil
}

func (s *scratchDir) close() {
	s.dir.Close()
	_ = s.spool.Close()                            // it has no name
	_ = tenantfs.RemoveAll(s.room.dir + "/clones") // the next Take tries again
}

// keep adds a chunk to the spool. Before the freeze, it leaves half of the entries for later.
//
// Errors: volumes.Full.
func (s *scratchDir) keep(k kopiarepo.Key, data []byte, early bool) error {
	offset, err := s.place(k, int64(len(data)), early)
	if err != nil || offset < 0 {
		return err
	}
	if _, err = s.spool.WriteAt(data, offset); err != nil {
		s.mu.Lock()
		delete(s.chunks, k)
		s.mu.Unlock()
	}
	return err
}

// place returns the offset for a chunk, or -1 if the spool has it.
func (s *scratchDir) place(k kopiarepo.Key, length int64, early bool) (int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.chunks[k]; ok {
		return -1, nil
	}
	count := len(s.chunks)
	if early {
		count *= 2
	}
	if count >= maxSpooled || early && s.size > earlySpoolBytes {
		return 0, ownDiskFull{kopiarepo.Fail(volumes.Full, "over %d MiB of the volume changed while the snapshot began, "+
			"and there is no space to keep more: try again when the service writes less", s.size>>20)}
	}
	if err := s.room.reserve(length); err != nil {
		return 0, err
	}
	s.chunks[k] = s.size
	s.size += length
	return s.chunks[k], nil
}

// read fills buf with a chunk. No pass may add chunks meanwhile.
func (s *scratchDir) read(k kopiarepo.Key, buf []byte) error {
	offset, ok := s.chunks[k]
	if !ok {
		return kopiarepo.Fail(volumes.Other, "the chunk %s is neither in the repository nor in the spool", k)
	}
	_, err := s.spool.ReadAt(buf, offset)
	return err
}

// newClone returns an empty file, and its name.
func (s *scratchDir) newClone() (*tenantfs.File, string, error) {
	if err := s.room.reserve(4096); err != nil {
		return nil, "", err
	}
	s.clones++
	name := strconv.Itoa(s.clones)
	f, err := s.dir.Create(name)
	return f, name, err
}

// canClone reports whether the file system can clone a file of at least minCloneBytes.
func (s *scratchDir) canClone(f *tenantfs.File) bool {
	probe, name, err := s.newClone()
	if err != nil {
		return false
	}
	err = probe.Clone(f, 64<<10)
	return errors.Join(err, probe.Close(), s.dir.Remove(name)) == nil
}
