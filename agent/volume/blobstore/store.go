// Package blobstore keeps the repositories that other machines store on this agent: snapshots of volumes, and backups of the
// masters. All of it is encrypted, and this package never looks inside. Package api/mezzo/repository has the protocol.
//
// A repository is a flat directory in kopia's layout for file systems, so `kopia repository connect filesystem` opens it:
//
//	volumes/TEAM/VOLUME/.shards   says that there are no subdirectories
//	volumes/TEAM/VOLUME/ID.f      a blob
//	partial/                      blobs that are being written, and repositories that are being deleted
//
// Nothing here depends on the agent's ID. Only a request deletes a blob, except that Sweep erases the repositories of abandoned moves.
// See docs/design/volumes.md#repositories-and-keys.
package blobstore

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"mezzo/agent/qos/disk"
	"mezzo/agent/qos/disk/space"
	"mezzo/api/errs"
	"mezzo/api/mezzo/repository"
	"mezzo/api/mezzo/teams"
	"mezzo/internal/atomicfile"
	"mezzo/internal/clock/system"
	"mezzo/internal/diskspace"
	"mezzo/internal/tenantfs"
)

// kopia defines the names in a repository's directory, and the content of the file .shards.
const (
	shardsName = ".shards"
	shards     = `{"default":[],"maxNonShardedLength":255}` + "\n"
	blobSuffix = ".f"
)

// Config has what a Store needs.
type Config struct {
	Dir string // its parent must exist
	// Check is disk.Manager.Check. If it is nil, only a full disk refuses a blob.
	Check func(disk.Request) error
	// Budget is disk.Manager.Budget for Dir. If it is nil, there is no budget.
	Budget func(stored int64) (int64, error)
}

// Store holds repositories in a directory. It is safe for concurrent use.
type Store struct {
	cfg   Config
	pacer pacer

	mu sync.Mutex // is held while a name appears or disappears, but not while a blob is written or synced
	// sizes has the sum of the blobs of each repository that exists. It is nil until load has succeeded.
	sizes map[repository.Name]space.Use
}

// New returns a Store. It touches the disk only when it is used.
func New(c Config) *Store {
	return &Store{cfg: c}
}

func (s *Store) dir(n repository.Name) string { return filepath.Join(s.cfg.Dir, n.String()) }
func (s *Store) partial() string              { return filepath.Join(s.cfg.Dir, "partial") }

func (s *Store) file(n repository.Name, id string) string {
	return filepath.Join(s.dir(n), id+blobSuffix)
}

// load removes what a crash has left, and measures all repositories, unless it has done so before.
func (s *Store) load() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sizes != nil {
		return nil
	}
	_ = tenantfs.RemoveAll(s.partial()) // on a read-only disk, snapshots must still be readable
	paths, err := fs.Glob(os.DirFS(s.cfg.Dir), "*/*/*")
	if err != nil {
		return err
	}
	sizes := map[repository.Name]space.Use{}
	for _, path := range append(paths, string(repository.Masters)) {
		name, err := repository.ParseName(path)
		if err != nil {
			continue
		}
		blobs, _ := s.List(name, "") // one unreadable repository must not block the others
		for _, b := range blobs {
			sizes[name] = sizes[name].Plus(space.Use{Bytes: b.Bytes, Files: 1})
		}
	}
	s.sizes = sizes
	return nil
}

// Use returns how much each team's principal stores here.
func (s *Store) Use() map[string]space.Use {
	_ = s.load() // the next call tries again
	s.mu.Lock()
	defer s.mu.Unlock()
	sums := map[string]space.Use{}
	for name, use := range s.sizes {
		if name.Team != "" {
			sums[teams.Principal(name.Team)] = sums[teams.Principal(name.Team)].Plus(use)
		}
	}
	return sums
}

// Volumes returns the sorted names of a team's volumes that have a repository of snapshots here. It reads the disk, because an
// operator may have copied a repository there.
func (s *Store) Volumes(team string) ([]string, error) {
	index := repository.Name{Kind: repository.Volumes, Team: team}
	entries, err := os.ReadDir(s.dir(index))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	names := []string{}
	for _, e := range entries {
		if name, err := repository.ParseName(index.String() + "/" + e.Name()); err == nil && e.IsDir() {
			names = append(names, name.Volume)
		}
	}
	slices.Sort(names)
	return names, nil
}

