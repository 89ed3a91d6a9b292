package cgroups2

import (
	"testing"

	"mezzo/isolator"
	"mezzo/isolator/disks"
)

// TestIOWeights checks that both weights follow the CPU request within their ranges, and that a task can't raise them.
func TestIOWeights(t *testing.T) {
	for _, tc := range []struct {
		limits    isolator.Limits
		wanted    int64
		cpus      int
		cost, bfq string
	}{
		{isolator.Limits{CPURequestMilli: 500}, 0, 4, "50", "50"},
		{isolator.Limits{CPURequestMilli: 500}, 250, 4, "25", "25"},
		{isolator.Limits{CPURequestMilli: 500}, 1000, 4, "50", "50"},
		{isolator.Limits{CPURequestMilli: 32_000}, 0, 64, "3200", "500"},
		{isolator.Limits{CPURequestMilli: 1}, 0, 64, "1", "1"},
		{isolator.Limits{CPURequestMilli: maxCPUMilli}, 0, 4, "10000", "1000"},
		{isolator.Limits{CPURequestMilli: 4000, Revocable: true}, 0, 4, "1", "1"},
	} {
		got := ioWeights("default", tc.limits, tc.wanted, Host{CPUs: tc.cpus})
		if got[0].Value != "default "+tc.cost || got[1].Value != "default "+tc.bfq {
			t.Errorf("%+v: got %v", tc, got)
		}
	}
}

// TestParseIOStat checks that a request counts once, although it passes a volume of LVM and a disk.
func TestParseIOStat(t *testing.T) {
	const stat = "253:0 rbytes=100 wbytes=200 rios=1 wios=2 dbytes=0 dios=0\n" +
		"7:0 8:0 rbytes=100 wbytes=200 rios=1 wios=2 dbytes=9 dios=9 cost.usage=5\n" + // 6.1 prints no line end for an unused device
		"8:16 rbytes=1000 wbytes=0 rios=4 wios=0 dbytes=0 dios=0\n"
	var u isolator.Usage
	parseIOStat([]byte(stat), func(device []byte) disks.Layer { return disks.Layer{Forwards: device[0] != '8'} }, &u)
	if want := (isolator.Traffic{Measured: true, InBytes: 1100, OutBytes: 200}); u.IO.Traffic != want || u.IO.Calls != 7 {
		t.Errorf("got %+v, want %+v and 7 calls", u.IO, want)
	}
	if parseIOStat(nil, nil, &u); u.IO.Measured {
		t.Error("I/O counts as measured without io.stat")
	}
}

// TestIOStatOfMirror has LVM on RAID 1, whose disks also have plain partitions.
func TestIOStatOfMirror(t *testing.T) {
	layers := map[string]disks.Layer{"253:0": {Forwards: true}, "9:0": {Members: []string{"259:0", "259:1"}}}
	const first, second = "259:0 rbytes=100 wbytes=200 rios=1 wios=2\n", "259:1 rbytes=0 wbytes=200 rios=0 wios=2\n"
	for name, stat := range map[string]string{
		"a volume":          first + second + "9:0 rbytes=100 wbytes=200 rios=1 wios=2\n253:0 rbytes=100 wbytes=200 rios=1 wios=2\n",
		"a plain partition": "9:0 rbytes=0 wbytes=0 rios=0 wios=0\n" + first,
	} {
		var u isolator.Usage
		data := []byte(stat)
		allocations := testing.AllocsPerRun(1, func() { parseIOStat(data, func(device []byte) disks.Layer { return layers[string(device)] }, &u) })
		if u.IO.InBytes != 100 || u.IO.OutBytes != 200 || u.IO.Calls != 3 || allocations > 0 {
			t.Errorf("%s: got %+v, with %v allocations", name, u.IO, allocations)
		}
	}
}
