// Package cgroups1 reads a container's usage on a host with cgroups v1, where no isolator limits or measures it.
//
// Source: kernel Documentation/admin-guide/cgroup-v1.
package cgroups1

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/isolator"
	"mezzo/isolator/internal/kfile"
)

// MountPoint has a directory for each controller.
const MountPoint = "/sys/fs/cgroup"

// tick is the unit of cpuacct.stat.
const tick = time.Second / 100

// Usage reads the counters of the cgroup with this absolute path in the hierarchies below mountPoint. The totals of memory and
// CPU time must exist. The counters of any other missing file are 0, because kernels differ in their controllers.
//
// Errors: fs.ErrNotExist if there is no such cgroup, as on a host with cgroups v2.
func Usage(mountPoint, path string) (isolator.Usage, error) {
	r := reader{mountPoint: mountPoint, path: path, buf: make([]byte, 4<<10)} // memory.stat has about 1 KiB
	u := isolator.Usage{At: time.Now()}
	var user, system, throttled, inactive uint64
	u.MemPeakBytes = r.number("memory", "memory.max_usage_in_bytes")
	u.MemKernelBytes = r.number("memory", "memory.kmem.usage_in_bytes")
	r.table("memory", "memory.stat", map[string]*uint64{
		"total_rss": &u.MemAnonBytes, "total_cache": &u.MemFileBytes, "total_inactive_file": &inactive,
	})
	u.Pids = r.number("pids", "pids.current")
	u.PidsLimit = r.number("pids", "pids.max")
	r.table("cpu", "cpu.stat", map[string]*uint64{"nr_periods": &u.Periods, "nr_throttled": &u.ThrottledPeriods, "throttled_time": &throttled})
	r.table("cpuacct", "cpuacct.stat", map[string]*uint64{"user": &user, "system": &system})
	u.CPUUser, u.CPUSystem, u.Throttled = time.Duration(user)*tick, time.Duration(system)*tick, time.Duration(throttled)
	// Read the required files last, so that a cgroup that was removed meanwhile yields an error, and not zeros.
	u.MemCurrentBytes = r.required("memory", "memory.usage_in_bytes")
	u.MemWorkingSetBytes = u.MemCurrentBytes - min(inactive, u.MemCurrentBytes)
	u.CPU = time.Duration(r.required("cpuacct", "cpuacct.usage"))
	if r.err != nil {
		return isolator.Usage{}, fmt.Errorf("read the usage of cgroup %s: %w", path, r.err)
	}
	return u, nil
}

// reader reads the files of one cgroup.
type reader struct {
	mountPoint, path string
	err              error  // the first failure
	buf              []byte // holds one file at a time
}

// read returns the content of a file, or nil if it is missing or unreadable. It needs half the system calls of os.ReadFile.
func (r *reader) read(controller, name string) []byte {
	fd, err := unix.Open(r.mountPoint+"/"+controller+r.path+"/"+name, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	n := 0
	if err == nil {
		n, err = unix.Read(fd, r.buf)
		unix.Close(fd)
	}
	if err != nil {
		r.err = cmp.Or(r.err, err)
		return nil
	}
	return r.buf[:n]
}

// number returns the number in a file; 0 for "max".
func (r *reader) number(controller, name string) uint64 {
	data := r.read(controller, name)
	if data == nil {
		return 0
	}
	n, _, err := kfile.Limit(data)
	r.err = cmp.Or(r.err, err)
	return n
}

// required returns the number in a file that must exist.
func (r *reader) required(controller, name string) uint64 {
	data := r.read(controller, name)
	if data == nil {
		r.err = cmp.Or(r.err, fs.ErrNotExist)
		return 0
	}
	n, err := kfile.Uint(data)
	r.err = cmp.Or(r.err, err)
	return n
}

// table stores the values of a file's "key value" lines.
func (r *reader) table(controller, name string, values map[string]*uint64) {
	f := kfile.NewFlat(r.read(controller, name))
	for f.Next() {
		if to := values[string(f.Key)]; to != nil {
			*to = f.Value
		}
	}
	r.err = cmp.Or(r.err, f.Err())
}
