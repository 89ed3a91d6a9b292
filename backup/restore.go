package backup

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"mezzo/access/authority"
	"mezzo/access/enroll"
	"mezzo/api/errs"
	api "mezzo/api/mezzo/backup"
	"mezzo/internal/atomicfile"
	"mezzo/internal/dirlock"
	"mezzo/internal/workformat"
	"mezzo/replog"
	"mezzo/replog/state"
	"mezzo/uploads"
)

// Target says where a master keeps its state. The three directories are directly in WorkDir.
type Target struct {
	WorkDir                string
	Identity, Log, Uploads string
}

const (
	// stagingName is the directory in the work_dir in which a restore prepares everything.
	stagingName = "restore.partial"
	// movingName is a file in it that exists while the prepared directories are moved into place.
	movingName = "moving"
	// positionGap separates the positions of the restored log from those that the lost one may have reached. A framework
	// may still hold such a version of a variable, which must not pass for a current one.
	positionGap = 1_000_000_000_000
)

// CheckWorkDir returns an error if a restore into a work_dir is under way, or was interrupted.
//
// Errors: errs.Conflict.
func CheckWorkDir(dir string) error {
	if _, err := os.Stat(filepath.Join(dir, stagingName)); err == nil {
		return fmt.Errorf("a restore into %s has not finished: run `mezzo admin backup restore` again: %w", dir, errs.Conflict)
	}
	return nil
}

// Restore makes t the work_dir of a cluster's only master, with the state of a backup. It reads the file that open returns
// twice, and changes nothing until the first pass has found it intact and allow has accepted it. After a crash, call it again.
//
// Errors: errs.Corrupt; errs.Unsupported for a backup or a work_dir in another format; errs.Exists if t has a master's state.
func Restore(t Target, open func() (io.ReadCloser, error), allow func(api.Manifest) error) (api.Restore, error) {
	contents, err := read(open, nil)
	if err == nil {
		_, err = prepare(contents, time.Now())
	}
	if err == nil {
		err = t.checkEmpty()
	}
	if err == nil {
		err = workformat.Check(t.WorkDir)
	}
	if err == nil {
		err = allow(contents.Manifest)
	}
	if err != nil {
		return api.Restore{}, err
	}
	staging := filepath.Join(t.WorkDir, stagingName)
	if err := errors.Join(os.MkdirAll(t.WorkDir, 0o711), os.MkdirAll(staging, 0o700)); err != nil {
		return api.Restore{}, err
	}
	lock, err := dirlock.Take(staging)
	if err != nil {
		return api.Restore{}, err
	}
	defer lock.Close()
	if err := t.removeLeftovers(); err != nil {
		return api.Restore{}, err
	}
	record, err := t.stage(open)
	if err == nil {
		err = t.checkEmpty() // a master may have started meanwhile
	}
	if err != nil {
		return api.Restore{}, errors.Join(err, os.RemoveAll(staging))
	}
	return record, t.move()
}

func read(open func() (io.ReadCloser, error), upload func(string, io.Reader) error) (*api.Contents, error) {
	f, err := open()
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return api.Read(f, upload)
}

// prepared is the state of a restored master, apart from its uploads.
type prepared struct {
	authority *authority.Authority // nil without certificates
	sealKey   authority.SealKey
	entries   [][]byte // of the log
	record    api.Restore
}

func prepare(c *api.Contents, now time.Time) (p prepared, err error) {
	var sealed []byte
	if c.SealKey != nil {
		copy(p.sealKey[:], c.SealKey) // Open refuses a wrong key
		if p.authority, err = authority.Open(c.SealedAuthority, p.sealKey); err != nil {
			return p, err
		}
		p.authority = p.authority.Restore(now)
		if sealed, err = p.authority.Seal(p.sealKey); err != nil {
			return p, err
		}
	}
	variables, record, err := amend(c, sealed, now)
	if err != nil {
		return p, err
	}
	p.record = record
	p.entries, err = state.Encode(variables)
	return p, err
}

func (t Target) dirs() []string { return []string{t.Uploads, t.Identity, t.Log} }

// staged returns the path of a file, or of one of t's directories, in the staging directory.
func (t Target) staged(name string) string {
	return filepath.Join(t.WorkDir, stagingName, filepath.Base(name))
}

// wasMoving reports whether the directories of t, if they exist, come from an interrupted restore.
func (t Target) wasMoving() bool {
	_, err := os.Stat(t.staged(movingName))
	return err == nil
}

func (t Target) checkEmpty() error {
	// The master's user owns the work_dir, and could redirect root's deletions and writes with a link.
	staging := filepath.Join(t.WorkDir, stagingName)
	if info, err := os.Lstat(staging); err == nil && !info.IsDir() {
		return fmt.Errorf("%s is not a directory, so no restore has made it: move %s away: %w", staging, t.WorkDir, errs.Exists)
	}
	for _, dir := range t.dirs() {
		entries, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if len(entries) > 0 && !t.wasMoving() {
			return fmt.Errorf("%s has a master's state, which a restore never overwrites: stop that master, and move %s away, "+
				"or name another --work_dir: %w", dir, t.WorkDir, errs.Exists)
		}
	}
	return nil
}

// removeLeftovers removes what an interrupted restore has written.
func (t Target) removeLeftovers() (err error) {
	for _, dir := range t.dirs() {
		err = errors.Join(err, os.RemoveAll(t.staged(dir)))
		if t.wasMoving() {
			err = errors.Join(err, os.RemoveAll(dir))
		}
	}
	if err == nil {
		err = atomicfile.SyncDir(t.WorkDir)
	}
	if err != nil {
		return err
	}
	return os.RemoveAll(t.staged(movingName))
}

// stage writes the master's state into the staging directory.
func (t Target) stage(open func() (io.ReadCloser, error)) (api.Restore, error) {
	var blobDir string
	contents, err := read(open, func(sum string, content io.Reader) (err error) {
		blobDir, err = uploads.Seed(t.staged(t.Uploads), sum, content)
		return err
	})
	if err == nil && blobDir != "" {
		err = errors.Join(atomicfile.SyncDir(blobDir), atomicfile.SyncDir(t.staged(t.Uploads)))
	}
	if err != nil {
		return api.Restore{}, err
	}
	p, err := prepare(contents, time.Now())
	if err == nil && p.authority != nil {
		_, err = enroll.Found(enroll.Config{Dir: t.staged(t.Identity)}, p.authority, p.sealKey, time.Now())
	}
	if err != nil {
		return api.Restore{}, err
	}
	return p.record, replog.Create(t.staged(t.Log), (contents.Position/positionGap+1)*positionGap, p.entries)
}

// move puts the staged directories in place.
func (t Target) move() error {
	if err := workformat.Mark(t.WorkDir); err != nil {
		return err
	}
	if err := atomicfile.Write(t.staged(movingName), nil, 0o600); err != nil {
		return err
	}
	for _, dir := range t.dirs() {
		if err := os.Remove(dir); err != nil && !errors.Is(err, fs.ErrNotExist) { // it is empty
			return err
		}
		if err := os.Rename(t.staged(dir), dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if err := atomicfile.SyncDir(t.WorkDir); err != nil {
		return err
	}
	// One rename ends the restore, so that the staging directory is never left without movingName.
	done := filepath.Join(t.WorkDir, stagingName+".done")
	if err := errors.Join(os.RemoveAll(done), os.Rename(filepath.Join(t.WorkDir, stagingName), done)); err != nil {
		return err
	}
	return errors.Join(atomicfile.SyncDir(t.WorkDir), os.RemoveAll(done))
}
