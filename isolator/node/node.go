package node

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"syscall"
	"time"

	"mezzo/api/errs"
	"mezzo/isolator"
	"mezzo/isolator/internal/kfile"
)

// Sample is the capacity of a machine and its total resource usage at one point in time.
type Sample struct {
	CPUs          int // number of online CPUs
	MemTotalBytes uint64
	HugePageBytes uint64 // the part of MemTotalBytes that is set aside as huge pages
	SwapUsedBytes uint64

	// Used has the same fields as a container's usage, with these differences: the working set is the
	// memory that is not available to new processes; OOMKills counts since boot; limits and
	// throttling are zero.
	Used isolator.Usage
}

// tick is the unit of times in /proc/stat. USER_HZ is 100 on every architecture that Go runs
// Linux on.
const tick = time.Second / 100

// Read takes a sample. proc is the proc file system: os.DirFS("/proc").
func Read(proc fs.FS) (Sample, error) {
	s := Sample{Used: isolator.Usage{At: time.Now()}}
	for _, f := range []struct {
		name  string
		parse func(*Sample, []byte) error
	}{
		{"stat", (*Sample).parseStat},
		{"meminfo", (*Sample).parseMeminfo},
		{"vmstat", (*Sample).parseVmstat},
		{"loadavg", (*Sample).parseLoadavg},
	} {
		data, err := fs.ReadFile(proc, f.name)
		if err != nil {
			return Sample{}, fmt.Errorf("sample node: %w", err)
		}
		if err := f.parse(&s, data); err != nil {
			return Sample{}, fmt.Errorf("sample node: /proc/%s: %w", f.name, err)
		}
	}
	for _, f := range []struct {
		name string
		to   **isolator.Pressure
	}{
		{"pressure/cpu", &s.Used.CPUPressure},
		{"pressure/memory", &s.Used.MemPressure},
		{"pressure/io", &s.Used.IOPressure},
	} {
		if err := readPressure(proc, f.name, f.to); err != nil {
			return Sample{}, fmt.Errorf("sample node: /proc/%s: %w", f.name, err)
		}
	}
	return s, nil
}

// MaxPids returns the number of processes and threads that the kernel allows. proc is the proc file system.
func MaxPids(proc fs.FS) (int64, error) {
	lowest := uint64(math.MaxInt64)
	for _, name := range []string{"sys/kernel/pid_max", "sys/kernel/threads-max"} {
		data, err := fs.ReadFile(proc, name)
		if err != nil {
			return 0, fmt.Errorf("read the limit on processes: %w", err)
		}
		n, err := kfile.Uint(data)
		if err != nil {
			return 0, fmt.Errorf("/proc/%s: %w", name, err)
		}
		lowest = min(lowest, n)
	}
	return int64(lowest), nil
}

// Watermark returns how much memory the kernel tries to keep free on a machine with totalBytes: the sum of its zones' high watermarks.
// It follows from two settings, which count as 0 if they can't be read. /proc/zoneinfo would include passing boosts.
//
// Source: __setup_per_zone_wmarks in the kernel's mm/page_alloc.c.
func Watermark(proc fs.FS, totalBytes uint64) uint64 {
	setting := func(name string) uint64 {
		data, _ := fs.ReadFile(proc, "sys/vm/"+name)
		n, _ := kfile.Uint(data)
		return n
	}
	lowest := setting("min_free_kbytes") << 10
	return lowest + 2*max(lowest/4, totalBytes/10_000*setting("watermark_scale_factor"))
}

// readPressure reads a file of pressure stall information (PSI) into *to.
// If the kernel was built or booted without PSI, *to stays nil.
func readPressure(proc fs.FS, name string, to **isolator.Pressure) error {
	data, err := fs.ReadFile(proc, name)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.EOPNOTSUPP) {
		return nil
	}
	if err != nil {
		return err
	}
	*to = new(isolator.Pressure)
	return kfile.Pressure(data, *to)
}

