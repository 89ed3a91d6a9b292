package datapath

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"mezzo/internal/hostchange"
)

// This file reads and enlarges the kernel's table of tracked flows.
//
// Source: linux, Documentation/networking/nf_conntrack-sysctl.rst.

const (
	// flowsPerTask is the size of the table for each task, if the tasks need it. The kernel's default is 262,144 flows at most.
	flowsPerTask = 1024
	// memoryPerFlow limits the table to about 2 % of the machine's memory. It is in bytes, of which a flow takes some 320.
	memoryPerFlow = 16 << 10
)

// flowTable is the directory of the table's sysctls.
type flowTable string

const machineFlows flowTable = "/proc/sys/net/netfilter"

func (t flowTable) path(name string) string { return filepath.Join(string(t), "nf_conntrack_"+name) }

func (t flowTable) read(name string) int {
	text, _ := os.ReadFile(t.path(name))
	n, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	return n
}

// FlowTable returns the number of flows that the kernel tracks for this network namespace, and the size of its table. Both
// are 0 if they are unknown.
func FlowTable() (flows, size int) { return machineFlows.read("count"), machineFlows.read("max") }

// EnlargeFlowTable doubles the size of the table if it is half full, and too small for this many tasks. It fails unless the agent is
// in the machine's first network namespace.
func EnlargeFlowTable(tasks int) error {
	var machine unix.Sysinfo_t
	if err := unix.Sysinfo(&machine); err != nil {
		return err
	}
	return machineFlows.enlarge(hostchange.Host, tasks, machine.Totalram*uint64(machine.Unit))
}

func (t flowTable) enlarge(notes hostchange.Notes, tasks int, memory uint64) error {
	size := t.read("max")
	next := min(2*size, int(memory/memoryPerFlow))
	if t.read("count") <= size/2 || size >= tasks*flowsPerTask || next <= size {
		return nil
	}
	if t.read("buckets") < next/2 { // the kernel drops a flow whose bucket has too many
		if err := notes.Write(t.path("buckets"), strconv.Itoa(next/2)); err != nil {
			return err
		}
	}
	return notes.Write(t.path("max"), strconv.Itoa(next))
}
