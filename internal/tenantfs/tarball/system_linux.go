package tarball

import (
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

type deviceID = uint64

func changeTime(st *syscall.Stat_t) *syscall.Timespec { return &st.Ctim }

// syncFileSystem writes all files of the file system of f to the disk.
func syncFileSystem(f *os.File) error { return os.NewSyscallError("syncfs", unix.Syncfs(int(f.Fd()))) }
