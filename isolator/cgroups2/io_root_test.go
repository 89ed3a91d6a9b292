//go:build root && linux

package cgroups2

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/internal/testenv"
	"mezzo/isolator"
	"mezzo/isolator/disks"
	"mezzo/isolator/isolatortest"
)

// slowDisk is a simulated disk that takes 5 MiB per second, and stores nothing. It is so slow that even an emulated CPU
// keeps it busy.
const slowDisk = "/dev/nullb0"

// addSlowDisk creates slowDisk, and removes it when the test ends.
func addSlowDisk(t *testing.T) disks.Disk {
	modprobe := func(args ...string) {
		if out, err := exec.Command("modprobe", args...).CombinedOutput(); err != nil {
			t.Fatalf("modprobe %v: %v: %s", args, err, out)
		}
	}
	modprobe("null_blk", "gb=4", "bs=4096", "mbps=5", "irqmode=2", "completion_nsec=1000000", "hw_queue_depth=64")
	t.Cleanup(func() {
		testenv.Until(t, "the disk is removed", func() bool { return exec.Command("modprobe", "-r", "null_blk").Run() == nil })
	})
	return disks.Host.Read(filepath.Base(slowDisk))
}

// writeForever writes past the page cache, to a part of a device that no other thread uses.
func writeForever(path string, thread int) {
	const blockBytes = 64 << 10
	fd, err := unix.Open(path, unix.O_WRONLY|unix.O_DIRECT, 0)
	block, _ := unix.Mmap(-1, 0, blockBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE) // aligned
	start := int64(os.Getpid()%2*32+thread) << 26
	for n := int64(0); err == nil; n++ {
		_, err = unix.Pwrite(fd, block, start+n%128*blockBytes)
	}
	fmt.Println(err)
	os.Exit(1)
}

// TestRootIOShares checks that a container with ten times the reservation gets most of a busy disk with each mechanism,
// although its neighbour has eight times the threads. Without a mechanism, the neighbour wins.
func TestRootIOShares(t *testing.T) {
	disk, record := addSlowDisk(t), filepath.Join(t.TempDir(), "disks.json")
	i := realIsolator(t)
	db := prepareReal(t, i, "db", isolator.Limits{CPURequestMilli: 1000, CPULimitMilli: isolator.Unlimited, MemLimitBytes: 64 * mib})
	hog := prepareReal(t, i, "hog", isolator.Limits{CPURequestMilli: 100, CPULimitMilli: isolator.Unlimited, MemLimitBytes: 64 * mib})
	startHelper(t, i, "db", "write "+slowDisk+" 4").waitReady(t)
	startHelper(t, i, "hog", "write "+slowDisk+" 32").waitReady(t)
	// share returns db's part of the next 5 MiB.
	share := func() float64 {
		written := func() (ofDB, all uint64) {
			ofDB = sampleOf(t, i, "db").IO.OutBytes
			return ofDB, ofDB + sampleOf(t, i, "hog").IO.OutBytes
		}
		var ofDB, all uint64
		dbBefore, allBefore := written()
		testenv.Until(t, "5 MiB are written", func() bool { ofDB, all = written(); return all-allBefore >= 5*mib })
		got := float64(ofDB-dbBefore) / float64(all-allBefore)
		t.Logf("with %q, db has %.2f of the disk", disks.Host.Read(disk.Name).Mechanism(), got)
		return got
	}
	testenv.Until(t, "the neighbour gets most of the disk", func() bool { return share() < 0.25 })

	nvme := disk
	nvme.Name = "nvme0n1" // only the name selects io.cost
	for _, d := range []disks.Disk{disk, nvme} {
		want, _, err := disks.Host.Enable(d, record)
		if got := disks.Host.Read(disk.Name).Mechanism(); err != nil || got != want {
			t.Fatalf("Enable returned %q and %v, but the disk has %q", want, err, got)
		}
		if want == disks.IOCost { // the kernel's guess would be 100 times too fast; this one is 3 times too fast
			mustWrite(t, cgroupRoot+"/io.cost.model",
				disk.Number+" ctrl=user model=linear rbps=15000000 rseqiops=3000 rrandiops=3000 wbps=15000000 wseqiops=3000 wrandiops=3000")
		}
		// An agent recovers its containers after it has changed the disks.
		if _, err := i.Recover(t.Context(), []isolator.Container{db, hog}); err != nil {
			t.Fatal(err)
		}
		testenv.Until(t, "db gets most of the disk with "+string(want), func() bool { return share() > 0.6 && share() > 0.6 })
		if _, err := disks.Host.Restore(record); err != nil || disks.Host.Read(disk.Name).Scheduler != disk.Scheduler {
			t.Fatalf("Restore returned %v, and left %+v", err, disks.Host.Read(disk.Name))
		}
	}
}

