package space

import (
	"testing"

	"mezzo/internal/diskspace"
)

// largeDisk returns a disk of 100 GiB, whose unit is 128 MiB.
func largeDisk(freeMiB uint64) diskspace.Space {
	return diskspace.Space{Bytes: 100 << 30, FreeBytes: freeMiB << 20}
}

func TestMayChangeShares(t *testing.T) {
	for _, row := range []struct {
		before, now uint64
		want        bool
	}{{50_000, 20_000, false}, {20_000, 10_000, true}, {3000, 3001, false}, {3000, 3100, true}, {3000, 2900, true}} {
		if got := MayChangeShares(largeDisk(row.before), largeDisk(row.now)); got != row.want {
			t.Errorf("from %d to %d MiB free: got %t", row.before, row.now, got)
		}
	}
}

// TestEndsSpentShare checks the result against the rule that ends a spent share, which asks for a third more.
func TestEndsSpentShare(t *testing.T) {
	const unit = 128 << 20
	for _, held := range []int64{4 << 30, 10 << 30, 90 << 30} {
		const shared = 1 << 30
		want := EndsSpentShare(largeDisk(shared>>20), Use{Bytes: held}).Bytes
		if exceedsShare(held-(want-shared), want/4*3, unit) || want > 44*unit {
			t.Errorf("a tenant with %d MiB must free up to %d MiB", held>>20, want>>20)
		}
	}
}
