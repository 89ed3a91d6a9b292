package tenantfs

// fallocate gives a file blocks that read as zeros until a program writes them. Such unwritten blocks hold no data, so releasing them
// changes no file's content or length.

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Unwritten returns how many bytes of the tree at path are preallocated, and have never been written. It skips what Walk skips, and
// finds nothing on a file system without FIEMAP. After an error, the result is a part of the sum.
func Unwritten(ctx context.Context, path string) (bytes int64, err error) {
	err = walkUnwritten(ctx, path, func(_ *Entry, _ *os.File, unwritten int64) error {
		bytes += unwritten
		return nil
	})
	return bytes, err
}

// UnwrittenOf is like Unwritten for one open file.
func UnwrittenOf(f *os.File) (bytes int64) {
	_ = eachUnwritten(int(f.Fd()), func(_, length int64) error { // a part is better than nothing
		bytes += length
		return nil
	})
	return bytes
}

// ReleaseUnwritten frees the blocks that Unwritten counts. It skips each file that any process has open or mapped, and leaves the
// content, length and time of modification of the others as they are. The error describes the first file that it has skipped.
func ReleaseUnwritten(ctx context.Context, path string) error {
	var first error
	err := walkUnwritten(ctx, path, func(e *Entry, f *os.File, _ int64) error {
		if err := release(f); err != nil && first == nil {
			first = fmt.Errorf("release the unwritten blocks of %.100q in %q: %w", e.Name, path, err)
		}
		return nil
	})
	return errors.Join(err, first)
}

// walkUnwritten calls visit once for each regular file that has unwritten blocks. visit may close the file.
func walkUnwritten(ctx context.Context, path string, visit func(e *Entry, f *os.File, bytes int64) error) error {
	seen := make(map[fileID]bool) // files with several hard links
	return Walk(ctx, path, func(e *Entry) error {
		if !e.IsRegular() || e.Stat.Blocks == 0 || seen[idOf(&e.Stat)] {
			return nil
		}
		if e.Stat.Nlink > 1 {
			seen[idOf(&e.Stat)] = true
		}
		f, err := e.Open()
		if err != nil {
			return nil //nolint:nilerr // the file is gone, or a task holds a lease on it
		}
		defer f.Close()
		bytes := UnwrittenOf(f)
		if bytes == 0 {
			return nil
		}
		return visit(e, f, bytes)
	})
}

// release frees the unwritten blocks of an open file, and closes it.
//
// A block that somebody writes between its listing and its release would be lost. So release takes a write lease. The kernel grants
// that only if no other descriptor or mapping of the file exists, and then delays each open until the lease ends.
func release(readOnly *os.File) error {
	fd, err := unix.Open(procPath(int(readOnly.Fd())), unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	_ = readOnly.Close() // it would prevent the lease
	if err != nil {
		return os.NewSyscallError("open", err)
	}
	f := &File{fd}
	defer f.Close()
	if _, err := unix.FcntlInt(uintptr(fd), unix.F_SETLEASE, unix.F_WRLCK); err != nil {
		return os.NewSyscallError("lease", err)
	}
	whileAlone := func(change func() error) error { // the kernel takes the lease away if an open has waited for 45 s
		if lease, _ := unix.FcntlInt(uintptr(fd), unix.F_GETLEASE, 0); lease != unix.F_WRLCK {
			return os.NewSyscallError("lease", unix.EAGAIN)
		}
		return change()
	}
	st, err := f.Stat()
	if err := errors.Join(err, os.NewSyscallError("fsync", unix.Fsync(fd))); err != nil {
		return err
	}
	_ = unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED) // NextData takes cached zeros for data, which only keeps their blocks
	err = eachUnwritten(fd, func(offset, length int64) error {
		if length = min(length, st.Size-offset, f.NextData(offset)-offset); length <= 0 {
			return nil
		}
		return whileAlone(func() error {
			return os.NewSyscallError("fallocate", unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, length))
		})
	})
	return errors.Join(err, whileAlone(func() error {
		err := f.Truncate(st.Size) // frees the blocks beyond the end
		times := []unix.Timespec{{Nsec: unix.UTIME_OMIT}, st.Mtim}
		return errors.Join(err, unix.UtimesNano(procPath(fd), times), unix.Fsync(fd)) // ext4 frees blocks when it commits its journal
	}))
}

// fiemap mirrors the kernel's struct fiemap, followed by its extents.
type fiemap struct {
	start, length           uint64
	flags, mapped, count, _ uint32
	extents                 [64]struct {
		logical, _, length uint64
		_                  [2]uint64
		flags              uint32
		_                  [3]uint32
	}
}

// eachUnwritten writes a file's dirty pages back, and calls visit for each range of its unwritten blocks, in bytes.
//
// Source: kernel Documentation/filesystems/fiemap.rst.
func eachUnwritten(fd int, visit func(offset, length int64) error) error {
	const ioctl, sync, last, unwritten = 0xc020660b, 0x1, 0x1, 0x800 // FS_IOC_FIEMAP, FIEMAP_FLAG_SYNC, FIEMAP_EXTENT_*
	for start := uint64(0); ; {
		m := fiemap{start: start, length: math.MaxInt64 - start, flags: sync}
		m.count = uint32(len(m.extents))
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), ioctl, uintptr(unsafe.Pointer(&m))); errno != 0 {
			return os.NewSyscallError("fiemap", errno)
		}
		for _, x := range m.extents[:m.mapped] {
			if x.flags&unwritten != 0 {
				if err := visit(int64(x.logical), int64(x.length)); err != nil {
					return err
				}
			}
			start = x.logical + x.length
		}
		if m.mapped == 0 || m.extents[m.mapped-1].flags&last != 0 {
			return nil
		}
	}
}