// parseStat parses /proc/stat. It counts the per-CPU lines ("cpu0", "cpu1", …) and takes the CPU
// times from the first line, whose "user" column already includes the "guest" column:
//
//	cpu  user nice system idle iowait irq softirq steal guest guest_nice
func (s *Sample) parseStat(data []byte) error {
	var ticks [7]uint64 // the columns from user to softirq
	for line := range bytes.Lines(data) {
		name, rest, ok := bytes.Cut(line, []byte{' '})
		switch {
		case !ok || !bytes.HasPrefix(name, []byte("cpu")): // not a CPU line
		case len(name) > len("cpu"): // "cpu0", "cpu1", …
			s.CPUs++
		default: // "cpu", the total
			fields := bytes.Fields(rest)
			if len(fields) < len(ticks) {
				return fmt.Errorf("line %q: want %d numbers: %w", line, len(ticks), errs.Corrupt)
			}
			for i := range ticks {
				v, err := kfile.Uint(fields[i])
				// The bound ensures that the sum of all columns fits in a Duration.
				if err != nil || v > math.MaxInt64/uint64(tick)/uint64(len(ticks)) {
					return fmt.Errorf("line %q: %w", line, errs.Corrupt)
				}
				ticks[i] = v
			}
		}
	}
	if s.CPUs == 0 {
		return fmt.Errorf("no CPU: %w", errs.Corrupt)
	}
	user := ticks[0]
	nice := ticks[1]
	system := ticks[2]
	irq := ticks[5]
	softirq := ticks[6]
	s.Used.CPUUser = time.Duration(user+nice) * tick
	s.Used.CPUSystem = time.Duration(system+irq+softirq) * tick
	s.Used.CPU = s.Used.CPUUser + s.Used.CPUSystem
	return nil
}

// parseMeminfo reads the memory and swap sizes from lines like "MemTotal:  16318480 kB".
func (s *Sample) parseMeminfo(data []byte) error {
	m := make(map[string]uint64)
	for line := range bytes.Lines(data) {
		name, rest, ok := bytes.Cut(line, []byte{':'})
		kib, isSize := bytes.CutSuffix(bytes.TrimSpace(rest), []byte(" kB"))
		if !ok || !isSize {
			continue // a line without a unit, such as a count of huge pages
		}
		v, err := kfile.Uint(kib)
		if err != nil || v > math.MaxInt64>>10 {
			return fmt.Errorf("line %q: %w", line, errs.Corrupt)
		}
		m[string(name)] = v << 10
	}
	for _, name := range []string{"MemTotal", "MemFree", "MemAvailable"} {
		if _, ok := m[name]; !ok {
			return fmt.Errorf("no %s: %w", name, errs.Corrupt)
		}
	}
	s.MemTotalBytes, s.HugePageBytes = m["MemTotal"], m["Hugetlb"]
	s.SwapUsedBytes = subOrZero(m["SwapTotal"], m["SwapFree"])
	u := &s.Used
	u.MemCurrentBytes = subOrZero(m["MemTotal"], m["MemFree"])
	u.MemWorkingSetBytes = subOrZero(m["MemTotal"], m["MemAvailable"])
	u.MemAnonBytes = m["AnonPages"]
	u.MemFileBytes = m["Cached"] + m["Buffers"]
	u.MemKernelBytes = m["Slab"] + m["KernelStack"] + m["PageTables"] + m["Percpu"]
	return nil
}

// subOrZero returns a - b, or 0 if b is larger. That can happen because /proc/meminfo is not an
// atomic snapshot.
func subOrZero(a, b uint64) uint64 { return a - min(a, b) }

// parseVmstat reads the number of OOM kills from /proc/vmstat.
func (s *Sample) parseVmstat(data []byte) error {
	f := kfile.NewFlat(data)
	for f.Next() {
		if string(f.Key) == "oom_kill" {
			s.Used.OOMKills = f.Value
		}
	}
	return f.Err()
}

// parseLoadavg reads the number of processes and threads, the 80 in "0.20 0.18 0.12 1/80 11206".
func (s *Sample) parseLoadavg(data []byte) error {
	fields := bytes.Fields(data)
	if len(fields) < 4 {
		return fmt.Errorf("%q: want 5 fields: %w", data, errs.Corrupt)
	}
	_, total, _ := bytes.Cut(fields[3], []byte{'/'})
	n, err := kfile.Uint(total)
	s.Used.Pids = n
	return err
}
