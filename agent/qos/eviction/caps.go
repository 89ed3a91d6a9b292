package eviction

const mib = 1 << 20

// Caps bound what all tasks of an agent use together.
type Caps struct {
	MemBytes int64
	Pids     int64 // processes and threads
}

// CapsFor returns the caps of an agent that offers offeredBytes of a machine's totalBytes of memory. The kernel allows
// kernelPids processes and threads.
//
// Tasks may use a little more than the agent offers, so that they can borrow even when all memory is reserved. By
// default, the system and the daemons keep 768 MiB, or a quarter of a small machine. They keep a third of that even if
// the operator offers more.
func CapsFor(offeredBytes, totalBytes, kernelPids int64) Caps {
	system := min(768*mib, totalBytes/4)
	extra := min(1024*mib, totalBytes/2) - system
	return Caps{
		MemBytes: min(offeredBytes+extra, max(offeredBytes, totalBytes-system), totalBytes-system/3),
		Pids:     kernelPids / 4 * 3,
	}
}

// headroom returns the memory that the policy keeps free of what tasks need and of the page cache in their reservations. It is at
// most half of what the cap has above the offer, so that tasks can borrow the other half.
func (c Caps) headroom() int64 { return min(max(c.MemBytes/20, 32*mib), 128*mib) }

// minCache returns the page cache that the tasks of a large machine need to avoid thrashing. Page cache within reservations
// counts towards this amount.
func (c Caps) minCache() int64 { return min(c.MemBytes/20, 512*mib) }

// usablePids returns the number of processes above which the policy evicts.
func (c Caps) usablePids() int64 { return c.Pids / 10 * 9 }

// pidsFor returns the processes that come with a reservation of memory: the same fraction of usablePids.
func (c Caps) pidsFor(reservedBytes int64) int64 {
	return int64(float64(c.usablePids()) * float64(reservedBytes) / float64(c.MemBytes))
}
