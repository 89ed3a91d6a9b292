package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// counters are the machine's, at one time. Times are in seconds since its boot.
type counters struct {
	at                   time.Time
	busy, idle           float64 // of all CPUs together
	diskBusy             float64
	memoryStalls         float64 // in which no process could run for lack of memory
	daemon               float64 // CPU time
	memoryUsed, memoryKB float64
	sentBytes            float64 // through the slow link
}

func readCounters(daemonCgroup string) counters {
	cpu := func(column int) float64 { return number("/proc/stat", "cpu ", column) / 100 }
	total := number("/proc/meminfo", "MemTotal:", 1)
	return counters{
		at:   time.Now(),
		busy: cpu(1) + cpu(2) + cpu(3) + cpu(6) + cpu(7), idle: cpu(4) + cpu(5),
		diskBusy:     number("/sys/block/vda/stat", "", 9) / 1e3,
		memoryStalls: number("/proc/pressure/memory", "full", 4) / 1e6,
		daemon:       number(daemonCgroup+"/cpu.stat", "usage_usec", 1) / 1e6,
		sentBytes:    float64(received.Load()),
		memoryUsed:   total - number("/proc/meminfo", "MemFree:", 1), memoryKB: total,
	}
}

// number returns a column of the first line in a file that has the prefix, or 0. It skips a name and "=" before the number.
func number(path, prefix string, column int) float64 {
	data, _ := os.ReadFile(path) // a daemon's cgroup is gone while it restarts
	for line := range strings.Lines(string(data)) {
		if fields := strings.Fields(line); strings.HasPrefix(line, prefix) && column < len(fields) {
			n, _ := strconv.ParseFloat(fields[column][strings.Index(fields[column], "=")+1:], 64)
			return n
		}
	}
	return 0
}

// watchMachine returns the cells about the machine, from now until the end: how busy its CPUs are, the peak of its memory, how busy
// its disk is, the data that the slow link delivers, the peak of TCP's buffers, the longest time for which it thrashes, and the daemon's
// share of one CPU. It thrashes in a second of which it loses a tenth to memory.
func watchMachine(end time.Time, daemonCgroup string) string {
	first := readCounters(daemonCgroup)
	last, peak, socketPages := first, 0.0, 0.0
	var thrashing, longest time.Duration
	for time.Now().Before(end) {
		time.Sleep(time.Second)
		c := readCounters(daemonCgroup)
		if took := c.at.Sub(last.at); c.memoryStalls-last.memoryStalls > took.Seconds()/10 {
			thrashing += took
		} else {
			thrashing = 0
		}
		socketPages = max(socketPages, number("/proc/net/sockstat", "TCP:", 10))
		last, peak, longest = c, max(peak, c.memoryUsed/c.memoryKB), max(longest, thrashing)
	}
	busy, seconds := last.busy-first.busy, last.at.Sub(first.at).Seconds()
	return fmt.Sprintf("%.0f %% | %.0f %% | %.0f %% | %.1f Mbit/s | %.0f MiB | %.0f s | %.1f %%",
		100*busy/(busy+last.idle-first.idle), 100*peak,
		100*(last.diskBusy-first.diskBusy)/seconds, (last.sentBytes-first.sentBytes)*8/1e6/seconds, socketPages*float64(os.Getpagesize())/mib,
		longest.Seconds(), 100*(last.daemon-first.daemon)/seconds)
}