// List returns the blobs whose IDs begin with a prefix. A repository that does not exist has none.
func (s *Store) List(n repository.Name, prefix string) ([]repository.Blob, error) {
	entries, err := os.ReadDir(s.dir(n))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	all := []repository.Blob{}
	for _, e := range entries {
		id, isBlob := strings.CutSuffix(e.Name(), blobSuffix)
		if !isBlob || !strings.HasPrefix(id, prefix) {
			continue
		}
		b, err := s.Stat(n, id)
		if err == nil {
			all = append(all, b)
		} else if !errors.Is(err, errs.NotFound) {
			return nil, err
		}
	}
	return all, nil
}

// Stat describes a blob.
//
// Errors: errs.NotFound.
func (s *Store) Stat(n repository.Name, id string) (repository.Blob, error) {
	info, err := os.Lstat(s.file(n, id))
	if err != nil {
		return repository.Blob{}, notFound(err)
	}
	return repository.Blob{ID: id, Bytes: info.Size(), Written: info.ModTime()}, nil
}

// Open opens a blob for reading.
//
// Errors: errs.NotFound.
func (s *Store) Open(n repository.Name, id string) (*os.File, error) {
	f, err := os.Open(s.file(n, id))
	return f, notFound(err)
}

func notFound(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("there is no such blob: %w", errs.NotFound)
	}
	return err
}

// Put stores or replaces a blob. After a crash the blob is as before, or complete; after Put has returned, it is complete.
//
// Errors: errs.Exhausted; those of content.
func (s *Store) Put(n repository.Name, id string, content io.Reader) error {
	return plainFull(s.put(n, id, content, false))
}

// PutDefault is Put for a blob of a snapshot that no user has asked for, which must stay within the budget.
func (s *Store) PutDefault(n repository.Name, id string, content io.Reader) error {
	return plainFull(s.put(n, id, content, true))
}

func plainFull(err error) error {
	if diskspace.IsFull(err) {
		return fmt.Errorf("its disk is full: %w", errs.Exhausted)
	}
	return err
}

func (s *Store) put(n repository.Name, id string, content io.Reader, isDefault bool) error {
	if err := s.load(); err != nil {
		return err
	}
	if err := os.MkdirAll(s.partial(), 0o700); err != nil {
		return err
	}
	f, err := os.CreateTemp(s.partial(), "blob")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) // fails after the rename
	size, err := fill(f, content, func(written int64) error { return s.checkRoom(n, id, written, isDefault) })
	if err == nil {
		began := time.Now()
		err = f.Sync()
		if isDefault && size >= fillStep { // the sync of a small blob only waits for the writes of others
			s.pacer.used(time.Now(), time.Since(began))
		}
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := s.create(n); err != nil {
		return err
	}
	if err := s.publish(f.Name(), n, id, size); err != nil {
		return err
	}
	return atomicfile.SyncDir(s.dir(n))
}

// fillStep is how many bytes fill copies between two checks.
const fillStep = 1 << 20

// fill copies a blob into a file, as long as check finds disk space.
func fill(f *os.File, content io.Reader, check func(written int64) error) (size int64, err error) {
	for {
		if err := check(size); err != nil {
			return size, err
		}
		copied, err := io.Copy(f, io.LimitReader(content, fillStep))
		size += copied
		if err != nil || copied < fillStep {
			return size, err
		}
	}
}

