package disks

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"mezzo/api/errs"
	"mezzo/internal/testenv"
)

// fakeSystem is a sysfs in a temporary directory. TestRootIOShares in package cgroups2 uses the kernel's.
type fakeSystem struct {
	System
	t      *testing.T
	record string
}

func newFakeSystem(t *testing.T) fakeSystem {
	s := fakeSystem{System(t.TempDir()), t, filepath.Join(t.TempDir(), "meta", "disks.json")}
	s.put("proc/sys/kernel/random/boot_id", "first")
	s.put(costQoSFile, "")
	return s
}

func (s fakeSystem) put(path, text string) {
	s.t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(s.path(path)), 0o755), os.WriteFile(s.path(path), []byte(text), 0o644)); err != nil {
		s.t.Fatal(err)
	}
}

func (s fakeSystem) addDisk(name, scheduler string, queues int) {
	s.put("sys/block/"+name+"/dev", "8:0\n")
	s.put("sys/block/"+name+"/queue/scheduler", scheduler+"\n")
	s.put("sys/block/"+name+"/queue/iosched/low_latency", "1\n")
	for i := range queues {
		s.put(fmt.Sprintf("sys/block/%s/mq/%d/cpu_list", name, i), "0\n")
	}
}

// enable calls Enable, and checks the mechanism that the disk then has.
func (s fakeSystem) enable(name string, want Mechanism) (ours bool, err error) {
	s.t.Helper()
	got, ours, err := s.Enable(s.Read(name), s.record)
	if now := s.Read(name).Mechanism(); got != want || now != want || (err == nil) != (want != None) {
		s.t.Fatalf("Enable returned %q and %v, and the disk has %q; want %q", got, err, now, want)
	}
	return ours, err
}

// TestEnable checks that only a disk with the kernel's defaults is changed.
func TestEnable(t *testing.T) {
	const rule = `ACTION=="add", KERNEL=="sd*", ATTR{queue/scheduler}="mq-deadline"`
	for _, tc := range []struct {
		what, disk, scheduler string
		queues                int
		file, text            string
		want                  Mechanism
		ours                  bool
	}{
		{"SATA", "sda", "[mq-deadline] none", 1, "", "", BFQ, true},
		{"virtio", "vda", "[none] mq-deadline", 2, "", "", BFQ, true},
		{"NVMe", "nvme0n1", "[none] mq-deadline", 4, "", "", IOCost, true},
		{"no queues", "pmem0", "none", 0, "", "", None, false},
		{"the operator's BFQ", "sda", "mq-deadline [bfq] none", 1, "", "", BFQ, false},
		{"the operator's none", "sda", "[none] mq-deadline", 1, "", "", None, false},
		{"the operator's kyber", "nvme0n1", "none [kyber]", 4, "", "", None, false},
		{"the operator's io.cost", "sda", "[mq-deadline] none", 1, costQoSFile, "8:0 enable=1 ctrl=auto", IOCost, false},
		{"io.cost switched off", "nvme0n1", "[none]", 4, costQoSFile, "8:0 enable=0 ctrl=auto", None, false},
		{"io.cost of another disk", "sda", "[mq-deadline] none", 1, costQoSFile, "18:0 enable=1 ctrl=auto", BFQ, true},
		{"a rule for the default", "sda", "[mq-deadline] none", 1, "etc/udev/rules.d/60-io.rules", rule, None, false},
		{"a rule in a comment", "sda", "[mq-deadline] none", 1, "etc/udev/rules.d/60-io.rules", "# " + rule, BFQ, true},
	} {
		t.Run(tc.what, func(t *testing.T) {
			s := newFakeSystem(t)
			s.addDisk(tc.disk, tc.scheduler, tc.queues)
			if tc.file != "" {
				s.put(tc.file, tc.text)
			}
			before := s.Read(tc.disk)
			for range 2 { // as at a restart of the agent
				if ours, err := s.enable(tc.disk, tc.want); ours != tc.ours || err != nil && !errors.Is(err, errs.Conflict) {
					t.Errorf("got ours=%v and %v, want %v", ours, err, tc.ours)
				}
			}
			if got := readText(s.path("sys/block", tc.disk, "queue/iosched/low_latency")); (got == "0") != (tc.ours && tc.want == BFQ) {
				t.Errorf("low_latency is %s", got)
			}
			restored, err := s.Restore(s.record)
			if after := s.Read(tc.disk); err != nil || (len(restored) == 1) != tc.ours || after.Scheduler != before.Scheduler ||
				after.Mechanism() != before.Mechanism() {
				t.Errorf("Restore returned %v and %v, and left %+v; want %+v", restored, err, after, before)
			}
			s.enable(tc.disk, tc.want) // Restore is no choice of the operator
		})
	}
}

// TestOperatorUndoes checks that an operator who sets the default scheduler again keeps it until the next boot.
func TestOperatorUndoes(t *testing.T) {
	s := newFakeSystem(t)
	s.addDisk("sda", "[mq-deadline] none", 1)
	s.enable("sda", BFQ)
	s.put("sys/block/sda/queue/scheduler", "[mq-deadline] bfq none")
	s.enable("sda", None)
	s.put("proc/sys/kernel/random/boot_id", "second")
	s.enable("sda", BFQ)
}

// TestEnableFails checks that a change that can't be recorded is undone.
func TestEnableFails(t *testing.T) {
	s := newFakeSystem(t)
	s.addDisk("sda", "[mq-deadline] none", 1)
	s.record = s.path("sys/block/sda/dev/disks.json") // below a file
	s.enable("sda", None)
}

