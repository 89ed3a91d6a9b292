package wal

import (
	"errors"
	"os"
	"syscall"
)

// retryEINTR runs a system call and retries it on EINTR, which does not indicate a disk failure.
func retryEINTR(name string, call func() error) error {
	err := call()
	for errors.Is(err, syscall.EINTR) {
		err = call()
	}
	return os.NewSyscallError(name, err)
}

// allocate reserves disk space for a file. If fallocate is not supported, it only sets the size.
func allocate(f *os.File, size int64) error {
	err := retryEINTR("fallocate", func() error { return syscall.Fallocate(int(f.Fd()), 0, 0, size) })
	if errors.Is(err, syscall.EOPNOTSUPP) {
		return f.Truncate(size)
	}
	return err
}

func (f osFile) Datasync() error {
	return retryEINTR("fdatasync", func() error { return syscall.Fdatasync(int(f.Fd())) })
}
