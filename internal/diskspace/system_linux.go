package diskspace

import (
	"os"

	"golang.org/x/sys/unix"
)

const readOnly = unix.ST_RDONLY

func blockBytes(st *unix.Statfs_t) uint64 { return uint64(st.Frsize) }

func allocate(f *os.File, size int64) error {
	return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, size)
}
