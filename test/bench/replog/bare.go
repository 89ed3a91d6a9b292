package main

import (
	"os"
	"path/filepath"
	"strconv"
	"syscall"
)

// bare is the baseline, the best that the disk can do: it overwrites preallocated files and
// syncs them. An append waits for a majority of the files.
type bare struct {
	files  []*os.File
	jobs   []chan []byte // data for the goroutine that writes each file
	done   chan error    // results of the writes to all files
	behind int           // number of writes that the last append did not wait for
}

// bareBytes is the size of each file. Writes wrap around at its end.
const bareBytes = 64 << 20

// openBare creates n files in dir, each of which stands for one replica.
func openBare(dir string, n int) (system, error) {
	b := &bare{done: make(chan error, 16)}
	for i := range n {
		f, err := os.Create(filepath.Join(dir, strconv.Itoa(i)))
		if err != nil {
			return nil, err
		}
		zeros := make([]byte, 1<<20)
		for offset := int64(0); offset < bareBytes; offset += int64(len(zeros)) {
			if _, err := f.WriteAt(zeros, offset); err != nil {
				return nil, err
			}
		}
		if err := f.Sync(); err != nil {
			return nil, err
		}
		jobs := make(chan []byte, 4)
		b.files, b.jobs = append(b.files, f), append(b.jobs, jobs)
		go func() {
			offset := int64(0)
			for data := range jobs {
				if offset+int64(len(data)) > bareBytes {
					offset = 0
				}
				_, err := f.WriteAt(data, offset)
				offset += int64(len(data))
				if err == nil {
					err = syscall.Fdatasync(int(f.Fd()))
				}
				b.done <- err
			}
		}()
	}
	return b, nil
}

// append writes data to all files, and returns once a majority of the writes are synced. It is not
// safe for concurrent use.
func (b *bare) append(_ int, data []byte) error {
	for _, j := range b.jobs {
		j <- data
	}
	// b.done also delivers the results that the previous append did not wait for, so count those too.
	need := len(b.files)/2 + 1 + b.behind
	for range need {
		if err := <-b.done; err != nil {
			return err
		}
	}
	b.behind = len(b.files) - len(b.files)/2 - 1
	return nil
}

func (b *bare) close() {
	for i, f := range b.files {
		close(b.jobs[i])
		f.Close()
	}
}