// TestEnableIsKilled checks that the next agent process completes a change that was cut short, and knows it as its own.
func TestEnableIsKilled(t *testing.T) {
	s := newFakeSystem(t)
	s.addDisk("sda", "[mq-deadline] none", 1)
	const lowLatency = "sys/block/sda/queue/iosched/low_latency"
	if err := errors.Join(os.Remove(s.path(lowLatency)), syscall.Mkfifo(s.path(lowLatency), 0o600)); err != nil {
		t.Fatal(err)
	}
	var first sync.WaitGroup
	first.Go(func() { _, _, _ = s.Enable(s.Read("sda"), s.record) }) // blocks at the pipe
	testenv.Until(t, "the scheduler is set", func() bool { return s.Read("sda").Mechanism() == BFQ })
	atKill := readText(s.record)
	readText(s.path(lowLatency))
	first.Wait()
	if err := errors.Join(os.Remove(s.path(lowLatency)), os.WriteFile(s.record, []byte(atKill), 0o600)); err != nil {
		t.Fatal(err)
	}
	s.put(lowLatency, "1")
	if ours, _ := s.enable("sda", BFQ); !ours || readText(s.path(lowLatency)) != "0" {
		t.Errorf("got ours=%v, and low_latency is %s", ours, readText(s.path(lowLatency)))
	}
}

// TestCompleteWeights checks the weights against those that systemd 252 writes, and that one set by hand stays.
func TestCompleteWeights(t *testing.T) {
	s := newFakeSystem(t)
	units := map[string][3]string{ // io.weight, and io.bfq.weight before and after
		"master": {"10000", "100", "1000"}, "agent": {"1000", "100", "181"}, "tasks": {"100", "100", "100"}, "own": {"1000", "7", "7"},
	}
	for unit, w := range units {
		s.put("sys/fs/cgroup/x.slice/"+unit+"/io.weight", "default "+w[0]+"\n")
		s.put("sys/fs/cgroup/x.slice/"+unit+"/io.bfq.weight", "default "+w[1]+"\n")
	}
	if err := s.CompleteWeights("x.slice"); err != nil {
		t.Fatal(err)
	}
	for unit, w := range units {
		if got := readText(s.path("sys/fs/cgroup/x.slice", unit, "io.bfq.weight")); got != "default "+w[2] {
			t.Errorf("%s has %q, want %s", unit, got, w[2])
		}
	}
}

// TestBelow checks that a volume of LVM on a partition, a whole disk and a loop device leads to the two disks.
func TestBelow(t *testing.T) {
	s := newFakeSystem(t)
	for _, name := range []string{"sda", "sdb", "loop0"} {
		s.addDisk(name, "[none]", 1)
	}
	s.put("sys/block/sda/sda2/partition", "2\n")
	slaves := s.path("sys/block/dm-0/slaves")
	if err := errors.Join(os.MkdirAll(slaves, 0o755), os.Symlink("../../sda/sda2", slaves+"/sda2"), os.Symlink("../../sdb", slaves+"/sdb"),
		os.Symlink("../../loop0", slaves+"/loop0")); err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, d := range s.below(s.path("sys/block/dm-0")) {
		names = append(names, d.Name)
	}
	if got := strings.Join(names, " "); got != "sda sdb" {
		t.Errorf("got %q, want sda sdb", got)
	}
}

// TestNumber checks that the error does not reveal whether a path exists.
func TestNumber(t *testing.T) {
	_, exists := Number("/dev/null")
	_, missing := Number("/dev/nope")
	if !errors.Is(exists, errs.Invalid) || strings.Replace(exists.Error(), "null", "nope", 1) != fmt.Sprint(missing) {
		t.Errorf("got %v and %v", exists, missing)
	}
}

// TestStackedDevices has LVM on a mirror of two partitions, and a disk of a SAN with two paths.
func TestStackedDevices(t *testing.T) {
	s := newFakeSystem(t)
	link := func(target, name string) {
		if err := errors.Join(os.MkdirAll(filepath.Dir(s.path(name)), 0o755), os.Symlink(s.path("sys/block", target), s.path(name))); err != nil {
			t.Fatal(err)
		}
	}
	add := func(name, number string, queues int, lower ...string) {
		s.addDisk(name, "none", queues)
		s.put("sys/block/"+name+"/dev", number)
		link(name, "sys/dev/block/"+number)
		for _, l := range lower {
			link(l, "sys/block/"+name+"/slaves/"+filepath.Base(l))
		}
	}
	for i, name := range []string{"sda", "sdb", "sdc", "sdd"} {
		add(name, fmt.Sprint("8:", 16*i), 1)
		s.put("sys/block/"+name+"/"+name+"1/partition", "1")
	}
	add("md0", "9:0", 0, "sda/sda1", "sdb/sdb1")
	add("dm-0", "253:0", 0, "md0")
	add("dm-1", "253:1", 1, "sdc", "sdd")
	for number, want := range map[string]string{
		"8:0": "{false []} [sda]", "9:0": "{false [8:0 8:16]} [sda sdb]", "253:0": "{true []} [sda sdb]", "253:1": "{false []} [dm-1]",
	} {
		var names []string
		for _, d := range s.below(s.path("sys/dev/block", number)) {
			names = append(names, d.Name)
		}
		if layer, _ := s.layer(number); fmt.Sprint(layer, names) != want {
			t.Errorf("%s is %v on %v, want %s", number, layer, names, want)
		}
	}
}
