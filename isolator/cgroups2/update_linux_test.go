package cgroups2

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"

	"mezzo/api/errs"
	"mezzo/isolator"
)

// TestRefusedUpdateLowersRequests checks that a container can't keep a reservation by asking for a limit that is refused.
func TestRefusedUpdateLowersRequests(t *testing.T) {
	for _, tt := range []struct {
		name               string
		cpuLimit, memLimit int64
		want               error
	}{
		{"too much memory in use", 500, 8 * mib, errs.Conflict},
		{"a CPU limit out of range", maxCPUMilli + 1, 64 * mib, errs.Invalid},
	} {
		t.Run(tt.name, func(t *testing.T) {
			iso := fakeIsolator(t)
			c := inGroup("a", isolator.Limits{})
			mustPrepare(t, iso, c)
			mustWrite(t, filepath.Join(iso.root, "g/a/memory.current"), fmt.Sprintln(60*mib))
			c.Limits = isolator.Limits{CPURequestMilli: 20, CPULimitMilli: tt.cpuLimit, MemRequestBytes: mib, MemLimitBytes: tt.memLimit}
			if err := iso.Update(t.Context(), c); !errors.Is(err, tt.want) {
				t.Fatalf("got %v, want %v", err, tt.want)
			}
			low := fmt.Sprint(mib)
			wantFiles(t, iso.root, map[string]string{
				"memory.low": low, "g/memory.low": low, "g/a/memory.low": low, "g/a/ctr/memory.low": low,
				"g/cpu.weight": "2", "g/a/cpu.weight": "2", "g/a/memory.max": fmt.Sprint(64 * mib), "g/a/cpu.max": "50000 100000",
			})
			if got := iso.Reservations()["g"].MemRequestBytes; got != mib {
				t.Errorf("evictions count a reservation of %d bytes, want 1 MiB", got)
			}
		})
	}
}
