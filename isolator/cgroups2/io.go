package cgroups2

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"

	"mezzo/isolator"
	"mezzo/isolator/disks"
	"mezzo/isolator/internal/kfile"
)

// The two mechanisms that divide a busy disk by weight each have a file of their own. Both are always written, because
// each disk may use another one.
const (
	ioCostWeightFile = "io.weight"     // 1 to 10000
	bfqWeightFile    = "io.bfq.weight" // 1 to 1000; exists only while the module bfq is loaded
)

// ioWeights returns the lines for both weight files. device is "default", or a disk such as "8:0". The weights
// follow the CPU request, as cpu.weight does, and wanted (see isolator.IOLimits.Weight) can only lower them.
func ioWeights(device string, l isolator.Limits, wanted int64, h Host) []Setting {
	if wanted <= 0 || wanted > isolator.FullIOWeight {
		wanted = isolator.FullIOWeight
	}
	line := func(file string, most int64) Setting {
		// As in weight: 100 per CPU, or less if all CPUs together would exceed the maximum.
		allMilli := 1000 * max(int64(h.CPUs), most/100)
		w := (min(l.CPURequestMilli, allMilli)*most*wanted/isolator.FullIOWeight + allMilli/2) / allMilli
		if l.Revocable {
			w = 1
		}
		return Setting{File: file, Value: fmt.Sprintf("%s %d", device, max(w, 1)), Optional: true}
	}
	return []Setting{line(ioCostWeightFile, 10_000), line(bfqWeightFile, 1000)}
}

const ioMaxFile = "io.max"

// hasRate reports whether d limits bytes or requests per second.
func hasRate(d isolator.DiskLimits) bool {
	return max(d.ReadBytes, d.WriteBytes, d.ReadCalls, d.WriteCalls) > 0
}

// diskSettings returns the lines that restrict a container's use of one disk, such as "8:0".
func diskSettings(device string, l isolator.Limits, d isolator.DiskLimits, h Host) (s []Setting) {
	if d.Weight > 0 {
		s = ioWeights(device, l, d.Weight, h)
	}
	if !hasRate(d) {
		return s
	}
	return append(s, Setting{File: ioMaxFile, Value: ioMaxLine(device, d)})
}

// ioMaxLine returns the line of io.max that sets all rates of one disk, in the form in which the kernel prints it.
func ioMaxLine(device string, d isolator.DiskLimits) string {
	rate := func(n int64) string {
		if n <= 0 {
			return "max"
		}
		return strconv.FormatInt(n, 10)
	}
	return fmt.Sprintf("%s rbps=%s wbps=%s riops=%s wiops=%s",
		device, rate(d.ReadBytes), rate(d.WriteBytes), rate(d.ReadCalls), rate(d.WriteCalls))
}

// capped returns d with at most this many bytes per second in each direction, and writes per second. 0 means no limit.
func capped(d isolator.DiskLimits, bytes, writeCalls int64) isolator.DiskLimits {
	lower := func(a, b int64) int64 {
		if a <= 0 || b <= 0 {
			return max(a, b)
		}
		return min(a, b)
	}
	d.ReadBytes, d.WriteBytes, d.WriteCalls = lower(d.ReadBytes, bytes), lower(d.WriteBytes, bytes), lower(d.WriteCalls, writeCalls)
	return d
}

// parseIOStat fills in the I/O counters of u from io.stat, which is nil if the controller is off. The file has a line
// for each device:
//
//	8:0 rbytes=1459200 wbytes=314773504 rios=192 wios=353 dbytes=0 dios=0
//
// A request to a volume of LVM appears for that volume, and again for the disk below it, which counts. A write to a mirror appears for
// the array and for each of its disks. There the array counts, if the container has used it.
func parseIOStat(data []byte, layerOf func(device []byte) disks.Layer, u *isolator.Usage) {
	u.IO.Traffic, u.IO.Calls = isolator.Traffic{Measured: data != nil}, 0
	members := make([]string, 0, 64) // stays on the stack
	eachIOCounter(data, func(device, key []byte, n uint64) {
		if n > 0 && (string(key) == "rios" || string(key) == "wios") {
			members = append(members, layerOf(device).Members...)
		}
	})
	eachIOCounter(data, func(device, key []byte, n uint64) {
		var sum *uint64
		switch string(key) {
		case "rbytes":
			sum = &u.IO.InBytes
		case "wbytes":
			sum = &u.IO.OutBytes
		case "rios", "wios":
			sum = &u.IO.Calls
		default:
			return
		}
		if !layerOf(device).Forwards && !slices.ContainsFunc(members, func(m string) bool { return m == string(device) }) {
			*sum += n
		}
	})
}

// eachIOCounter calls f with each counter in io.stat. Linux 6.1 prints no line end after a device without counters.
func eachIOCounter(data []byte, f func(device, key []byte, n uint64)) {
	var device []byte
	for len(data) > 0 {
		end := bytes.IndexAny(data, " \n")
		if end < 0 {
			end = len(data)
		}
		key, value, isCounter := bytes.Cut(data[:end], []byte{'='})
		data = data[min(end+1, len(data)):]
		switch {
		case !isCounter && len(key) > 0:
			device = key
		case isCounter && !bytes.ContainsRune(key, '.'): // those of io.cost have a dot, and may be fractions
			n, _ := kfile.Uint(value) // the kernel writes a number
			f(device, key, n)
		}
	}
}
