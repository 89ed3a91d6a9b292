package isolator

import "time"

// Usage is one sample of a container's resource usage. Times and event counts are cumulative since
// the container started. For example, the CPU usage between two samples a and b is (b.CPU - a.CPU) /
// (b.At - a.At).
type Usage struct {
	At time.Time // when the sample was taken

	CPU, CPUUser, CPUSystem time.Duration // CPU time of all processes: total, user mode, kernel mode
	Periods                 uint64        // scheduling periods in which the CPU limit was applied
	ThrottledPeriods        uint64        // periods in which the container used up its CPU limit and had to wait
	Throttled               time.Duration // total time of these waits, summed over CPUs
	CPUPressure             *Pressure     // waits for a CPU; nil if the kernel has no PSI

	MemCurrentBytes    uint64    // all memory charged to the container, page cache included
	MemPeakBytes       uint64    // the highest MemCurrentBytes so far; 0 if the kernel does not report it
	MemWorkingSetBytes uint64    // MemCurrentBytes without cold page cache: the inactive list, until meter.WorkingSet knows better
	MemNeededBytes     uint64    // MemCurrentBytes without all that the kernel can reclaim; 0 for a machine
	MemAnonBytes       uint64    // anonymous memory, such as heaps and stacks
	MemFileBytes       uint64    // page cache
	MemKernelBytes     uint64    // kernel data structures charged to the container
	OOMEvents          uint64    // how often an allocation hit the limit and nothing could be reclaimed
	OOMKills           uint64    // processes that the kernel killed for lack of memory
	MemPressure        *Pressure // waits for memory; nil if the kernel has no PSI
	Cache              Cache     // how the page cache is used

	Pids       uint64    // processes and threads
	PidsLimit  uint64    // 0 if there is none
	IOPressure *Pressure // waits for I/O; nil if the kernel has no PSI

	IO      DiskIO  // its use of block devices
	Network Traffic // of the container's network namespace, without loopback; not measured on the host's network
}

// Cache has the counters that show which part of a container's page cache is in use.
type Cache struct {
	Measured       bool   // false without cgroups v2, and for a machine
	ActiveBytes    uint64 // on the kernel's active list: used twice, however long ago
	MappedBytes    uint64 // mapped by a process, without shared memory
	RefaultedBytes uint64 // cumulative: read from a disk again after the kernel had evicted it
	// ReadBytes is what the current processes and their ended children have read with system calls. It is valid if ReadsKnown is set.
	ReadBytes  uint64
	ReadsKnown bool
}

// DiskIO describes a container's use of block devices.
type DiskIO struct {
	Traffic        // InBytes counts reads from the devices, and OutBytes counts writes
	Calls   uint64 // read and write requests
	Limited bool   // the container has a limit for a disk, so its requests may be throttled
}

// Traffic counts the bytes that have moved into and out of a container.
type Traffic struct {
	Measured          bool // if false, the counts are 0
	InBytes, OutBytes uint64
}

// Pressure is the kernel's pressure stall information (PSI), which measures how long processes
// waited for a resource. "Some" counts the time in which at least one process was stalled, and
// "full" the time in which all were.
//
// Units: the Avg fields are percentages of the last 10 s and 60 s; the Total fields are cumulative.
type Pressure struct {
	SomeAvg10, SomeAvg60 float64
	SomeTotal            time.Duration
	FullAvg10, FullAvg60 float64
	FullTotal            time.Duration
}
