package logger

import (
	"os"
	"syscall"
	"unsafe"

	"mezzo/api/wire/outputtimes"
)

// rotatingFile is an output file that is rotated when it is full. The full file is renamed to
// name.1, the previous name.1 to name.2, and so on, up to name.<keep>.
//
// The task can rename or replace these files at any time. Rotation works relative to the sandbox's
// file descriptor and never follows symlinks, so the task can lose its own output but can't affect
// files elsewhere.
type rotatingFile struct {
	dir      int      // descriptor of the sandbox
	name     string   // "stdout" or "stderr"
	f        *os.File // the file that is written now
	size     int64    // bytes in f
	maxBytes int64    // f is full when a write would exceed this; 0: never
	keep     int      // how many old files are kept

	times *timesFile // gets the time of each write; may be nil

	unchecked int  // bytes written since the last periodic check (see checkEveryBytes)
	noRoom    bool // the latest check has found no room

	exchange func(dir int, a, b string) error // swaps two names; tests replace it
}

// openRotating opens an existing output file in the sandbox. dir and path are the sandbox's file descriptor and path.
func openRotating(dir int, path, name string, maxBytes int64, keep int) (*rotatingFile, error) {
	r := &rotatingFile{dir: dir, name: name, maxBytes: maxBytes, keep: max(keep, 0), exchange: exchange}
	if err := r.open(); err != nil {
		return nil, &os.PathError{Op: "open regular file", Path: path + "/" + name, Err: err}
	}
	return r, nil
}

