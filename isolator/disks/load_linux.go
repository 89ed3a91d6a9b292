package disks

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"mezzo/api/errs"
)

// Load has the counters of the reads and writes that a disk has completed since the boot.
type Load struct {
	Bytes, Calls uint64
	Waited       time.Duration // the sum of their durations, including the time in the scheduler's queue
	Busy         time.Duration // the time in which the disk had at least one request
}

// Load reads the counters of the disk with that name.
//
// Source: linux, Documentation/block/stat.rst.
func (s System) Load(name string) (Load, error) {
	const reads, readSectors, readMillis, writes, writeSectors, writeMillis, busyMillis = 0, 2, 3, 4, 6, 7, 9
	path := s.path("sys/block", name, "stat")
	data, err := os.ReadFile(path)
	if err != nil {
		return Load{}, err
	}
	var n [busyMillis + 1]uint64
	fields := strings.Fields(string(data))
	if len(fields) < len(n) {
		return Load{}, fmt.Errorf("%s has only %d fields: %w", path, len(fields), errs.Corrupt)
	}
	for i := range n {
		if n[i], err = strconv.ParseUint(fields[i], 10, 64); err != nil {
			return Load{}, fmt.Errorf("%s: %w", path, err)
		}
	}
	return Load{
		Bytes: 512 * (n[readSectors] + n[writeSectors]), Calls: n[reads] + n[writes],
		Waited: time.Duration(n[readMillis]+n[writeMillis]) * time.Millisecond, Busy: time.Duration(n[busyMillis]) * time.Millisecond,
	}, nil
}

// SplitBytes returns the size of the largest request that the disk with that name always takes whole, or 0 if it is unknown.
func (s System) SplitBytes(name string) int64 {
	number := func(file string) int64 {
		n, _ := strconv.ParseInt(readText(s.path("sys/block", name, "queue", file)), 10, 64)
		return n
	}
	return min(number("max_sectors_kb")<<10, number("max_segments")*int64(os.Getpagesize()))
}
