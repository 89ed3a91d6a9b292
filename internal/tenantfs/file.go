package tenantfs

import (
	"errors"
	"math"
	"os"

	"golang.org/x/sys/unix"
)

// File is an open regular file of a Dir. Several goroutines may use it. The caller must close it.
type File struct{ fd int }

// Close closes f.
func (f *File) Close() error { return os.NewSyscallError("close", unix.Close(f.fd)) }

// Stat describes f.
func (f *File) Stat() (st unix.Stat_t, err error) {
	err = unix.Fstat(f.fd, &st)
	return st, os.NewSyscallError("stat", err)
}

// Fill reads len(buf) bytes at an offset. Bytes beyond the end are zeros, because a task may shorten the file meanwhile.
func (f *File) Fill(buf []byte, offset int64) error {
	for len(buf) > 0 {
		n, err := unix.Pread(f.fd, buf, offset)
		switch {
		case errors.Is(err, unix.EINTR):
			continue
		case err != nil:
			return os.NewSyscallError("read", err)
		case n == 0:
			clear(buf)
			return nil
		}
		buf = buf[n:]
		offset += int64(n)
	}
	return nil
}

// Put writes all of data at an offset.
func (f *File) Put(data []byte, offset int64) error {
	for len(data) > 0 {
		n, err := unix.Pwrite(f.fd, data, offset)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return os.NewSyscallError("write", err)
		}
		data = data[n:]
		offset += int64(n)
	}
	return nil
}

// NextData returns the end of the hole at an offset: the offset itself if there is no hole, and math.MaxInt64 if no data follows.
func (f *File) NextData(offset int64) int64 {
	next, err := unix.Seek(f.fd, offset, unix.SEEK_DATA)
	switch {
	case errors.Is(err, unix.ENXIO):
		return math.MaxInt64
	case err != nil:
		return offset
	}
	return next
}

// Truncate sets the length of f.
func (f *File) Truncate(size int64) error {
	return os.NewSyscallError("truncate", unix.Ftruncate(f.fd, size))
}

// Allocate gives blocks to the holes within the first size bytes, if the file system can do that.
func (f *File) Allocate(size int64) error {
	if err := unix.Fallocate(f.fd, 0, 0, size); !errors.Is(err, unix.EOPNOTSUPP) {
		return os.NewSyscallError("fallocate", err)
	}
	return nil
}

// Punch turns a range into a hole, or into zeros if the file system has no holes.
func (f *File) Punch(offset int64, length int) error {
	err := unix.Fallocate(f.fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, int64(length))
	if errors.Is(err, unix.EOPNOTSUPP) {
		return f.Put(make([]byte, length), offset)
	}
	return os.NewSyscallError("fallocate", err)
}

// Flush writes f's dirty pages back, which also write-protects them in all mappings. It is cheaper than fsync, and makes
// nothing durable.
func (f *File) Flush() error {
	const all = unix.SYNC_FILE_RANGE_WAIT_BEFORE | unix.SYNC_FILE_RANGE_WRITE | unix.SYNC_FILE_RANGE_WAIT_AFTER
	return os.NewSyscallError("sync_file_range", unix.SyncFileRange(f.fd, 0, 0, all))
}

// BeginFlush begins to write a range back, so that a later sync has less to do.
func (f *File) BeginFlush(offset, length int64) {
	_ = unix.SyncFileRange(f.fd, offset, length, unix.SYNC_FILE_RANGE_WRITE) // the sync reports errors
}

// Clone makes f share the first length bytes of another file, or all of them if length is 0. It flushes that file first.
// It fails on file systems without reflinks, such as ext4.
func (f *File) Clone(from *File, length int64) error {
	what := unix.FileCloneRange{Src_fd: int64(from.fd), Src_length: uint64(length)}
	return os.NewSyscallError("clone", unix.IoctlFileCloneRange(f.fd, &what))
}
