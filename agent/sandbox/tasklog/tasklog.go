// Package tasklog reads a task's stdout or stderr from its sandbox as one stream, although the logger rotates it.
//
// When stdout is full, the logger renames it to stdout.1, stdout.1 to stdout.2, and so on. A Reader therefore
// keeps the files open that it has yet to read, and names its position by a file's identity instead of its name.
// The task can change its sandbox at will, so no content or number of files may be trusted.
package tasklog

import (
	"bytes"
	"errors"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"mezzo/api/errs"
	"mezzo/internal/tenantfs/files"
)

const (
	// maxFiles is the number of the newest files that a Reader looks at.
	maxFiles = 64
	// chunkBytes is the most that Next returns.
	chunkBytes = 64 << 10
)

// Reader reads one stream. It is not safe for concurrent use, and the caller must close it.
type Reader struct {
	place   files.Place // of the newest file
	queue   []file      // the current file and newer ones; empty until a file exists
	offset  int64       // of the next byte in queue[0]
	skipped bool        // output before that byte is missing, and Next has not reported it yet
}

type file struct {
	*os.File
	id   string // see files.Identity
	size int64  // when it was opened
}

// Tail returns a Reader for the last tailBytes of the stream whose newest file is at p. If that skips any output, it
// begins at the start of a line. The files need not exist yet.
//
// Errors: errs.Invalid if the newest file is not a regular file.
func Tail(p files.Place, tailBytes int64) (*Reader, error) {
	r := &Reader{place: p}
	var err error
	if r.queue, _, err = r.openUntil(""); err != nil {
		return nil, err
	}
	for i, f := range slices.Backward(r.queue) {
		if f.size >= tailBytes {
			r.offset = f.size - tailBytes
			r.skipped = i > 0 || r.offset > 0
			r.drop(i)
			break
		}
		tailBytes -= f.size
	}
	if r.offset > 0 {
		buf := make([]byte, 4<<10) // a longer line is cut
		n, _ := r.queue[0].ReadAt(buf, r.offset-1)
		r.offset += int64(max(0, bytes.IndexByte(buf[:n], '\n')))
	}
	return r, nil
}

// Resume returns a Reader that continues at a result of Position. If that file is gone, it begins with the oldest one.
//
// Errors: errs.Invalid if the newest file is not a regular file.
func Resume(p files.Place, position string) (*Reader, error) {
	id, offset, _ := strings.Cut(position, "_")
	r := &Reader{place: p}
	queue, found, err := r.openUntil(id)
	if err != nil {
		return nil, err
	}
	r.queue = queue
	r.skipped = !found && id != ""
	if n, err := strconv.ParseInt(offset, 10, 64); found && err == nil {
		r.offset = max(0, n)
	}
	return r, nil
}

// Position returns where the next chunk begins. It is empty while no file exists.
func (r *Reader) Position() string {
	if len(r.queue) == 0 {
		return ""
	}
	return r.queue[0].id + "_" + strconv.FormatInt(r.offset, 10)
}

// openUntil opens the files from the newest back to the one with an identity, and returns them oldest first. A rotation
// moves files in the direction of this search, which may thus meet a file twice, but can't miss one.
func (r *Reader) openUntil(id string) (list []file, found bool, err error) {
	for i, missing := 0, 0; i < maxFiles && missing < 2 && !found; i++ { // a rotation leaves a gap of one file for a moment
		p := r.place
		if i > 0 {
			p.Rel += "." + strconv.Itoa(i)
		}
		f, err := open(p)
		switch {
		case err != nil && i == 0 && !errors.Is(err, errs.NotFound):
			return nil, false, err
		case err != nil:
			missing++
		case slices.ContainsFunc(list, func(other file) bool { return other.id == f.id }):
			f.Close()
		default:
			list = append(list, f)
			missing = 0
			found = f.id == id
		}
	}
	slices.Reverse(list)
	return list, found, nil
}

func open(p files.Place) (file, error) {
	f, err := files.Open(p)
	if err != nil {
		return file{}, err
	}
	id, idErr := files.Identity(f)
	size, err := f.Seek(0, io.SeekEnd)
	if err = errors.Join(idErr, err); err != nil {
		f.Close()
		return file{}, err
	}
	return file{f, id, size}, nil
}

// Next returns the next chunk, or nothing if there is no more output for now. skipped reports that output is missing
// before the chunk. If wholeRunes is true, a chunk does not end within a UTF-8 character, unless its file is complete.
func (r *Reader) Next(wholeRunes bool) (chunk []byte, skipped bool, err error) {
	for looked := false; ; {
		if len(r.queue) > 0 {
			if chunk, err = r.read(wholeRunes); len(chunk) > 0 || err != nil {
				skipped = r.skipped
				r.skipped = false
				return chunk, skipped, err
			}
		}
		switch {
		case len(r.queue) > 1: // the newer file existed before that read, so this one is complete
			r.drop(1)
			r.offset = 0
		case looked:
			return nil, false, nil
		default:
			looked = true
			if err := r.addNewer(); err != nil {
				return nil, false, err
			}
		}
	}
}

// read returns the next chunk of the current file. If the task has truncated it, read starts again at its beginning.
func (r *Reader) read(wholeRunes bool) ([]byte, error) {
	size, err := r.queue[0].Seek(0, io.SeekEnd)
	if err != nil {
		return nil, err
	}
	if size < r.offset {
		r.offset = 0
	}
	chunk := make([]byte, min(size-r.offset, chunkBytes))
	n, err := r.queue[0].ReadAt(chunk, r.offset)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	chunk = chunk[:n]
	if complete := len(r.queue) > 1 && r.offset+int64(n) == size; wholeRunes && !complete {
		chunk = withoutPartialRune(chunk)
	}
	r.offset += int64(len(chunk))
	return chunk, nil
}

func withoutPartialRune(b []byte) []byte {
	for i := len(b) - 1; i >= max(0, len(b)-utf8.UTFMax+1); i-- {
		if utf8.RuneStart(b[i]) && !utf8.FullRune(b[i:]) {
			return b[:i]
		}
	}
	return b
}

// addNewer adds the files that are newer than the current one, which is the only one in the queue.
func (r *Reader) addNewer() error {
	id := ""
	if len(r.queue) > 0 {
		id = r.queue[0].id
	}
	newer, found, err := r.openUntil(id)
	if found {
		newer[0].Close()
		newer = newer[1:]
	}
	r.queue = append(r.queue, newer...)
	return err
}

// drop closes the n oldest files.
func (r *Reader) drop(n int) {
	for _, f := range r.queue[:n] {
		f.Close() // read-only, so no data can be lost
	}
	r.queue = r.queue[n:]
}

// Close closes the files.
func (r *Reader) Close() { r.drop(len(r.queue)) }
