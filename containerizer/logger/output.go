package logger

import (
	"os"
	"sync"
	"syscall"
)

// Stream is Stdout or Stderr.
type Stream string

// Output writes the output of one container to the files in its sandbox. It rotates them, and records the time and the order of
// the writes (see package outputtimes). It is safe for concurrent use, and has no goroutine and no timer.
//
// An Output holds up to five descriptors: the sandbox, and for each stream the output file and the file with its marks.
type Output struct {
	mu             sync.Mutex // guards all fields, and is held during a write
	dir            int        // descriptor of the sandbox; negative after Close
	order          order
	stdout, stderr streamFiles
}

// streamFiles is the part of an Output for one stream.
type streamFiles struct {
	file  *rotatingFile
	times timesFile
	lossy lossyWriter // writes to file
}

// Open opens the files stdout and stderr in a sandbox. They must exist, and be regular files. The caller must close the result.
func Open(sandbox string, r Rotation) (*Output, error) {
	dir, err := syscall.Open(sandbox, syscall.O_RDONLY|syscall.O_DIRECTORY|syscall.O_NOFOLLOW|syscall.O_CLOEXEC, 0)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: sandbox, Err: err}
	}
	o := &Output{dir: dir}
	for _, name := range []Stream{Stdout, Stderr} {
		s := o.files(name)
		if s.file, err = openRotating(dir, sandbox, string(name), r.MaxBytes, r.Files-1); err != nil { // Files includes the current file
			o.Close()
			return nil, err
		}
		s.times.order = &o.order
		s.file.times = &s.times
		s.lossy.out = s.file
	}
	return o, nil
}

func (o *Output) files(s Stream) *streamFiles {
	if s == Stderr {
		return &o.stderr
	}
	return &o.stdout
}

// Write appends p to a stream. The order of the calls is the order of the log. Write drops what the disk rejects, and later
// adds a note with the number of dropped bytes. After Close it does nothing.
//
// It makes one system call, or three if the stream has changed or markInterval has passed since the last mark.
func (o *Output) Write(s Stream, p []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.dir >= 0 && len(p) > 0 {
		o.files(s).lossy.write(p)
	}
}

// Close writes the notes about dropped output, if there are any, and closes the files. It may be called again.
func (o *Output) Close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.dir < 0 {
		return
	}
	for _, s := range []*streamFiles{&o.stdout, &o.stderr} {
		s.lossy.close()
		for _, r := range []*rotatingFile{s.file, s.times.out} {
			if r != nil {
				r.f.Close()
			}
		}
	}
	syscall.Close(o.dir)
	o.dir = -1
}
