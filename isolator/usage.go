package isolator

import "time"

// Usage is one sample of a container's counters. Counters grow from the container's start on, so the use
// of CPU between two samples is the difference of their CPU divided by the difference of their At.
type Usage struct {
	At time.Time // when the sample was taken

	CPU, CPUUser, CPUSystem time.Duration // CPU time of all processes: in total, in programs, in the kernel
	Periods                 uint64        // periods in which the CPU limit was applied
	ThrottledPeriods        uint64        // periods in which the container used up its CPU limit and had to wait
	Throttled               time.Duration // total time of these waits, summed over CPUs
	CPUPressure             *Pressure     // waits for a CPU; nil if the kernel has no PSI

	MemCurrentBytes    uint64    // all memory charged to the container, page cache included
	MemPeakBytes       uint64    // the highest MemCurrentBytes so far; 0 if the kernel does not report it
	MemWorkingSetBytes uint64    // MemCurrentBytes without the page cache that the kernel can drop at once
	MemAnonBytes       uint64    // memory of the programs themselves
	MemFileBytes       uint64    // page cache
	MemKernelBytes     uint64    // the kernel's own records for the container
	OOMEvents          uint64    // how often an allocation met the limit and nothing could be reclaimed
	OOMKills           uint64    // processes that the kernel killed for lack of memory
	MemPressure        *Pressure // waits for memory; nil if the kernel has no PSI

	Pids       uint64    // processes and threads
	PidsLimit  uint64    // 0 if there is none
	IOPressure *Pressure // waits for I/O; nil if the kernel has no PSI
}

// Pressure is how long processes waited for a resource, as the kernel's PSI files report it: "some" counts
// the time in which at least one process waited, "full" the time in which all did.
//
// Units: averages over the last 10 s and 60 s, in percent.
type Pressure struct {
	SomeAvg10, SomeAvg60 float64
	SomeTotal            time.Duration
	FullAvg10, FullAvg60 float64
	FullTotal            time.Duration
}
