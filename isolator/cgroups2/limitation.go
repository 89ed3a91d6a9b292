package cgroups2

import (
	"fmt"
	"strings"
	"time"

	"mezzo/isolator"
)

// oomEvidence holds the memory counters of a container's domain (its outer cgroup), read after the
// container has exited.
type oomEvidence struct {
	limit    uint64 // memory.max in bytes, if hasLimit is set
	hasLimit bool
	reserved uint64       // bytes; for a member of a task group or a nested container, those of the whole
	peak     uint64       // memory.peak in bytes; 0 if the kernel does not have the file
	oom      uint64       // memory.events: OOM events at a limit of the domain or of a descendant
	kills    uint64       // memory.events: processes killed in the domain and below it
	largest  memorySample // the largest sample taken while the container ran
}

// memorySample is a breakdown of a container's memory use at one moment. It must be taken while the
// container runs, because the kernel does not keep these numbers after the exit.
type memorySample struct {
	at         time.Time
	anon, file uint64 // bytes
}

func (s memorySample) size() uint64 { return s.anon + s.file }

// limitation explains an OOM kill: either the container hit its own limit, or an ancestor cgroup or
// the machine ran out of memory. It returns nil if no process was OOM-killed.
//
// The kernel counts a kill in the cgroup of the killed process and in all above it. It counts
// "oom" in the cgroup whose limit was hit, and in all above it. So the domain's counters show
// where memory ran out (1 stands for any count above zero):
//
//	oom  kills
//	 0     0    nothing happened
//	 1     0    an allocation failed, and the container kept running
//	 1     1    the container hit its own limit
//	 0     1    an ancestor cgroup hit its limit, or the machine had no memory left
func limitation(e oomEvidence, now time.Time) *isolator.Limitation {
	if e.kills == 0 {
		return nil
	}
	l := &isolator.Limitation{Cause: isolator.CauseMemory}
	summary, facts := "the memory limit was exceeded", make([]string, 0, 3)
	if e.hasLimit {
		summary = "memory limit " + bytesText(e.limit) + " exceeded"
	}
	if e.peak > 0 {
		facts = append(facts, "peak "+bytesText(e.peak))
	}
	if e.oom == 0 {
		l.Cause = isolator.CauseNodeMemory
		summary = "the machine or a parent cgroup ran out of memory"
		if e.reserved > 0 {
			facts = append(facts, "reserved "+bytesText(e.reserved))
		}
		if e.hasLimit {
			facts = append(facts, "limit "+bytesText(e.limit))
		}
	}
	if e.kills == 1 {
		facts = append(facts, "1 process killed by the kernel")
	} else {
		facts = append(facts, fmt.Sprintf("%d processes killed by the kernel", e.kills))
	}
	l.Message = summary + ": " + strings.Join(facts, ", ")
	if s := e.largest; s.size() > e.peak/2 { // a sample below half of the peak says little about the peak
		l.Message += fmt.Sprintf(" (largest sample, %v before: anon %s, file %s)",
			now.Sub(s.at).Round(100*time.Millisecond), bytesText(s.anon), bytesText(s.file))
	}
	return l
}

// bytesText formats a size in binary units, truncated to one decimal, such as "1.5 GiB".
func bytesText(n uint64) string {
	const kib, mib, gib = 1 << 10, 1 << 20, 1 << 30
	unit, name := uint64(kib), "KiB"
	switch {
	case n >= gib:
		unit, name = gib, "GiB"
	case n >= mib:
		unit, name = mib, "MiB"
	}
	tenths := n/unit*10 + n%unit*10/unit // n*10/unit without overflow
	if tenths%10 == 0 {
		return fmt.Sprintf("%d %s", tenths/10, name)
	}
	return fmt.Sprintf("%d.%d %s", tenths/10, tenths%10, name)
}
