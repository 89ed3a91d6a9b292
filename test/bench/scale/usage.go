package main

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

// tick is the unit of CPU times in /proc (USER_HZ).
const tick = 10 * time.Millisecond

// cpuTime returns the processor time that a process used, 0 if it is gone.
func cpuTime(pid int) time.Duration {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0
	}
	// Skip "<pid> (<command name>) ", because the name may contain spaces.
	_, rest, _ := strings.Cut(string(text), ") ")
	fields := strings.Fields(rest)
	return ticks(fields[11]) + ticks(fields[12]) // utime and stime
}

func ticks(field string) time.Duration {
	n, _ := strconv.ParseInt(field, 10, 64) // the kernel writes numbers
	return time.Duration(n) * tick
}

// busyTime returns the processor time that all processes of the machine used.
func busyTime() time.Duration {
	text, _ := os.ReadFile("/proc/stat") // without the file, the result is 0
	busy := time.Duration(0)
	// The first line begins: cpu user nice system idle iowait irq softirq.
	for i, f := range strings.Fields(string(text)) {
		const label, idle, iowait, softirq = 0, 4, 5, 7
		if i > softirq {
			break
		}
		if i != label && i != idle && i != iowait {
			busy += ticks(f)
		}
	}
	return busy
}

// residentMB returns the resident memory of a process in MiB, or 0 if it has exited.
func residentMB(pid int) int { return memoryMB(pid, "VmRSS:") }

// peakMB returns the most that residentMB has ever been.
func peakMB(pid int) int { return memoryMB(pid, "VmHWM:") }

func memoryMB(pid int, field string) int {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, ok := strings.Cut(string(text), field)
	if !ok {
		return 0
	}
	n, _ := strconv.Atoi(strings.Fields(rest)[0])
	return n >> 10
}

// cpuSample is a snapshot of the CPU time used so far by the master, this program (the load
// generator) and the whole machine.
type cpuSample struct {
	start     time.Time
	pid       int // the master's process ID
	master    time.Duration
	generator time.Duration
	machine   time.Duration
}

func sampleCPU(pid int) cpuSample {
	return cpuSample{start: time.Now(), pid: pid, master: cpuTime(pid), generator: cpuTime(os.Getpid()), machine: busyTime()}
}

// cpusSince returns the average number of CPUs that the master, this program and all other processes
// used since the sample was taken. If the last number is far above 0, the machine was too busy for a
// valid measurement.
func (u cpuSample) cpusSince() (master, generator, others float64) {
	now, seconds := sampleCPU(u.pid), time.Since(u.start).Seconds()
	m, g := now.master-u.master, now.generator-u.generator
	return m.Seconds() / seconds, g.Seconds() / seconds, (now.machine - u.machine - m - g).Seconds() / seconds
}

// durations is a list of measurements. quantile sorts it in place.
type durations []time.Duration

// quantile returns a quantile: 0 gives the minimum, 0.5 the median, 1 the maximum.
func (d durations) quantile(q float64) time.Duration {
	if len(d) == 0 {
		return 0
	}
	slices.Sort(d)
	return d[min(len(d)-1, int(q*float64(len(d))))].Round(time.Millisecond)
}
