package isolator

import "math"

// Unlimited is the value of a limit that sets no upper bound.
const Unlimited int64 = -1

// Limits specifies the resources that a container is guaranteed (requests) and the maximum that it
// may use (limits).
//
// Amounts are non-negative, except for Unlimited. A request must not exceed its limit. A limit of 0
// means "not specified", in which case each isolator applies its own default.
//
// Units: CPU in 1/1000 CPU, memory and swap in bytes.
type Limits struct {
	CPURequestMilli int64 // share of the CPUs that the container gets even when all are busy
	CPULimitMilli   int64 // the container is throttled above this, even if CPUs are idle
	MemRequestBytes int64 // memory that the kernel reclaims only as a last resort
	MemLimitBytes   int64 // the kernel kills the container when it needs more
	SwapLimitBytes  int64 // in addition to MemLimitBytes; 0 means no swap, not a default
	PidsLimit       int64 // processes and threads together
	Revocable       bool  // the agent may take the resources back, so the container has the lowest priority
	// Cores is the number of physical cores that the container has for itself. CPURequestMilli includes their CPUs. It never changes.
	Cores int `json:",omitempty"`
}

// DefaultPids returns the limit on a container's processes and threads, on a machine with that many CPUs. It is enough for everything
// but a fork bomb. It grows with the machine, because many programs start workers for each CPU that they see, whatever their quota.
func DefaultPids(cpus int) int64 { return max(4096, 128*int64(cpus)) }

// Add returns the sum of l and o, for example the limits of an executor that gets one more task.
// Anything plus Unlimited is Unlimited:
//
//	{CPULimitMilli: 500, MemLimitBytes: 64} + {CPULimitMilli: 1500, MemLimitBytes: Unlimited}
//	= {CPULimitMilli: 2000, MemLimitBytes: Unlimited}
//
// A limit of 0 adds nothing, so a caller that wants defaults counted must fill them in first.
// Revocable is copied from l, because only the caller knows whether the sum should be revocable. So is Cores.
func (l Limits) Add(o Limits) Limits {
	l.CPURequestMilli = addAmounts(l.CPURequestMilli, o.CPURequestMilli)
	l.CPULimitMilli = addAmounts(l.CPULimitMilli, o.CPULimitMilli)
	l.MemRequestBytes = addAmounts(l.MemRequestBytes, o.MemRequestBytes)
	l.MemLimitBytes = addAmounts(l.MemLimitBytes, o.MemLimitBytes)
	l.SwapLimitBytes = addAmounts(l.SwapLimitBytes, o.SwapLimitBytes)
	l.PidsLimit = addAmounts(l.PidsLimit, o.PidsLimit)
	return l
}

// addAmounts returns a + b, saturating at math.MaxInt64. It returns Unlimited if a or b is
// Unlimited.
func addAmounts(a, b int64) int64 {
	switch {
	case a == Unlimited || b == Unlimited:
		return Unlimited
	case a > math.MaxInt64-b:
		return math.MaxInt64
	}
	return a + b
}
