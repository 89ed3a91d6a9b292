package projquota

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/internal/tenantfs"
)

// Range is the inclusive range of project IDs that this package may use. IDs outside it are left to
// other software. The first is that of the shared project. The next tenth is kept for common projects, each of which holds many
// directories. So a common project is still available when directories with projects of their own have taken all other IDs.
type Range struct{ First, Last uint32 }

func (r Range) lastCommon() uint32 { return r.First + (r.Last-r.First)/10 }

// DefaultRange is Mesos's default of --xfs_project_range.
var DefaultRange = Range{First: 5000, Last: 10000}

// Projects assigns project IDs from a Range to directories of one file system, and sets their
// quotas. The file system accounts usage per project ID, so each limited directory needs its own.
//
// Concurrency: safe.
type Projects struct {
	root string // a directory of the file system
	ids  Range

	searchMu sync.Mutex // held during the search for a free ID
	next     uint32     // the number of IDs that were tried; the next search goes on from there
	taken    sync.Map   // the IDs that are being assigned, which takes long for a large tree
}

// Constants of the kernel's interface: fs.h, quota.h, dqblk_xfs.h.
const (
	fsGetXattr      = 0x801c581f // FS_IOC_FSGETXATTR
	fsSetXattr      = 0x401c5820 // FS_IOC_FSSETXATTR
	projectInherits = 0x200      // FS_XFLAG_PROJINHERIT: new files inherit the directory's ID

	quotaTypeProject = 2        // PRJQUOTA
	getQuota         = 0x800007 // Q_GETQUOTA
	setQuota         = 0x800008 // Q_SETQUOTA

	spaceLimits = 1    // QIF_BLIMITS
	inodeLimits = 4    // QIF_ILIMITS
	blockBytes  = 1024 // QIF_DQBLKSIZE
)

// fsxattr mirrors the kernel's struct fsxattr, which holds a file's project ID and flags.
type fsxattr struct {
	xflags, extsize, nextents, projid, cowextsize uint32
	_                                             [8]byte
}

// dqblk mirrors the kernel's struct if_dqblk, which holds the quota and usage of one project. The
// field order must match the kernel's.
type dqblk struct {
	blocksHard, blocksSoft, spaceBytes uint64
	inodesHard, inodesSoft, inodesUsed uint64
	spaceTime, inodesTime              uint64
	valid                              uint32 // bit mask of the fields that Q_SETQUOTA applies
	_                                  uint32
}

// Open returns the projects of the file system that holds root.
//
// Errors: errs.Unsupported if the file system has no project quotas; errs.Invalid.
func Open(root string, ids Range) (*Projects, error) {
	if ids.First == 0 || ids.Last <= ids.First {
		return nil, fmt.Errorf("project ids %d to %d: the range must have at least two, and not include 0: %w", ids.First, ids.Last, errs.Invalid)
	}
	p := &Projects{root: root, ids: ids}
	if _, err := p.get(ids.First); err != nil {
		return nil, fmt.Errorf("project quotas of %q: %w: mount its file system with the option prjquota: %w",
			root, err, errs.Unsupported)
	}
	return p, nil
}

// Shared returns the ID of the shared project, which is never assigned as a free one.
func (p *Projects) Shared() uint32 { return p.ids.First }

// IsOwn reports whether id is above the IDs of the shared and common projects. AssignFree picks such an ID if own is true.
func (p *Projects) IsOwn(id uint32) bool { return id > p.ids.lastCommon() }

// Of returns the project ID of dir, or 0 if that is not in the range.
func (p *Projects) Of(dir string) (uint32, error) {
	id, err := projectID(dir)
	if id < p.ids.First || id > p.ids.Last {
		id = 0
	}
	return id, err
}

// Assign puts dir, with its existing and future contents, into a project. The caller must ensure that no user other than root can
// replace dir. Symlinks, sockets and FIFOs that exist already stay in their project, and the kernel then refuses to rename them.
func (p *Projects) Assign(dir string, id uint32) error {
	if err := assign(dir, id); err != nil {
		return fmt.Errorf("give %q a project: %w", dir, err)
	}
	return nil
}

// AssignFree is like Assign, but picks a free project ID, clears its quota and returns it. If own is false, it picks from the IDs kept
// for common projects (see Range). IDs are never released explicitly: one is free when no file carries it.
//
// Errors: errs.Exhausted if all IDs of that kind are in use.
func (p *Projects) AssignFree(dir string, own bool) (uint32, error) {
	id, err := p.takeFree(own)
	if err != nil {
		return 0, fmt.Errorf("give %q a project: %w", dir, err)
	}
	defer p.taken.Delete(id)
	if err := p.set(id, 0, 0); err != nil { // the ID may have kept the quota of its previous directory
		return 0, fmt.Errorf("give %q a project: %w", dir, err)
	}
	return id, p.Assign(dir, id)
}

// takeFree finds a free ID, and adds it to p.taken.
func (p *Projects) takeFree(own bool) (uint32, error) {
	first, last := p.ids.First+1, p.ids.lastCommon()
	if own {
		first, last = last+1, p.ids.Last
	}
	p.searchMu.Lock()
	defer p.searchMu.Unlock()
	count := last + 1 - first
	for range count { // try each ID once, round-robin
		id := first + p.next%count
		p.next++
		_, isTaken := p.taken.Load(id) // check before p.get: otherwise an ID whose assignment ends between the two calls looks free
		q, err := p.get(id)
		if err != nil {
			return 0, err
		}
		if !isTaken && q.inodesUsed == 0 && q.spaceBytes == 0 {
			p.taken.Store(id, true)
			return id, nil
		}
	}
	return 0, fmt.Errorf("all project ids from %d to %d are in use (removing a sandbox frees its id): %w", first, last, errs.Exhausted)
}

