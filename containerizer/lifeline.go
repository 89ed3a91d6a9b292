package containerizer

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"mezzo/internal/diskspace"
)

// spareLifelines is a directory with a few unused lifelines (see package tinyinit). They let a command with input run on a disk
// without a free inode, such as the `mezzo exec` that cleans up. Each is used only once, because a container could keep it open.
type spareLifelines string

// spareLifelineCount is how many commands with input can run at once on a disk without a free inode.
const spareLifelineCount = 4

func (c *Config) spareLifelines() spareLifelines {
	return spareLifelines(filepath.Join(c.StateDir, "lifelines"))
}

func (s spareLifelines) path(i int) string { return filepath.Join(string(s), strconv.Itoa(i)) }

// refill creates the missing spares, as far as the disk allows.
func (s spareLifelines) refill() {
	_ = os.Mkdir(string(s), 0o700) // it usually exists
	for i := range spareLifelineCount {
		_ = unix.Mkfifo(s.path(i), 0o400) // likewise
	}
}

// open creates the lifeline of an extra process in d. Closing it kills that process and all its descendants. The caller must also
// remove the file. On a full disk, open takes a spare if mayTakeSpare is set.
func (s spareLifelines) open(d initDir, execID string, mayTakeSpare bool) (*os.File, error) {
	path := filepath.Join(string(d), execID)
	err := unix.Mkfifo(path, 0o400)
	for i := 0; i < spareLifelineCount && mayTakeSpare && diskspace.IsFull(err); i++ {
		if os.Rename(s.path(i), path) == nil {
			err = nil
		}
	}
	if err != nil {
		return nil, fmt.Errorf("create FIFO %s: %w", path, err)
	}
	if err := os.Chmod(path, 0o444); err != nil {
		return nil, errors.Join(err, os.Remove(path))
	}
	f, err := os.OpenFile(path, os.O_RDWR|unix.O_NOFOLLOW, 0) // O_WRONLY would wait for a reader
	if err != nil {
		return nil, errors.Join(err, os.Remove(path))
	}
	return f, nil
}
