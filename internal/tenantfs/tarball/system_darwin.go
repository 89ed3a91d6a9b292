package tarball

import (
	"errors"
	"os"
	"syscall"
)

type deviceID = int32

func changeTime(st *syscall.Stat_t) *syscall.Timespec { return &st.Ctimespec }

// syncFileSystem fails: only agents unpack volumes, and they run on Linux.
func syncFileSystem(*os.File) error { return errors.ErrUnsupported }