// open sets r.f to the existing file. A task may have put anything in its place, and merely opening a device as root can harm the host.
// So open pins the file first, and accepts only a regular one without other names.
func (r *rotatingFile) open() error {
	const pathOnly = 0x200000 // O_PATH
	pinned, err := syscall.Openat(r.dir, r.name, pathOnly|syscall.O_NOFOLLOW|syscall.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer syscall.Close(pinned)
	var st syscall.Stat_t
	if syscall.Fstat(pinned, &st) != nil || st.Mode&syscall.S_IFMT != syscall.S_IFREG || st.Nlink != 1 {
		return syscall.EINVAL
	}
	fd, err := syscall.Open("/proc/self/fd/"+decimal(pinned), OpenFlags&^syscall.O_NOFOLLOW|syscall.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	r.f, r.size = os.NewFile(uintptr(fd), r.name), st.Size
	return nil
}

// sizeOf returns the size of an open file, and whether it is a regular one.
func sizeOf(fd int) (size int64, isFile bool) {
	var st syscall.Stat_t
	err := syscall.Fstat(fd, &st)
	return st.Size, err == nil && st.Mode&syscall.S_IFMT == syscall.S_IFREG
}

// Write writes p to the file, rotating first if p would not fit. An empty file is never rotated.
func (r *rotatingFile) Write(p []byte) (int, error) {
	if r.noRoom = r.noRoom && !r.hasRoom(); r.noRoom {
		return 0, syscall.ENOSPC
	}
	if r.maxBytes > 0 && r.size > 0 && r.size+int64(len(p)) > r.maxBytes {
		r.rotate()
	}
	if r.times != nil {
		r.times.mark(r)
	}
	n, err := r.f.Write(p)
	r.size += int64(max(n, 0))
	if r.unchecked += len(p); r.unchecked >= checkEveryBytes {
		r.emptyIfDeleted()
		r.unchecked, r.noRoom = 0, !r.hasRoom()
	}
	return n, err
}

// markDropped records in the mode of the current file that it lacks output.
func (r *rotatingFile) markDropped() {
	var st syscall.Stat_t
	if syscall.Fstat(int(r.f.Fd()), &st) == nil && st.Mode&outputtimes.DroppedMode == 0 {
		syscall.Fchmod(int(r.f.Fd()), st.Mode&0o777|outputtimes.DroppedMode) // if that fails, the next dropped write tries again
	}
}

// checkEveryBytes is how much output Write accepts before it calls emptyIfDeleted and hasRoom again. So it bounds what a deleted file
// can hold, and how far one file can exceed a quota.
const checkEveryBytes = 1 << 20

// hasRoom reports whether the logger may write more to the sandbox. It returns true if the free space is unknown.
//
// The logger runs as root, and ext4 lets root exceed a project quota. So the logger must check the quota itself. Otherwise a task could
// fill the disk with output, and hide the rotated files from the agent's measurement.
//
// statfs(2) reports the free blocks in Bfree. For a sandbox with a quota, Bfree is the unused part of the quota. For any other sandbox,
// Bfree is the free space of the disk, and includes the blocks that ext4 reserves for root. So the logger can still write after a task
// has filled the rest of the disk.
func (r *rotatingFile) hasRoom() bool {
	var st syscall.Statfs_t
	return syscall.Fstatfs(r.dir, &st) != nil || st.Blocks == 0 || st.Bfree > 0
}

// emptyIfDeleted frees the blocks of a file that the task has deleted. The agent measures neither such a file nor the
// logger's descriptors, so the task could otherwise fill the disk with its output.
func (r *rotatingFile) emptyIfDeleted() {
	var st syscall.Stat_t
	if syscall.Fstat(int(r.f.Fd()), &st) == nil && st.Nlink == 0 {
		syscall.Ftruncate(int(r.f.Fd()), 0) // if that fails, the next check tries again
	}
}

// rotate switches to a new file. If that fails, the old file keeps growing, and the next attempt
// follows after another maxBytes.
func (r *rotatingFile) rotate() {
	r.size = 0
	fresh, err := r.create()
	if err != nil {
		return
	}
	temp := r.temp()
	// ext4 writes a file to the disk at once if a rename lets it replace another. A flood of output would then keep the disk busy.
	deletes := r.keep == 0 || syscall.Unlinkat(r.dir, r.numbered(r.keep)) == nil // the file may not exist
	if deletes && r.times != nil {                                               // a file of marks has no times
		syscall.Mknodat(r.dir, outputtimes.CutName(r.name), syscall.S_IFREG|0o644, 0) // it may exist; this call follows no symlink
	}
	for i := r.keep - 1; i >= 1; i-- {
		syscall.Renameat(r.dir, r.numbered(i), r.dir, r.numbered(i+1)) // the file may not exist
	}
	// Exchange the names, so that a file of this name exists at every moment.
	if r.exchange(r.dir, temp, r.name) != nil {
		// The file system can't exchange names, or the task has removed the file. Rename in two steps.
		moved := r.keep > 0 && syscall.Renameat(r.dir, r.name, r.dir, r.numbered(1)) == nil
		if err := syscall.Renameat(r.dir, temp, r.dir, r.name); err != nil {
			if moved {
				syscall.Renameat(r.dir, r.numbered(1), r.dir, r.name)
			}
			fresh.Close()
			syscall.Unlinkat(r.dir, temp)
			return
		}
	} else if r.keep == 0 || syscall.Renameat(r.dir, temp, r.dir, r.numbered(1)) != nil {
		// After the exchange, temp is the full file. Delete it unless it has become name.1.
		syscall.Unlinkat(r.dir, temp)
	}
	r.f.Close()
	r.f = fresh
}

// create creates the next file under a temporary name, with the owner and the mode of the current file.
func (r *rotatingFile) create() (*os.File, error) {
	var st syscall.Stat_t
	if err := syscall.Fstat(int(r.f.Fd()), &st); err != nil {
		return nil, err
	}
	syscall.Unlinkat(r.dir, r.temp()) // a logger that was killed may have left it
	fd, err := syscall.Openat(r.dir, r.temp(), OpenFlags|syscall.O_CREAT|syscall.O_EXCL|syscall.O_CLOEXEC, 0o600)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), r.name)
	if err := syscall.Fchown(fd, int(st.Uid), int(st.Gid)); err != nil {
		f.Close()
		return nil, err
	}
	syscall.Fchmod(fd, st.Mode&0o777) // can't fail: the file is new
	return f, nil
}

// temp returns the temporary name of the next file.
func (r *rotatingFile) temp() string { return outputtimes.TempName(r.name) }

// numbered returns the name of an old file; 1 is the newest.
func (r *rotatingFile) numbered(i int) string { return r.name + "." + decimal(i) }

// exchange swaps two names (renameat2(2), RENAME_EXCHANGE).
func exchange(dir int, a, b string) error {
	const renameExchange = 2
	pa, err := syscall.BytePtrFromString(a)
	if err != nil {
		return err
	}
	pb, err := syscall.BytePtrFromString(b)
	if err != nil {
		return err
	}
	_, _, errno := syscall.Syscall6(sysRenameat2,
		uintptr(dir), uintptr(unsafe.Pointer(pa)), uintptr(dir), uintptr(unsafe.Pointer(pb)), renameExchange, 0)
	if errno != 0 {
		return errno
	}
	return nil
}

// Rotation limits the disk space of a container's output.
type Rotation struct {
	MaxBytes int64 // size at which a file is rotated; 0: never
	Files    int   // number of files kept per stream, including the current one
}
