package cgroups2

import (
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/isolator"
	"mezzo/isolator/disks"
	"mezzo/isolator/internal/kfile"
)

// The files of a domain that make up a sample, in the order in which they are read. memoryCurrent
// must precede memoryStat, whose parser needs the current usage to compute the working set. Likewise,
// pidsCurrent must precede helperPids.
const (
	cpuStat = iota
	memoryCurrent
	memoryPeak
	memoryStat
	memoryEvents
	pidsCurrent
	helperPids
	pidsMax
	ioStat
	cpuPressure
	memoryPressure
	ioPressure
	fileCount
)

// fileName returns the name of a file, and whether a kernel may lack it.
func fileName(file int) (name string, optional bool) {
	switch file {
	case cpuStat:
		return "cpu.stat", false
	case memoryCurrent:
		return "memory.current", false
	case memoryPeak:
		return "memory.peak", true // since 5.19
	case memoryStat:
		return "memory.stat", false
	case memoryEvents:
		return "memory.events", false
	case pidsCurrent:
		return "pids.current", false
	case helperPids:
		return helpersName + "/pids.current", true // a task group has no helpers
	case pidsMax:
		return "pids.max", false
	case ioStat:
		return "io.stat", true // needs the io controller
	case cpuPressure:
		return "cpu.pressure", true // PSI can be compiled out or disabled
	case memoryPressure:
		return "memory.pressure", true
	default:
		return "io.pressure", true
	}
}

// reader samples the usage counters of one domain (a container's outer cgroup). It keeps the files
// open, which makes sampling several times cheaper, and it does not allocate.
//
// Concurrency: safe. mu is held during the reads, which do not block. Without it, close could
// release a file descriptor whose number is then reused, and a concurrent read would read the wrong
// file.
type reader struct {
	dir string // directory of the domain

	mu      sync.Mutex
	fds     [fileCount]int // open descriptors; -1 if the kernel lacks the file, or after close
	buf     []byte         // holds one file at a time; nil after close
	largest memorySample   // the sample with the highest memory use so far
}

// maxFileBytes is the largest counter file that a reader accepts; memory.stat is about 2 KiB.
const maxFileBytes = 1 << 20

// openReader opens the files of the domain in dir.
func openReader(dir string) (*reader, error) {
	r := &reader{dir: dir, buf: make([]byte, 8<<10)}
	for f := range r.fds {
		r.fds[f] = -1
	}
	for f := range r.fds {
		name, optional := fileName(f)
		path := filepath.Join(dir, name)
		fd, err := open(path)
		switch {
		case err == nil:
			r.fds[f] = fd
		case optional && (errors.Is(err, unix.ENOENT) || errors.Is(err, unix.EOPNOTSUPP)):
			// The kernel lacks this file, so its descriptor stays -1.
		default:
			r.close()
			return nil, fmt.Errorf("open %s: %w", path, classifyMissing(dir, err))
		}
	}
	return r, nil
}

// ReadUsage takes one sample of a cgroup that no Isolator has made. path is relative to the mount point.
//
// Errors: errs.NotFound if there is no such cgroup, or if it lacks the controller for memory or processes.
func ReadUsage(path string) (u isolator.Usage, err error) {
	r, err := openReader(filepath.Join(cgroupRoot, path))
	if err != nil {
		return u, fmt.Errorf("%w: %w", err, errs.NotFound)
	}
	defer r.close()
	err = r.read(&u)
	return u, err
}

// open opens a file for reading and returns its file descriptor. It retries on EINTR.
func open(path string) (int, error) {
	for {
		fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if !errors.Is(err, unix.EINTR) {
			return fd, err
		}
	}
}

// close closes the files. After it, read returns errs.NotFound.
func (r *reader) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for f, fd := range r.fds {
		if fd >= 0 {
			unix.Close(fd)
		}
		r.fds[f] = -1
	}
	r.buf = nil
}

// read fills u with a sample. It overwrites any Pressure structs that u already points to.
func (r *reader) read(u *isolator.Usage) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for f := range r.fds {
		if err := r.readFile(f, u); err != nil {
			name, _ := fileName(f)
			return fmt.Errorf("%s/%s: %w", r.dir, name, err)
		}
	}
	if s := (memorySample{at: time.Now(), anon: u.MemAnonBytes, file: u.MemFileBytes}); s.size() > r.largest.size() {
		r.largest = s
	}
	return nil
}

// cpuTime returns Usage.CPU.
func (r *reader) cpuTime() (time.Duration, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var u isolator.Usage
	err := r.readFile(cpuStat, &u)
	return u.CPU, err
}

// largestSample returns the sample with the highest memory use so far.
func (r *reader) largestSample() memorySample {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.largest
}

// readFile reads one file and stores its values in u.
func (r *reader) readFile(f int, u *isolator.Usage) error {
	data, err := r.pread(f)
	if _, optional := fileName(f); optional && errors.Is(err, unix.EOPNOTSUPP) {
		data, err = nil, nil // the file exists but the feature is disabled; treat it as missing
	}
	if err != nil {
		return classifyMissing(r.dir, err)
	}
	switch f {
	case cpuStat:
		return parseCPUStat(data, u)
	case memoryCurrent:
		u.MemCurrentBytes, err = kfile.Uint(data)
	case memoryPeak:
		u.MemPeakBytes = 0
		if data != nil {
			u.MemPeakBytes, err = kfile.Uint(data)
		}
	case memoryStat:
		return parseMemoryStat(data, u)
	case memoryEvents:
		u.OOMEvents, u.OOMKills, err = parseMemoryEvents(data)
	case pidsCurrent:
		u.Pids, err = kfile.Uint(data)
	case pidsMax:
		u.PidsLimit, _, err = kfile.Limit(data)
		u.PidsLimit -= min(u.PidsLimit, loggerThreads)
	case helperPids: // the logger's threads don't count against the container's limit
		if data != nil {
			var threads uint64
			threads, err = kfile.Uint(data)
			u.Pids -= min(u.Pids, threads)
		}
	case ioStat:
		parseIOStat(data, disks.LayerOf, u)
	case cpuPressure:
		return parsePressure(data, &u.CPUPressure)
	case memoryPressure:
		return parsePressure(data, &u.MemPressure)
	case ioPressure:
		return parsePressure(data, &u.IOPressure)
	}
	return err
}

// pread reads a whole file into the buffer. It returns nil if the kernel lacks the file.
func (r *reader) pread(f int) ([]byte, error) {
	if r.buf == nil {
		return nil, unix.ENODEV // closed; the kernel returns the same error for a removed cgroup
	}
	if r.fds[f] < 0 {
		return nil, nil
	}
	for {
		n, err := unix.Pread(r.fds[f], r.buf, 0)
		switch {
		case errors.Is(err, unix.EINTR): // retry
		case err != nil:
			return nil, err
		case n < len(r.buf):
			return r.buf[:n], nil
		case n >= maxFileBytes:
			return nil, fmt.Errorf("more than %d bytes: %w", maxFileBytes, errs.Corrupt)
		default: // the file may be longer than the buffer
			r.buf = make([]byte, 2*len(r.buf))
		}
	}
}

// parsePressure parses a PSI (pressure stall information) file into *to, which it allocates if
// necessary. Nil data means that the kernel lacks the file, and sets *to to nil.
func parsePressure(data []byte, to **isolator.Pressure) error {
	if data == nil {
		*to = nil
		return nil
	}
	if *to == nil {
		*to = new(isolator.Pressure)
	}
	return kfile.Pressure(data, *to)
}
