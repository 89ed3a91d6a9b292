package tasklog

import (
	"errors"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"

	"mezzo/api/errs"
	"mezzo/api/wire/outputtimes"
	"mezzo/internal/tenantfs/files"
)

// The numbers of the newest files that a Log looks at, and keeps open at most, for each stream.
const (
	maxFiles     = 64
	maxMarkFiles = 16
)

// rotated is a file with its predecessors.
type rotated struct {
	place files.Place // of the newest file
	most  int         // limits len(files)
	files []file      // the oldest first; empty until a file exists

	open func(files.Place) (file, error) // tests replace it
}

type file struct {
	*os.File
	id    string // see files.Identity
	inode uint64
	size  int64 // when it was last measured

	overtaken bool // see Piece.Overtaken; set until a piece has reported it
}

func open(p files.Place) (file, error) {
	opened, err := files.Open(p)
	if err != nil {
		return file{}, err
	}
	f := file{File: opened}
	f.id, err = files.Identity(opened)
	if err = errors.Join(err, f.measure()); err != nil {
		opened.Close()
		return file{}, err
	}
	number, _, _ := strings.Cut(f.id, "-")
	f.inode, _ = strconv.ParseUint(number, 16, 64) // without an inode, no mark matches
	return f, nil
}

// measure updates f.size.
func (f *file) measure() (err error) {
	f.size, err = f.Seek(0, io.SeekEnd)
	return err
}

// addUntil opens the files from the newest back to the one with an identity, and appends those that r lacks.
//
// A rotation moves files in the direction of this search, so the search can't miss one. But rotations can overtake it. It then meets
// newer files after an older one, and the older one again after them. So the latest meeting gives a file its place.
func (r *rotated) addUntil(id string) (found bool, err error) {
	known := len(r.files)
	for i, missing := 0, 0; i <= r.most && missing < 2 && !found; i++ { // a rotation leaves a gap of one file for a moment
		f, err := r.open(r.placeAt(i))
		found = err == nil && f.id == id
		met := slices.IndexFunc(r.files, func(other file) bool { return other.id == f.id })
		switch {
		case err != nil && i == 0 && !errors.Is(err, errs.NotFound):
			return false, err
		case err != nil && i == inTransit:
		case err != nil:
			missing++
		case met >= 0:
			f.Close()
			missing = 0
			if met > known {
				f = r.files[met]
				r.files = slices.Insert(slices.Delete(r.files, met, met+1), known, f)
			}
		case i == inTransit && f.size == 0: // the next file, which is not in use yet
			f.Close()
		default:
			r.files = slices.Insert(r.files, known, f)
			missing = 0
			if len(r.files) > r.most { // a later call finds the newest file again
				r.files[r.most].Close()
				r.files = r.files[:r.most]
			}
		}
	}
	return found, nil
}

// inTransit is the step at which a file has its temporary name; see outputtimes.TempName.
const inTransit = 1

// placeAt returns where a file is after some steps of its life: stdout, the temporary name, stdout.1, stdout.2, and so on.
func (r *rotated) placeAt(step int) files.Place {
	p := r.place
	switch {
	case step == inTransit:
		p.Rel = outputtimes.TempName(p.Rel)
	case step > inTransit:
		p.Rel += "." + strconv.Itoa(step-inTransit)
	}
	return p
}

// addNewer adds the files that are newer than those of r.
func (r *rotated) addNewer() error {
	id := ""
	if len(r.files) > 0 {
		id = r.files[len(r.files)-1].id
	}
	known := len(r.files)
	found, err := r.addUntil(id)
	if !found && known > 0 && len(r.files) > known {
		r.files[known].overtaken = true
	}
	return err
}

// seekUnread makes sure that r.files[0] has at least need bytes at *offset, and reports whether that was possible. To that end
// it passes on to newer files, and starts again at the beginning of a file that the task has truncated.
func (r *rotated) seekUnread(offset *int64, need int64) (bool, error) {
	for looked := false; ; {
		if len(r.files) > 0 {
			f := &r.files[0]
			if f.size-*offset < need {
				if err := f.measure(); err != nil {
					return false, err
				}
			}
			if f.size < *offset {
				*offset = 0
			}
			if f.size-*offset >= need {
				return true, nil
			}
		}
		switch {
		case len(r.files) > 1: // the newer file existed before that measurement, so this one is complete
			r.drop(1)
			*offset = 0
		case looked:
			return false, nil
		default:
			looked = true
			before := len(r.files)
			if err := r.addNewer(); err != nil || len(r.files) == before {
				return false, err
			}
		}
	}
}

// index returns the place of the file with an inode among the first n files, or -1.
func (r *rotated) index(inode uint64, n int) int {
	for i := n - 1; i >= 0; i-- {
		if r.files[i].inode == inode {
			return i
		}
	}
	return -1
}

// drop closes the n oldest files.
func (r *rotated) drop(n int) {
	for _, f := range r.files[:n] {
		f.Close() // read-only, so no data can be lost
	}
	r.files = r.files[n:]
}
