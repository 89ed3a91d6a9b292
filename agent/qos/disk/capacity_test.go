package disk

import (
	"errors"
	"os"
	"testing"

	"mezzo/internal/diskspace"
	"mezzo/internal/testenv"
)

func TestCapacity(t *testing.T) {
	dir := testenv.SmallDisk(t, 64)
	if err := errors.Join(os.Mkdir(dir+"/meta", 0o700), os.WriteFile(dir+"/foreign", make([]byte, 30*mib), 0o600)); err != nil {
		t.Fatal(err)
	}
	expect := func(when string, isNew bool, want uint64) {
		t.Helper()
		if got, err := Capacity(dir, isNew); err != nil || max(got, want)-min(got, want) > mib {
			t.Errorf("%s: %d MiB (%v), want %d", when, got/mib, err, want/mib)
		}
	}
	disk, _ := diskspace.Of(dir)
	expect("without a record", false, disk.Bytes)
	expect("at the first start", true, disk.FreeBytes)
	allocate(t, dir, 0, 10*mib)
	expect("after a task has written", false, disk.FreeBytes)
	if err := os.Remove(dir + "/foreign"); err != nil {
		t.Fatal(err)
	}
	diskspace.Settle(dir)
	expect("after the foreign file is gone", false, disk.FreeBytes+20*mib)
}
