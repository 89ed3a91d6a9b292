// Package clocks gives a Go program clocks that a test can change. The machine's clock stays as it is, and the program needs no
// test hook.
//
// Patch writes a copy of the program in which three functions of Go's runtime are replaced. Each process of that copy maps a small
// file, and adds the file's offsets to the wall clock, the monotonic clock, CLOCK_BOOTTIME and the times of files. So a change
// reaches all of these processes at once, also the helpers that the program starts from its own executable. Other programs, such as
// containerd and the tasks, still see the machine's clock.
//
// A sleeping process notices a change when it next wakes up. All of Go's timers that are overdue then fire.
package clocks

import (
	"errors"
	"os"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// offsets is the content of a clock's file. hooks_amd64.s reads it.
type offsets struct {
	wall, monotonic atomic.Int64 // in seconds
	version         atomic.Int64 // Pass raises it before and after its change, so it is odd meanwhile
	changes         atomic.Int64 // the number of entries in history
	history         [1 << 14]change
}

// change says that the kernel's time stamps of files need the offset wall (in seconds), from the Unix time since (in nanoseconds) on.
type change struct{ since, wall int64 }

// Clock is the wall clock and the monotonic clock of the processes that share a file. Only one goroutine may change it, and any may
// call Now. It counts in whole seconds.
type Clock struct{ offsets *offsets }

// Create creates the file of a clock that agrees with the machine's clock. The file stays mapped until the process ends.
func Create(path string) (*Clock, error) {
	f, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	const size = unsafe.Sizeof(offsets{})
	if err := errors.Join(f.Chmod(0o644), f.Truncate(int64(size))); err != nil {
		return nil, err
	}
	p, err := unix.MmapPtr(int(f.Fd()), 0, nil, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	return &Clock{(*offsets)(p)}, os.NewSyscallError("mmap", err)
}

// Now returns the time of the wall clock.
func (c *Clock) Now() time.Time {
	return time.Now().Round(0).Add(time.Duration(c.offsets.wall.Load()) * time.Second)
}

// Step moves only the wall clock, in either direction, as `date -s` does.
func (c *Clock) Step(d time.Duration) {
	o := c.offsets
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_REALTIME_COARSE, &now) // the clock of files; it can't fail
	o.history[o.changes.Load()] = change{now.Nano(), o.wall.Add(seconds(d))}
	o.changes.Add(1)
}

// Pass moves all clocks forward, as if the processes had got no CPU for d.
func (c *Clock) Pass(d time.Duration) {
	c.offsets.version.Add(1)
	defer c.offsets.version.Add(1)
	c.offsets.monotonic.Add(seconds(d))
	c.Step(d)
}

// Reboot takes back what Pass has added to the monotonic clock and to CLOCK_BOOTTIME. No process may be using the clock.
func (c *Clock) Reboot() { c.offsets.monotonic.Store(0) }

func seconds(d time.Duration) int64 { return int64(d.Round(time.Second) / time.Second) }
