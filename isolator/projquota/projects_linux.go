package projquota

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"

	"mezzo/internal/errs"
)

// Range is the project IDs that this package may use, both ends included. Others may use the rest.
type Range struct{ First, Last uint32 }

// DefaultRange is Mesos's default of --xfs_project_range.
var DefaultRange = Range{5000, 10000}

// Projects are the projects of one file system, in a range.
//
// Concurrency: safe.
type Projects struct {
	root string // a directory of the file system
	ids  Range

	assigning sync.Mutex // held from the search for a free ID until a directory has it
	next      uint32     // where in ids the next search begins
}

// Constants of the kernel's interface: fs.h, quota.h, dqblk_xfs.h.
const (
	fsGetXattr      = 0x801c581f // FS_IOC_FSGETXATTR
	fsSetXattr      = 0x401c5820 // FS_IOC_FSSETXATTR
	projectInherits = 0x200      // FS_XFLAG_PROJINHERIT

	projects = 2 // PRJQUOTA
	getQuota = 0x800007
	setQuota = 0x800008

	spaceLimits = 1    // QIF_BLIMITS
	inodeLimits = 4    // QIF_ILIMITS
	blockBytes  = 1024 // QIF_DQBLKSIZE
)

// fsxattr is struct fsxattr: attributes of a file.
type fsxattr struct {
	xflags, extsize, nextents, projid, cowextsize uint32
	_                                             [8]byte
}

// dqblk is struct if_dqblk, the quota of one project: limits in blocks, use in bytes.
type dqblk struct {
	hard, soft, spaceBytes       uint64
	inodesHard, inodesSoft, used uint64
	spaceTime, inodesTime        uint64
	valid                        uint32
	_                            uint32
}

// Open returns the projects of the file system that holds root.
//
// Errors: errs.Unsupported if the file system has no project quotas; errs.Invalid.
func Open(root string, ids Range) (*Projects, error) {
	if ids.First == 0 || ids.Last < ids.First {
		return nil, fmt.Errorf("project ids %d to %d: want a range from 1 on: %w", ids.First, ids.Last, errs.Invalid)
	}
	p := &Projects{root: root, ids: ids, next: ids.First}
	if _, err := p.get(ids.First); err != nil {
		return nil, fmt.Errorf("project quotas of %q: %w: mount its file system with the option prjquota: %w",
			root, err, errs.Unsupported)
	}
	return p, nil
}

// Limit limits what is in a directory, now and later, to so many bytes and so many inodes. It may
// be repeated with other limits. Only root may be able to replace the directory.
//
// Errors: errs.Exhausted if all IDs are in use.
func (p *Projects) Limit(dir string, bytes, inodes int64) error {
	if bytes <= 0 || inodes <= 0 {
		return fmt.Errorf("limit %q to %d bytes and %d inodes of disk: want more than 0: %w", dir, bytes, inodes, errs.Invalid)
	}
	id, err := p.own(dir)
	if err == nil {
		err = p.set(id, uint64(bytes), uint64(inodes))
	}
	if err != nil {
		return fmt.Errorf("limit the disk of %q: %w", dir, err)
	}
	return nil
}

// own returns the directory's project. If it is outside the range, own first assigns a free one.
func (p *Projects) own(dir string) (uint32, error) {
	id, err := project(dir)
	if err != nil || p.ids.First <= id && id <= p.ids.Last {
		return id, err
	}
	p.assigning.Lock()
	defer p.assigning.Unlock()
	for range p.ids.Last - p.ids.First + 1 {
		id, p.next = p.next, p.next+1
		if p.next > p.ids.Last {
			p.next = p.ids.First
		}
		q, err := p.get(id)
		if err != nil {
			return 0, err
		}
		if q.used > 0 || q.spaceBytes > 0 {
			continue
		}
		return id, assign(dir, id)
	}
	return 0, fmt.Errorf("all project ids from %d to %d are in use, one is free again when a sandbox is removed: %w",
		p.ids.First, p.ids.Last, errs.Exhausted)
}

// Count returns how many IDs the range has, and how many of them no file uses. It asks the file
// system for each ID.
func (p *Projects) Count() (total, free int, err error) {
	for id := p.ids.First; id <= p.ids.Last; id++ {
		q, err := p.get(id)
		if err != nil {
			return 0, 0, fmt.Errorf("count project ids: %w", err)
		}
		total++
		if q.used == 0 && q.spaceBytes == 0 {
			free++
		}
	}
	return total, free, nil
}

// assign gives a directory and everything in it a project. The directory itself comes last: if
// assign is interrupted, the directory still has its old project, and the next Limit starts
// again.
func assign(dir string, id uint32) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		switch at := filepath.Join(dir, e.Name()); {
		case e.IsDir():
			err = assign(at, id)
		case e.Type().IsRegular():
			err = setProject(at, id, 0)
		}
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return setProject(dir, id, projectInherits)
}

// setProject sets the project of one file and adds flags to it.
func setProject(path string, id, flags uint32) error {
	return withAttributes(path, func(fd uintptr, x *fsxattr) error {
		x.projid, x.xflags = id, x.xflags|flags
		return ioctl(fd, fsSetXattr, x)
	})
}

// project returns the project of a file.
func project(path string) (id uint32, err error) {
	err = withAttributes(path, func(_ uintptr, x *fsxattr) error {
		id = x.projid
		return nil
	})
	return id, err
}

// withAttributes opens a file, without following a link, and calls do with its attributes.
func withAttributes(path string, do func(fd uintptr, x *fsxattr) error) error {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	var x fsxattr
	if err := ioctl(f.Fd(), fsGetXattr, &x); err != nil {
		return &os.PathError{Op: "project of", Path: path, Err: err}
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

// get returns the quota of a project; a zero one if the project was never used.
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
		hard: blocks, soft: blocks, inodesHard: inodes, inodesSoft: inodes, valid: spaceLimits | inodeLimits,
	})
}

// quotactl reads or writes the quota of a project.
func (p *Projects) quotactl(command, id uint32, q *dqblk) error {
	f, err := os.Open(p.root)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, _, e := unix.Syscall6(unix.SYS_QUOTACTL_FD,
		f.Fd(), uintptr(command<<8|projects), uintptr(id), uintptr(unsafe.Pointer(q)), 0, 0); e != 0 {
		return os.NewSyscallError("quotactl_fd", e)
	}
	return nil
}
