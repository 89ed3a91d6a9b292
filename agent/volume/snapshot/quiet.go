package snapshot

// This file proves that a volume has not changed, so that a Take needs no pause, or no snapshot at all.
//
// If two passes find the same stamps for all files and directories, nothing was written between the two visits of any of them. The
// volume then had exactly that content when the first pass ended, which is one point in time.

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"os"
	"path/filepath"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"mezzo/agent/volume/snapshot/kopiarepo"
	"mezzo/agent/volume/snapshot/pipeline"
	"mezzo/api/mezzo/volumes"
)

// fingerprint sums up the stamps and the metadata that one pass has found. The zero value is empty.
type fingerprint struct {
	sum    hash.Hash
	buf    []byte
	unsure atomic.Bool // the pass has skipped a file, or found one without a stamp
}

func (f *fingerprint) add(r *kopiarepo.Record) {
	if r.Stamp == (kopiarepo.Stamp{}) {
		f.unsure.Store(true)
	}
	if f.unsure.Load() {
		return
	}
	if f.sum == nil {
		f.sum = sha256.New()
	}
	f.buf = append(append(f.buf[:0], r.Path...), 0)
	for _, n := range [...]uint64{
		r.Stamp.Device, r.Stamp.Inode, uint64(r.Stamp.Changed), uint64(r.Size), uint64(r.Modified), uint64(r.Mode), uint64(r.UID), uint64(r.GID),
	} {
		f.buf = binary.LittleEndian.AppendUint64(f.buf, n)
	}
	if r.Type() != unix.S_IFREG { // A pass reads these after the stamp, and for a regular file only if its stamp is new.
		f.buf = fmt.Appendf(f.buf, "%q%q", r.Target, r.Attributes)
	}
	f.sum.Write(f.buf)
}

// text returns the fingerprint, or "" if it proves nothing.
func (f *fingerprint) text() string {
	if f.sum == nil || f.unsure.Load() {
		return ""
	}
	return hex.EncodeToString(f.sum.Sum(nil))
}

// fingerprints returns the joined fingerprints of all volumes' listings, or "" if one of them proves nothing.
func (t *taking) fingerprints() (all string) {
	for _, v := range t.volumes {
		one := v.listing.print.text()
		if one == "" {
			return ""
		}
		all += one
	}
	return all
}

// errBusy ends a looking pass at the first file without a stamp.
var errBusy = errors.New("a file has just changed")

// look returns the fingerprint of a directory, or "" if it proves nothing. It reads no file's content, and writes nothing.
func look(ctx context.Context, dir string, meter *pipeline.Meter) (string, error) {
	v := &volume{Source: Source{Dir: dir}, meter: meter}
	if err := v.scan(ctx, looking); errors.Is(err, errBusy) {
		return "", nil
	} else if err != nil {
		return "", err
	}
	return v.listing.print.text(), nil
}

// proofName is the file in Source.StateDir that ties the latest snapshot to the fingerprint of its files. It has two lines: the
// result of proofHead, and the fingerprint.
const proofName = "unchanged"

// proofHead returns what must be the same, besides the files, for a snapshot to be current. See statePath for the boot.
func (s Source) proofHead(snapshot string) (string, error) {
	boot, err := os.ReadFile(bootIDPath)
	return fmt.Sprintf("%q %q %q %v\n", snapshot, boot, s.Descent.Alias, s.Data), err
}

// saveProof records that a snapshot has the files of v's listing. Without that record, the next Take only makes another snapshot.
func (v *volume) saveProof(snapshot string) {
	path, files := filepath.Join(v.StateDir, proofName), v.listing.print.text()
	if head, err := v.proofHead(snapshot); err == nil && files != "" {
		_ = os.WriteFile(path, []byte(head+files), 0o600)
	} else {
		_ = os.Remove(path)
	}
}

// unchanged returns the result of a Take if each source provably equals its snapshot Unless, and otherwise nil.
func (t *taking) unchanged(ctx context.Context, sources []Source) (all []volumes.Snapshot, err error) {
	for _, s := range sources {
		head, headErr := s.proofHead(s.Unless)
		proof, _ := os.ReadFile(filepath.Join(s.StateDir, proofName))
		if headErr != nil || len(proof) <= len(head) || string(proof[:len(head)]) != head {
			return nil, nil
		}
		if files, err := look(ctx, s.Dir, t.meter); err != nil || head+files != string(proof) {
			return nil, err
		}
		all = append(all, volumes.Snapshot{ID: s.Unless, Unchanged: true})
	}
	return all, nil
}

// requireQuiet fails with volumes.NoFreezer unless no file has just changed. That saves an upload which could not become a snapshot.
func (t *taking) requireQuiet(ctx context.Context, sources []Source) error {
	for _, s := range sources {
		if files, err := look(ctx, s.Dir, t.meter); err != nil {
			return err
		} else if files == "" {
			return kopiarepo.Fail(volumes.NoFreezer, "the volume may be changing")
		}
	}
	return nil
}
