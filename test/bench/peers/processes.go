package main

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// This file reads /proc, which shows the observer only the processes of its round. It knows nothing of the systems.

// value returns v. If err is not nil, it ends the round instead.
func value[T any](v T, err error) T {
	must(err)
	return v
}

// read returns the content of a file; it is empty if the file or its process is gone.
func read(path string) string {
	data, _ := os.ReadFile(path)
	return string(data)
}

func write(path, text string) { must(os.WriteFile(path, []byte(text), 0o644)) }

// number returns the integer in text, or 0.
func number(text string) int {
	n, _ := strconv.Atoi(strings.TrimSpace(text))
	return n
}

// until polls a condition. If that takes longer than patience, the round ends.
func until(what string, patience, step time.Duration, condition func() bool) {
	for began := time.Now(); ; {
		asked := time.Now()
		if condition() {
			return
		}
		if time.Since(began) > patience {
			must(fmt.Errorf("waited %v for %s", patience, what))
		}
		time.Sleep(max(step, min(4*time.Since(asked), 20*step))) // on an emulated CPU, polling would starve the system
	}
}

func procFile(pid int, name string) string { return fmt.Sprintf("/proc/%d/%s", pid, name) }

func pids() (all []int) {
	for _, entry := range value(os.ReadDir("/proc")) {
		if pid := number(entry.Name()); pid > 0 {
			all = append(all, pid)
		}
	}
	return all
}

// arguments returns a process's command line, padded to at least two elements. They are empty if the process has exited.
func arguments(pid int) []string { return strings.Split(read(procFile(pid, "cmdline"))+"\x00", "\x00") }

// The fields of /proc/PID/stat, counted from the process's state, and their unit.
const (
	statParent         = 1
	statChildrenUser   = 13
	statChildrenSystem = 14
	ticksPerSecond     = 100
)

func stat(pid, field int) int {
	text := read(procFile(pid, "stat"))
	if fields := strings.Fields(text[strings.LastIndex(text, ")")+1:]); field < len(fields) {
		return number(fields[field])
	}
	return 0
}

// cpuTime returns the CPU seconds of a process, to the nanosecond; 0 if it has exited.
func cpuTime(pid int) float64 {
	var t unix.Timespec
	if unix.ClockGettime(int32(^pid<<3|2), &t) != nil { // see clock_getcpuclockid(3)
		return 0
	}
	return time.Duration(t.Nano()).Seconds()
}

// machineCPU returns the CPU seconds of the whole machine, without those of this process.
func machineCPU() float64 {
	f := strings.Fields(read("/proc/stat"))
	const user, nice, system, irq, softIRQ = 1, 2, 3, 6, 7
	ticks := number(f[user]) + number(f[nice]) + number(f[system]) + number(f[irq]) + number(f[softIRQ])
	return float64(ticks)/ticksPerSecond - cpuTime(0)
}

// replicaCommand returns the command of a replica. Its sleep process shows the mark.
func replicaCommand(mark int) []string {
	return []string{"/bin/sh", "-c", fmt.Sprintf("trap 'exit 0' TERM; echo hello; /bin/sleep %d & wait", mark)}
}

// census finds replicas cheaply. It maps a process to its mark, or to 0 if it is not a replica's sleep process. Only a
// fork of a replica's shell can later become a sleep process, so the command line of any other process is read only once.
type census map[int]int

// replicas returns the sleep processes with this mark.
func (c census) replicas(mark int) (found []int) {
	alive := pids()
	slices.Sort(alive)
	maps.DeleteFunc(c, func(pid, _ int) bool {
		_, ok := slices.BinarySearch(alive, pid)
		return !ok
	})
	for _, pid := range alive {
		if _, known := c[pid]; !known {
			switch args := arguments(pid); args[0] {
			case "/bin/sleep":
				c[pid] = number(args[1])
				c[stat(pid, statParent)] = 0
			case "/bin/sh", "":
			default:
				c[pid] = 0
			}
		}
		if c[pid] == mark {
			found = append(found, pid)
		}
	}
	return found
}

func anyShim() bool {
	return slices.ContainsFunc(pids(), func(pid int) bool { return strings.Contains(arguments(pid)[0], "containerd-shim") })
}

// systemPIDs returns the daemons, shims and helpers: all processes but those of the replicas and of this program.
func systemPIDs() []int {
	return slices.DeleteFunc(pids(), func(pid int) bool {
		return pid == os.Getpid() || slices.Contains([]string{"/bin/sh", "/bin/sleep", "sleep", "nsenter", ""}, arguments(pid)[0])
	})
}

// systemCPU returns the CPU seconds of each of the system's processes, with those of its children that have ended.
func systemCPU() map[int]float64 {
	all := map[int]float64{}
	for _, pid := range systemPIDs() {
		all[pid] = cpuTime(pid) + float64(stat(pid, statChildrenUser)+stat(pid, statChildrenSystem))/ticksPerSecond
	}
	return all
}

var (
	pssLine    = regexp.MustCompile(`(?m)^Pss: +(\d+)`)
	subcommand = regexp.MustCompile(`^[a-z_]+$`)
)

// systemMemory returns the MiB of PSS of the system's processes, and a text that lists them by program.
func systemMemory() (total float64, parts string) {
	sizes, counts := map[string]float64{}, map[string]int{}
	for _, pid := range systemPIDs() {
		args := arguments(pid)
		name := strings.TrimSpace(filepath.Base(args[0]) + " " + subcommand.FindString(args[1]))
		if m := pssLine.FindStringSubmatch(read(procFile(pid, "smaps_rollup"))); m != nil {
			sizes[name] += float64(number(m[1])) / 1024
			counts[name]++
		}
	}
	var list []string
	for _, name := range slices.SortedFunc(maps.Keys(sizes), func(a, b string) int { return cmp.Compare(sizes[b], sizes[a]) }) {
		total += sizes[name]
		list = append(list, fmt.Sprintf("%d × %s %.0f", counts[name], name, sizes[name]))
	}
	return total, strings.Join(list, ", ")
}
