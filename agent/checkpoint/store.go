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
	"time"

	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"mezzo/api/errs"
	"mezzo/internal/atomicfile"
	"mezzo/internal/diskspace"
)

// Store is an open checkpoint file: a key-value store with atomic commits. It detects a damaged
// record by the record's checksum, and a missing record by a digest of all records.
//
// Concurrency: Load and Commit must not overlap. Get may be called at any time.
type Store struct {
	db          *bbolt.DB
	path        string
	totalDigest uint64 // XOR of the digests of all records, as of Load or the last Commit
	allocated   int64  // how many bytes of the file are known to have their blocks
}

// Change sets a record, or removes it if Value is nil.
type Change struct {
	Key   string
	Value []byte
}

// bucket contains all records, and its name includes the format version. totalDigestKey stores the
// XOR of the digests of all other records (8 bytes), so that Load can detect a missing record. XOR
// lets Commit update that value without reading the unchanged records.
var (
	bucket         = []byte("records-1")
	totalDigestKey = []byte("\x00whole")
)

const (
	// lockTimeout is how long to wait for a file that another process has open.
	lockTimeout = 5 * time.Second
	// allocBytes is the increment by which the file grows.
	allocBytes = 1 << 20
	// reserveBytes is how far the data can grow on a full disk: at least this, and a quarter of its size.
	reserveBytes = 2 << 20
)

// Open opens the file at path, or creates it.
//
// Errors: errs.Corrupt if the file is damaged or is not a bbolt database; errs.Conflict if another
// process has it open.
func Open(path string) (*Store, error) {
	_, err := os.Stat(path)
	isNew := errors.Is(err, fs.ErrNotExist)
	s := &Store{path: path}
	err = catchFaults(func() (err error) {
		if s.db, err = bbolt.Open(path, 0o600, &bbolt.Options{Timeout: lockTimeout, FreelistType: bbolt.FreelistMapType}); err != nil {
			return err
		}
		s.db.AllocSize = allocBytes
		return s.db.Update(func(tx *bbolt.Tx) error {
			s.reserve(tx.Size())
			_, err := tx.CreateBucketIfNotExists(bucket)
			return err
		})
	})
	switch {
	case errors.Is(err, berrors.ErrTimeout):
		err = fmt.Errorf("locked by another process: %w", errs.Conflict)
	case errors.Is(err, berrors.ErrInvalid), errors.Is(err, berrors.ErrChecksum), errors.Is(err, berrors.ErrVersionMismatch):
		err = fmt.Errorf("%w: %w", err, errs.Corrupt)
	case err == nil && isNew:
		err = atomicfile.SyncDir(filepath.Dir(path))
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open checkpoint %q: %w", path, err), s.Close())
	}
	return s, nil
}

// Load returns all intact records. Damaged and missing records are reported in problems; err is set
// only if the file as a whole can't be read.
//
// Errors: errs.Corrupt.
func (s *Store) Load() (records map[string][]byte, problems []error, err error) {
	records = make(map[string][]byte)
	err = catchFaults(func() error {
		return s.db.View(func(tx *bbolt.Tx) error {
			b := tx.Bucket(bucket)
			if b == nil {
				return fmt.Errorf("it has no records of this version: %w", errs.Corrupt)
			}
			s.totalDigest = 0
			err := b.ForEach(func(k, v []byte) error {
				if bytes.Equal(k, totalDigestKey) {
					return nil
				}
				s.totalDigest ^= digest(k, v)
				value, err := decodeRecord(string(k), v)
				if err != nil {
					problems = append(problems, fmt.Errorf("record %q of checkpoint %q: %w", k, s.path, err))
					return nil
				}
				records[string(k)] = value
				return nil
			})
			// Check for missing records, unless damage was already found or the file is still new.
			want := b.Get(totalDigestKey)
			isNew := len(records) == 0 && want == nil
			digestMatches := len(want) == 8 && binary.BigEndian.Uint64(want) == s.totalDigest
			if err == nil && len(problems) == 0 && !isNew && !digestMatches {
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
	err = catchFaults(func() error {
		return s.db.View(func(tx *bbolt.Tx) error {
			encoded := tx.Bucket(bucket).Get([]byte(key))
			if encoded == nil {
				return nil
			}
			value, err = decodeRecord(key, encoded)
			return err
		})
	})
	if err != nil {
		return nil, fmt.Errorf("read record %q of checkpoint %q: %w", key, s.path, err)
	}
	return value, nil
}

// Commit applies changes atomically. Load must be called before the first Commit, because it
// computes the digest that Commit updates.
func (s *Store) Commit(changes []Change) error {
	totalDigest := s.totalDigest
	err := catchFaults(func() error {
		return s.db.Update(func(tx *bbolt.Tx) error {
			s.reserve(tx.Size())
			b := tx.Bucket(bucket)
			for _, c := range changes {
				key := []byte(c.Key)
				if old := b.Get(key); old != nil {
					totalDigest ^= digest(key, old) // a second XOR removes the old record from the total
				}
				if c.Value == nil {
					if err := b.Delete(key); err != nil {
						return fmt.Errorf("remove record %q: %w", c.Key, err)
					}
					continue
				}
				encoded := encodeRecord(c.Key, c.Value)
				totalDigest ^= digest(key, encoded)
				if err := b.Put(key, encoded); err != nil {
					return fmt.Errorf("write record %q: %w", c.Key, err)
				}
			}
			return b.Put(totalDigestKey, binary.BigEndian.AppendUint64(nil, totalDigest))
		})
	})
	if err != nil {
		return fmt.Errorf("write checkpoint %q: %w", s.path, err)
	}
	s.totalDigest = totalDigest
	return nil
}

// reserve sets space aside inside the file, where no task can take it. used is the size of the data. If
// that fails, the commit uses up the earlier reserve, and the next one tries again.
func (s *Store) reserve(used int64) {
	want := used + max(reserveBytes, used/4)
	if s.allocated < want && diskspace.Preallocate(s.path, want+allocBytes) == nil {
		s.allocated = want + allocBytes
	}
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
func digest(key, encoded []byte) uint64 {
	return crc64.Update(crc64.Checksum(key, ecma), ecma, encoded)
}

// checksum returns the CRC of a record. It covers the key, so a value under the wrong key is
// detected too.
func checksum(key string, value []byte) uint32 {
	return crc32.Update(crc32.Checksum([]byte(key), castagnoli), castagnoli, value)
}

// encodeRecord returns the on-disk form of a value: a 4-byte checksum followed by the value.
func encodeRecord(key string, value []byte) []byte {
	return append(binary.BigEndian.AppendUint32(make([]byte, 0, len(value)+4), checksum(key, value)), value...)
}

// decodeRecord verifies the checksum and returns a copy of the value. The copy is necessary because
// bbolt's memory is valid only during the transaction.
func decodeRecord(key string, encoded []byte) ([]byte, error) {
	if len(encoded) < 4 || binary.BigEndian.Uint32(encoded) != checksum(key, encoded[4:]) {
		return nil, fmt.Errorf("checksum mismatch: %w", errs.Corrupt)
	}
	return append([]byte{}, encoded[4:]...), nil
}

// catchFaults calls f and converts panics and memory faults into errors. A damaged file can cause
// both, because bbolt trusts the contents of its memory-mapped pages.
func catchFaults(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // enable now, restore on return
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("the database pages are damaged (%v): %w", p, errs.Corrupt)
		}
	}()
	return f()
}