// TestRootIOLimit checks that a container writes no more than its limit, and that the limit does not delay its end.
func TestRootIOLimit(t *testing.T) {
	addSlowDisk(t)
	i := realIsolator(t)
	c := isolatortest.Container("limited")
	c.IO.Disks = []isolator.DiskLimits{{Path: slowDisk, Weight: 100, WriteBytes: mib}}
	if err := i.Prepare(t.Context(), c, isolatortest.Spec()); err != nil {
		t.Fatal(err)
	}
	start := time.Now()
	startHelper(t, i, c.ID, "write "+slowDisk+" 1").waitReady(t)
	testenv.Until(t, "3 MiB are written", func() bool { return sampleOf(t, i, c.ID).IO.OutBytes >= 3*mib })
	written := sampleOf(t, i, c.ID)
	// A slow machine only raises the allowance.
	if allowed := uint64((time.Since(start).Seconds() + 1) * mib); written.IO.OutBytes > allowed || !written.IO.Limited {
		t.Errorf("wrote %d bytes, want at most %d; limited: %v", written.IO.OutBytes, allowed, written.IO.Limited)
	}
	if err := i.Kill(t.Context(), c.ID); err != nil {
		t.Fatal(err)
	}
	if got := readTrimmed(t, filepath.Join(i.root, string(c.ID), ioMaxFile)); got != "" {
		t.Errorf("after the kill, io.max is %q", got)
	}
}

// TestRootIOCap checks that a cap slows a container, and that neither a cap nor its end changes the container's own limits.
func TestRootIOCap(t *testing.T) {
	disk := addSlowDisk(t).Number
	i := realIsolator(t)
	c := isolatortest.Container("capped")
	c.IO.Disks = []isolator.DiskLimits{{Path: slowDisk, WriteBytes: 4 * mib, ReadCalls: 50}}
	if err := i.Prepare(t.Context(), c, isolatortest.Spec()); err != nil {
		t.Fatal(err)
	}
	const own = "rbps=max wbps=4194304 riops=50 wiops=max"
	check := func(what string, err error, want string) {
		t.Helper()
		got := strings.TrimPrefix(readTrimmed(t, filepath.Join(i.root, string(c.ID), ioMaxFile)), disk+" ")
		if err != nil || got != want {
			t.Fatalf("%s: the error is %v, and io.max is %q, want %q", what, err, got, want)
		}
	}
	check("a high cap", i.CapIO(c.ID, disk, 8*mib, 9), "rbps=8388608 wbps=4194304 riops=50 wiops=9")
	check("no cap", i.CapIO(c.ID, disk, 0, 0), own)
	check("a low cap", i.CapIO(c.ID, disk, mib, 0), "rbps=1048576 wbps=1048576 riops=50 wiops=max")

	start := time.Now()
	startHelper(t, i, c.ID, "write "+slowDisk+" 1").waitReady(t)
	var io isolator.DiskIO
	testenv.Until(t, "2 MiB are written", func() bool { io, _ = i.DiskIO(c.ID, disk); return io.OutBytes >= 2*mib })
	// A slow machine only raises the allowance.
	if allowed := uint64((time.Since(start).Seconds() + 0.5) * mib); io.OutBytes > allowed {
		t.Errorf("wrote %d bytes, want at most %d", io.OutBytes, allowed)
	}
	if other, err := i.DiskIO(c.ID, "8:99"); err != nil || other.Calls > 0 {
		t.Errorf("another disk has %+v and the error %v", other, err)
	}

	_, err := i.Recover(t.Context(), []isolator.Container{c})
	check("after a restart", err, own)
	check("after the kill", errors.Join(i.Kill(t.Context(), c.ID), i.CapIO(c.ID, disk, mib, 0)), "")
}
