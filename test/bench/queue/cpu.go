package main

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// cpuTimes has CPU time by the name of a process.
type cpuTimes map[string]cpuTime

type cpuTime struct {
	own      time.Duration
	children time.Duration // of those that have ended; for a shim, they are the runtime and the tasks
}

func (t cpuTime) sum() time.Duration { return t.own + t.children }

func (all cpuTimes) add(name string, own, children time.Duration) {
	all[name] = cpuTime{all[name].own + own, all[name].children + children}
}

// adoptOrphans makes this program the parent of daemons that have left their own, such as shims. It reaps none, so each stays in
// /proc with its CPU time after it has exited.
func adoptOrphans() error {
	return os.NewSyscallError("prctl", unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0))
}

// process has the fields of /proc/PID/stat that readCPU needs.
type process struct {
	pid      int
	name     string
	children time.Duration
}

// processesByParent lists all processes of the machine.
func processesByParent() map[int][]process {
	const parent, childrenUser, childrenSystem, tick = 1, 13, 14, 10 * time.Millisecond // fields after the name, and their unit
	all := map[int][]process{}
	paths, _ := filepath.Glob("/proc/[0-9]*/stat") // the pattern is valid
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			continue // the process is gone
		}
		pid, rest, _ := strings.Cut(string(text), " (")
		end := strings.LastIndexByte(rest, ')')
		fields := strings.Fields(rest[end+1:])
		ticks := number(fields[childrenUser]) + number(fields[childrenSystem])
		of := number(fields[parent])
		all[of] = append(all[of], process{number(pid), rest[:end], time.Duration(ticks) * tick})
	}
	return all
}

func number(text string) int {
	n, _ := strconv.Atoi(text) // the kernel has written it
	return n
}

// readCPU returns the CPU time of this program's descendants. The commands that it has waited for are gone, and don't count.
func readCPU() cpuTimes {
	byParent, all := processesByParent(), cpuTimes{}
	for next := byParent[os.Getpid()]; len(next) > 0; {
		p := next[0]
		next = append(next[1:], byParent[p.pid]...)
		var own unix.Timespec
		_ = unix.ClockGettime(int32(^p.pid<<3|2), &own) // see clock_getcpuclockid(3); it stays 0 if the process is gone
		all.add(p.name, time.Duration(own.Nano()), p.children)
	}
	return all
}

// since returns the CPU time that was used after an earlier reading.
func (all cpuTimes) since(earlier cpuTimes) cpuTimes {
	for name, t := range earlier {
		all.add(name, -t.own, -t.children)
	}
	return all
}

// perTask returns the milliseconds for each of so many tasks, and a text that lists them by process.
func (all cpuTimes) perTask(tasks int) (total float64, parts string) {
	ms := func(d time.Duration) float64 { return 1000 * d.Seconds() / float64(tasks) }
	var list []string
	for _, name := range slices.SortedFunc(maps.Keys(all), func(a, b string) int { return cmp.Compare(all[b].sum(), all[a].sum()) }) {
		t := all[name]
		total += ms(t.sum())
		if ms(t.sum()) >= 0.1 {
			list = append(list, fmt.Sprintf("%s %.1f + %.1f", name, ms(t.own), ms(t.children)))
		}
	}
	return total, strings.Join(list, ", ")
}