// Get returns what a project uses, and its quota. An amount of 0 in the quota means no limit.
func (p *Projects) Get(id uint32) (used, quota tenantfs.Use, err error) {
	q, err := p.get(id)
	if err != nil {
		return used, quota, fmt.Errorf("read the quota of project %d: %w", id, err)
	}
	used = tenantfs.Use{Bytes: int64(q.spaceBytes), Files: int64(q.inodesUsed)}
	return used, tenantfs.Use{Bytes: int64(q.blocksHard * blockBytes), Files: int64(q.inodesHard)}, nil
}

// Limit sets the quota of a project.
//
// Errors: errs.Invalid unless both amounts are positive.
func (p *Projects) Limit(id uint32, quota tenantfs.Use) error {
	if quota.Bytes <= 0 || quota.Files <= 0 {
		return fmt.Errorf("limit project %d to %d bytes and %d inodes: both must be positive: %w", id, quota.Bytes, quota.Files, errs.Invalid)
	}
	if err := p.set(id, uint64(quota.Bytes), uint64(quota.Files)); err != nil {
		return fmt.Errorf("limit project %d: %w", id, err)
	}
	return nil
}

// Count returns the number of IDs in the range, and how many of them are free. It queries the file
// system once per ID.
func (p *Projects) Count() (total, free int, err error) {
	for id := p.ids.First; id <= p.ids.Last; id++ {
		q, err := p.get(id)
		if err != nil {
			return 0, 0, fmt.Errorf("count project ids: %w", err)
		}
		total++
		if q.inodesUsed == 0 && q.spaceBytes == 0 {
			free++
		}
	}
	return total, free, nil
}

// assign recursively sets the project ID of dir and of the directories and regular files in it. dir
// itself must come last, so that after an interruption it still has its old ID and the next Assign
// starts over. Links that a task puts there meanwhile can't lead it out of dir.
func assign(dir string, id uint32) error {
	err := tenantfs.Walk(context.Background(), dir+"/", func(e *tenantfs.Entry) error {
		if e.IsTop() || !e.IsDir() && !e.IsRegular() {
			return nil
		}
		open := func(string, int, os.FileMode) (*os.File, error) { return e.Open() }
		if err := setProject(open, e.Name, id, e.IsDir()); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	})
	if err != nil {
		return err
	}
	return setProject(os.OpenFile, dir+"/", id, true)
}

// opener opens a file, as os.OpenFile does.
type opener func(string, int, os.FileMode) (*os.File, error)

// setProject sets the project of one file. New files in a directory inherit it.
func setProject(open opener, path string, id uint32, isDir bool) error {
	return withAttributes(open, path, func(fd uintptr, x *fsxattr) error {
		x.projid = id
		if isDir {
			x.xflags |= projectInherits
		}
		return ioctl(fd, fsSetXattr, x)
	})
}

// projectID returns the project ID of a file.
func projectID(path string) (id uint32, err error) {
	err = withAttributes(os.OpenFile, path, func(_ uintptr, x *fsxattr) error {
		id = x.projid
		return nil
	})
	return id, err
}

// withAttributes opens a file, without following a symlink, and passes its descriptor and attributes to
// the callback.
func withAttributes(open opener, path string, do func(fd uintptr, x *fsxattr) error) error {
	f, err := open(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	var x fsxattr
	if err := ioctl(f.Fd(), fsGetXattr, &x); err != nil {
		return &os.PathError{Op: "get project of", Path: path, Err: err}
	}
	if err := do(f.Fd(), &x); err != nil {
		return &os.PathError{Op: "set project of", Path: path, Err: err}
	}
	return nil
}

// ioctl reads or writes the attributes of an open file.
func ioctl(fd uintptr, request uint, x *fsxattr) error {
	if _, _, e := unix.Syscall(unix.SYS_IOCTL, fd, uintptr(request), uintptr(unsafe.Pointer(x))); e != 0 {
		return e
	}
	return nil
}

// get returns the quota of a project, or the zero value if the project was never used.
func (p *Projects) get(id uint32) (q dqblk, err error) {
	if err = p.quotactl(getQuota, id, &q); errors.Is(err, unix.ENOENT) {
		return dqblk{}, nil
	}
	return q, err
}

// set sets the limits of a project.
func (p *Projects) set(id uint32, bytes, inodes uint64) error {
	blocks := (bytes + blockBytes - 1) / blockBytes
	return p.quotactl(setQuota, id, &dqblk{
		blocksHard: blocks, blocksSoft: blocks, inodesHard: inodes, inodesSoft: inodes, valid: spaceLimits | inodeLimits,
	})
}

// quotactl reads or writes the quota of a project.
func (p *Projects) quotactl(command, id uint32, q *dqblk) error {
	f, err := os.Open(p.root)
	if err != nil {
		return err
	}
	defer f.Close()
	// The second argument is the kernel's QCMD(command, PRJQUOTA).
	if _, _, e := unix.Syscall6(unix.SYS_QUOTACTL_FD,
		f.Fd(), uintptr(command<<8|quotaTypeProject), uintptr(id), uintptr(unsafe.Pointer(q)), 0, 0); e != 0 {
		return os.NewSyscallError("quotactl_fd", e)
	}
	return nil
}
