package diskspace

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

const readOnly = unix.MNT_RDONLY

func blockBytes(st *unix.Statfs_t) uint64 { return uint64(st.Bsize) }

// allocate fails: only daemons set space aside, and they run on Linux.
func allocate(*os.File, int64) error { return errors.ErrUnsupported }
