package dockerrun

import (
	"slices"
	"strconv"
	"strings"

	"mezzo/isolator"
)

// Bounds of the limits for disks. A file system's journal and `sync` wait for the writes of a throttled task, so with
// lower limits a task could stall its neighbours.
const (
	minDiskBytes, maxDiskBytes = 1 << 20, 1 << 50 // per second
	minDiskCalls, maxDiskCalls = 10, 1 << 30      // per second
	maxDisks                   = 8
	maxDiskPathBytes           = 128 // all of a container's limits must fit into one label of containerd
)

func parseIOWeight(o *Options, value string) (err error) {
	o.IO.Weight, err = ioWeight(value)
	return err
}

func ioWeight(value string) (int64, error) {
	n, err := strconv.ParseInt(value, 10, 64)
	if err != nil || n != 0 && (n < 10 || n > 1000) {
		return 0, invalid("%.40q is not a weight from 10 to 1000", value)
	}
	return n, nil
}

func diskBytes(value string) (int64, error) {
	n, err := parseBytes(value)
	if err != nil || n > maxDiskBytes {
		return 0, invalid("%.40q is not a rate such as 20mb", value)
	}
	if n != 0 && n < minDiskBytes {
		return 0, unsupported("%.40q is too low, because other tasks can have to wait for this one's requests: use at least 1mb", value)
	}
	return n, nil
}

func diskCalls(value string) (int64, error) {
	n, err := strconv.ParseInt(value, 10, 64)
	if err != nil || n < 0 || n > maxDiskCalls {
		return 0, invalid("%.40q is not a number of requests per second", value)
	}
	if n != 0 && n < minDiskCalls {
		return 0, unsupported("%d is too low, because other tasks can have to wait for this one's requests: use at least %d", n, minDiskCalls)
	}
	return n, nil
}

// perDisk returns a function that parses /dev/disk:number, and stores the number in a field of that disk's limits.
func perDisk(parse func(string) (int64, error), field func(*isolator.DiskLimits) *int64) parseFunc {
	return func(o *Options, value string) error {
		colon := strings.LastIndexByte(value, ':') // the paths in /dev/disk/by-path contain colons
		path := value[:max(colon, 0)]
		if !strings.HasPrefix(path, "/dev/") || !isCleanAbs(path) || len(path) > maxDiskPathBytes {
			return invalid("%.60q is not /dev/disk:number", value)
		}
		n, err := parse(value[colon+1:])
		if err != nil {
			return err
		}
		i := slices.IndexFunc(o.IO.Disks, func(d isolator.DiskLimits) bool { return d.Path == path })
		if i < 0 {
			i = len(o.IO.Disks)
			o.IO.Disks = append(o.IO.Disks, isolator.DiskLimits{Path: path})
		}
		if i >= maxDisks {
			return invalid("too many disks: the limit is %d", maxDisks)
		}
		*field(&o.IO.Disks[i]) = n
		return nil
	}
}

var (
	parseDiskWeight = perDisk(ioWeight, func(d *isolator.DiskLimits) *int64 { return &d.Weight })
	parseReadBytes  = perDisk(diskBytes, func(d *isolator.DiskLimits) *int64 { return &d.ReadBytes })
	parseWriteBytes = perDisk(diskBytes, func(d *isolator.DiskLimits) *int64 { return &d.WriteBytes })
	parseReadCalls  = perDisk(diskCalls, func(d *isolator.DiskLimits) *int64 { return &d.ReadCalls })
	parseWriteCalls = perDisk(diskCalls, func(d *isolator.DiskLimits) *int64 { return &d.WriteCalls })
)
