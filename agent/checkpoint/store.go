package checkpoint

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"hash/crc64"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"time"

	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"mezzo/internal/errs"
)

// Store is an open file of records.
//
// Concurrency: Load and Commit must not overlap. Get may be called at any time.
type Store struct {
	db    *bbolt.DB
	path  string
	total uint64 // exclusive or of the digests of all records, as of Load or the last Commit
}

// Change sets a record, or removes it if Value is nil.
type Change struct {
	Key   string
	Value []byte
}

// barrier begins the keys of records that stop agents that are too old for the file. These records have no
// checksum: old agents report them as damaged, with the key, and end. Load leaves them out.
const barrier = "!"

// Barrier returns the change that sets a barrier with a text, or removes it.
func Barrier(text string, up bool) Change {
	if !up {
		return Change{Key: barrier + text}
	}
	return Change{Key: barrier + text, Value: []byte{}}
}

// bucket contains all records; its name is the version of the format. The key whole stores the exclusive
// or of all records' digests (8 bytes), so that a missing record is noticed.
var (
	bucket = []byte("records-1")
	whole  = []byte("\x00whole")
)

const (
	// lockTimeout is how long to wait for a file that another process has open.
	lockTimeout = 5 * time.Second
	// allocBytes is by how many bytes the file grows each time.
	allocBytes = 1 << 20
)

// Open opens the file at path, or creates it.
//
// Errors: errs.Corrupt if the file is damaged or something else; errs.Conflict if another process is using
// it.
func Open(path string) (*Store, error) {
	_, err := os.Stat(path)
	fresh := errors.Is(err, fs.ErrNotExist)
	s := &Store{path: path}
	err = guard(func() (err error) {
		if s.db, err = bbolt.Open(path, 0o600, &bbolt.Options{Timeout: lockTimeout, FreelistType: bbolt.FreelistMapType}); err != nil {
			return err
		}
		s.db.AllocSize = allocBytes
		return s.db.Update(func(tx *bbolt.Tx) error {
			_, err := tx.CreateBucketIfNotExists(bucket)
			return err
		})
	})
	switch {
	case errors.Is(err, berrors.ErrTimeout):
		err = fmt.Errorf("another process has it: %w", errs.Conflict)
	case errors.Is(err, berrors.ErrInvalid), errors.Is(err, berrors.ErrChecksum), errors.Is(err, berrors.ErrVersionMismatch):
		err = fmt.Errorf("%w: %w", err, errs.Corrupt)
	case err == nil && fresh:
		err = syncDir(filepath.Dir(path))
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open checkpoint %q: %w", path, err), s.Close())
	}
	return s, nil
}

// Load returns all records, and a problem for each damaged one. It returns an error if the file as a whole
// can't be read.
//
// Errors: errs.Corrupt.
func (s *Store) Load() (records map[string][]byte, problems []error, err error) {
	records = make(map[string][]byte)
	err = guard(func() error {
		return s.db.View(func(tx *bbolt.Tx) error {
			b := tx.Bucket(bucket)
			if b == nil {
				return fmt.Errorf("it has no records of this version: %w", errs.Corrupt)
			}
			s.total = 0
			err := b.ForEach(func(k, v []byte) error {
				if bytes.Equal(k, whole) {
					return nil
				}
				s.total ^= digest(k, v)
				if bytes.HasPrefix(k, []byte(barrier)) {
					return nil
				}
				value, err := open(string(k), v)
				if err != nil {
					problems = append(problems, fmt.Errorf("record %q of checkpoint %q: %w", k, s.path, err))
					return nil
				}
				records[string(k)] = value
				return nil
			})
			if want := b.Get(whole); err == nil && len(problems) == 0 && (len(records) > 0 || want != nil) &&
				(len(want) != 8 || binary.BigEndian.Uint64(want) != s.total) {
				problems = append(problems, fmt.Errorf("checkpoint %q: records are missing from it: %w", s.path, errs.Corrupt))
			}
			return err
		})
	})
	if err != nil {
		return nil, problems, fmt.Errorf("read checkpoint %q: %w", s.path, err)
	}
	return records, problems, nil
}

// Get returns one record; nil if it does not exist. It may be called at any time.
//
// Errors: errs.Corrupt.
func (s *Store) Get(key string) (value []byte, err error) {
	err = guard(func() error {
		return s.db.View(func(tx *bbolt.Tx) error {
			sealed := tx.Bucket(bucket).Get([]byte(key))
			if sealed == nil {
				return nil
			}
			value, err = open(key, sealed)
			return err
		})
	})
	if err != nil {
		return nil, fmt.Errorf("read record %q of checkpoint %q: %w", key, s.path, err)
	}
	return value, nil
}

// Commit saves changes: all of them, or after an error none. Load must come before the first Commit.
func (s *Store) Commit(changes []Change) error {
	total := s.total
	err := guard(func() error {
		return s.db.Update(func(tx *bbolt.Tx) error {
			b := tx.Bucket(bucket)
			for _, c := range changes {
				key := []byte(c.Key)
				if old := b.Get(key); old != nil {
					total ^= digest(key, old)
				}
				if c.Value == nil {
					if err := b.Delete(key); err != nil {
						return fmt.Errorf("remove record %q: %w", c.Key, err)
					}
					continue
				}
				sealed := []byte{}
				if !strings.HasPrefix(c.Key, barrier) {
					sealed = seal(c.Key, c.Value)
				}
				total ^= digest(key, sealed)
				if err := b.Put(key, sealed); err != nil {
					return fmt.Errorf("write record %q: %w", c.Key, err)
				}
			}
			return b.Put(whole, binary.BigEndian.AppendUint64(nil, total))
		})
	})
	if err != nil {
		return fmt.Errorf("write checkpoint %q: %w", s.path, err)
	}
	s.total = total
	return nil
}

// Close closes the file.
func (s *Store) Close() error {
	if s == nil || s.db == nil {
		return nil
	}
	return s.db.Close()
}

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	ecma       = crc64.MakeTable(crc64.ECMA)
)

// digest returns a hash of a record as it is on disk.
func digest(key, sealed []byte) uint64 {
	return crc64.Update(crc64.Checksum(key, ecma), ecma, sealed)
}

// sum returns the checksum of a record. It includes the key, so that records can't be confused.
func sum(key string, value []byte) uint32 {
	return crc32.Update(crc32.Checksum([]byte(key), castagnoli), castagnoli, value)
}

func seal(key string, value []byte) []byte {
	return append(binary.BigEndian.AppendUint32(make([]byte, 0, len(value)+4), sum(key, value)), value...)
}

func open(key string, sealed []byte) ([]byte, error) {
	if len(sealed) < 4 || binary.BigEndian.Uint32(sealed) != sum(key, sealed[4:]) {
		return nil, fmt.Errorf("its checksum does not fit: %w", errs.Corrupt)
	}
	return append([]byte{}, sealed[4:]...), nil
}

// guard converts panics and memory faults into errors. bbolt causes them when a file is damaged, because it
// trusts its pages, which are mapped into memory.
func guard(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("its pages make no sense (%v): %w", p, errs.Corrupt)
		}
	}()
	return f()
}

func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