// create creates and syncs the directory of a repository, unless the repository already has a blob.
func (s *Store) create(n repository.Name) error {
	s.mu.Lock()
	_, exists := s.sizes[n]
	err := s.checkCounts(n)
	s.mu.Unlock()
	path := filepath.Join(s.dir(n), shardsName)
	if _, statErr := os.Lstat(path); err != nil || exists && statErr == nil {
		return err
	}
	if err := os.MkdirAll(s.dir(n), 0o700); err != nil {
		return err
	}
	temp := filepath.Join(s.partial(), rand.Text()) // several requests may get here at once
	if err := atomicfile.Write(temp, []byte(shards), 0o600); err != nil {
		return err
	}
	err = os.Rename(temp, path)
	for err == nil && len(path) >= len(filepath.Clean(s.cfg.Dir)) { // all of these directories may be new
		path = filepath.Dir(path)
		err = atomicfile.SyncDir(path)
	}
	return err
}

// publish gives a complete file its name.
func (s *Store) publish(temp string, n repository.Name, id string, size int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	added := space.Use{Bytes: size, Files: 1}
	if old, err := s.Stat(n, id); err == nil {
		added = space.Use{Bytes: size - old.Bytes}
	}
	if err := os.Rename(temp, s.file(n, id)); err != nil {
		return err
	}
	s.sizes[n] = s.sizes[n].Plus(added)
	return nil
}

// Delete deletes a blob, if it exists.
func (s *Store) Delete(n repository.Name, id string) error {
	if err := s.load(); err != nil {
		return err
	}
	s.mu.Lock()
	old, err := s.Stat(n, id)
	if err == nil {
		err = os.Remove(s.file(n, id))
	}
	if err == nil {
		s.sizes[n] = s.sizes[n].Plus(space.Use{Bytes: -old.Bytes, Files: -1})
	}
	s.mu.Unlock()
	if errors.Is(err, errs.NotFound) {
		return nil
	} else if err != nil {
		return err
	}
	return atomicfile.SyncDir(s.dir(n)) // otherwise a crash could bring back an index whose data is deleted
}

// Erase deletes a repository, if it exists. After a crash it is whole or gone, unless the disk is full: see eraseInPlace.
func (s *Store) Erase(n repository.Name) error {
	if err := s.load(); err != nil {
		return err
	}
	if _, err := os.Lstat(s.dir(n)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	trash := filepath.Join(s.partial(), rand.Text())
	s.mu.Lock()
	err := os.MkdirAll(s.partial(), 0o700)
	if err == nil {
		err = os.Rename(s.dir(n), trash)
	}
	if diskspace.IsFull(err) { // even a new name needs room
		err = s.eraseInPlace(n)
	}
	if err == nil {
		delete(s.sizes, n)
	}
	s.mu.Unlock()
	if err != nil {
		return err
	}
	return errors.Join(atomicfile.SyncDir(filepath.Dir(s.dir(n))), tenantfs.RemoveAll(trash))
}

// keepMove is how long the repository of a move stays after its last change. It is twice the lifetime of a step's ticket.
// A move that needs the repository later fails, and the volume stays on its source.
const keepMove = 48 * time.Hour

// Sweep erases the repositories of abandoned moves. The scheduler erases a move's repository when the move ends, but a source agent
// that was unreachable can create it again. Such a repository never holds the only copy of a volume.
func (s *Store) Sweep(now time.Time) error {
	if err := s.load(); err != nil {
		return err
	}
	s.mu.Lock()
	all := slices.Collect(maps.Keys(s.sizes))
	s.mu.Unlock()
	var problems []error
	for _, n := range all {
		if n.Kind != repository.Moves {
			continue
		}
		if info, err := os.Lstat(s.dir(n)); err == nil && now.Sub(info.ModTime()) > keepMove && system.Settled() {
			if err = s.Delete(n, repository.FormatBlob); err == nil { // see eraseInPlace
				err = s.Erase(n)
			}
			problems = append(problems, err)
		}
	}
	return errors.Join(problems...)
}

// eraseInPlace deletes a repository blob by blob, so a crash can leave some blobs. That is safe because the caller of Erase has
// already replaced or deleted the format blob, without which no reader can open the repository.
func (s *Store) eraseInPlace(n repository.Name) error {
	all, err := s.List(n, "")
	if err == nil {
		err = repository.DeleteAll(all, func(id string) error { return os.Remove(s.file(n, id)) })
	}
	if err != nil {
		return err
	}
	return tenantfs.RemoveAll(s.dir(n))
}
