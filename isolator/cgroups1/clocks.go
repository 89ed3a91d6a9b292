package cgroups1

import (
	"fmt"
	"maps"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/internal/cadence"
	"mezzo/isolator/internal/kfile"
)

// sweepInterval is how often Clocks closes the files that nobody reads, such as those of containers that have ended.
const sweepInterval = 10 * time.Second

// Clocks reads the CPU time of cgroups. It keeps their files open, because opening one costs several times as much as reading it. The
// zero value is ready for use. It is safe for concurrent use.
type Clocks struct {
	mu    sync.Mutex        // held during the reads, which do not block
	files map[string]*clock // by the path of the cgroup
	sweep *time.Timer       // closes the unused files; nil while there is no file
}

type clock struct {
	fd     int
	isUsed bool // it was read since the last sweep
}

// CPUTime reads only Usage.CPU. All calls must have the same mountPoint.
func (c *Clocks) CPUTime(mountPoint, path string) (time.Duration, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := c.files[path]
	if f == nil {
		fd, err := unix.Open(mountPoint+"/cpuacct"+path+"/cpuacct.usage", unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			return 0, fmt.Errorf("open the CPU time of cgroup %s: %w", path, err)
		}
		if c.sweep == nil {
			c.files, c.sweep = map[string]*clock{}, time.AfterFunc(sweepInterval, c.closeUnused)
		}
		f = &clock{fd: fd}
		c.files[path] = f
	}
	f.isUsed = true
	var buf [32]byte
	n, err := unix.Pread(f.fd, buf[:], 0)
	if err != nil { // The cgroup is gone. Another one may get its path.
		unix.Close(f.fd)
		delete(c.files, path)
		return 0, fmt.Errorf("read the CPU time of cgroup %s: %w", path, err)
	}
	used, err := kfile.Uint(buf[:n])
	return time.Duration(used), err
}

// closeUnused closes the files that were not read since its last call.
func (c *Clocks) closeUnused() {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.files, func(_ string, f *clock) bool {
		wasUsed := f.isUsed
		if f.isUsed = false; !wasUsed {
			unix.Close(f.fd)
		}
		return !wasUsed
	})
	c.sweep.Stop()
	c.sweep = nil
	if len(c.files) > 0 {
		c.sweep = time.AfterFunc(cadence.Next(sweepInterval), c.closeUnused)
	}
}
