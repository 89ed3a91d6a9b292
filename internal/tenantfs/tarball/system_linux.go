package tarball

import "syscall"

type deviceID = uint64

func changeTime(st *syscall.Stat_t) *syscall.Timespec { return &st.Ctim }
