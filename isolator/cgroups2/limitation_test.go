package cgroups2

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"mezzo/isolator"
)

// TestLimitation checks the cause and the message that limitation derives from a cgroup's OOM counters.
func TestLimitation(t *testing.T) {
	now := time.Unix(1_800_000_000, 0) // arbitrary
	limited := oomEvidence{limit: 64 * mib, hasLimit: true, peak: 64 * mib}
	// withEvents sets the counters of memory.events: how often the container's own limit caused an
	// OOM, and how many of its processes were killed. Kills with oom == 0 mean that memory ran out
	// elsewhere.
	withEvents := func(d oomEvidence, oom, kills uint64) oomEvidence {
		d.oom, d.kills = oom, kills
		return d
	}
	sampled := withEvents(limited, 1, 3)
	sampled.largest = memorySample{at: now.Add(-1234 * time.Millisecond), anon: 60 * mib, file: 1*mib + 512<<10}
	early := sampled // its sample is less than half the peak, so the message omits it
	early.largest.anon = 30 * mib
	noPeak := withEvents(limited, 1, 1)
	noPeak.peak = 0
	tests := []struct {
		name string
		in   oomEvidence
		want *isolator.Limitation
	}{
		{"nothing happened", limited, nil},
		{"allocations failed, no process killed", withEvents(limited, 141, 0), nil},
		{"own limit", withEvents(limited, 1, 1), &isolator.Limitation{Cause: isolator.CauseMemory,
			Message: "memory limit 64 MiB exceeded: peak 64 MiB, 1 process killed by the kernel"}},
		{"own limit, sampled before", sampled, &isolator.Limitation{Cause: isolator.CauseMemory,
			Message: "memory limit 64 MiB exceeded: peak 64 MiB, 3 processes killed by the kernel " +
				"(largest sample, 1.2s before: anon 60 MiB, file 1.5 MiB)"}},
		{"own limit, sampled too early", early, &isolator.Limitation{Cause: isolator.CauseMemory,
			Message: "memory limit 64 MiB exceeded: peak 64 MiB, 3 processes killed by the kernel"}},
		{"own limit, kernel without peak", noPeak, &isolator.Limitation{Cause: isolator.CauseMemory,
			Message: "memory limit 64 MiB exceeded: 1 process killed by the kernel"}},
		{"machine out of memory", withEvents(oomEvidence{
			limit: 64 * mib, hasLimit: true, peak: 10 * mib,
		}, 0, 2), &isolator.Limitation{Cause: isolator.CauseNodeMemory,
			Message: "the machine or a parent cgroup ran out of memory: peak 10 MiB, limit 64 MiB, 2 processes killed by the kernel"}},
		{"machine out of memory, no limit, no memory.peak", withEvents(oomEvidence{}, 0, 1), &isolator.Limitation{
			Cause:   isolator.CauseNodeMemory,
			Message: "the machine or a parent cgroup ran out of memory: 1 process killed by the kernel"}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if d := cmp.Diff(tt.want, limitation(tt.in, now)); d != "" {
				t.Errorf("(-want +got):\n%s", d)
			}
		})
	}
}

// TestBytesText checks that bytesText picks the right unit and truncates to one decimal.
func TestBytesText(t *testing.T) {
	for n, want := range map[uint64]string{
		0: "0 KiB", 1: "0 KiB", 512: "0.5 KiB", 4096: "4 KiB", 1<<20 - 1: "1023.9 KiB",
		mib: "1 MiB", 67 * mib / 2: "33.5 MiB", 1 << 30: "1 GiB", 1<<64 - 1: "17179869183.9 GiB",
	} {
		if got := bytesText(n); got != want {
			t.Errorf("%d: got %q, want %q", n, got, want)
		}
	}
}
