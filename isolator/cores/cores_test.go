package cores

import (
	"fmt"
	"math/bits"
	"os"
	"path/filepath"
	"slices"
	"testing"

	specs "github.com/opencontainers/runtime-spec/specs-go"
	"pgregory.net/rapid"
)

func set(list string) Set {
	s, err := Parse(list)
	if err != nil {
		panic(err)
	}
	return s
}

func TestParse(t *testing.T) {
	for text, want := range map[string]string{"": "", "\n": "", "0\n": "0", "8,0-3,2": "0-3,8", "1,2,4-4": "1-2,4"} {
		if got := set(text).String(); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
	for _, text := range []string{"a", "3-1", "-1", "0--1", "1-", "0-8192", "0-99999999999"} {
		if s, err := Parse(text); err == nil {
			t.Errorf("%q: got %v, want an error", text, s)
		}
	}
}

// server returns cores that are numbered as on most x86 servers: first one thread of each core, then the next.
func server(nodes, coresPerNode, threads int) (all []Core) {
	n := nodes * coresPerNode
	for i := range n {
		c := Core{Node: i / coresPerNode}
		for thread := range threads {
			c.CPUs = append(c.CPUs, i+thread*n)
		}
		all = append(all, c)
	}
	return all
}

var everything = set("0-1023")

func TestOffer(t *testing.T) {
	hybrid := []Core{{CPUs: set("0-1")}, {CPUs: set("2-3")}, {CPUs: set("4-5")}, {CPUs: set("6")}, {CPUs: set("7")}}
	oneOffline := append(server(1, 4, 2)[:3], Core{CPUs: set("3")})
	for _, tt := range []struct {
		name     string
		machine  Machine
		cpuMilli int64
		want     string // the count, the cost, and the CPUs that always stay shared
	}{
		{"one CPU", Describe(server(1, 1, 1), nil, everything), 1000, "0 0 0"},
		{"one core", Describe(server(1, 1, 2), nil, everything), 2000, "0 0 0-1"},
		{"two CPUs", Describe(server(1, 2, 1), nil, everything), 2000, "1 1000 0"},
		{"two nodes", Describe(server(2, 2, 2), nil, everything), 8000, "3 2000 0,4"},
		{"256 CPUs", Describe(server(2, 64, 2), nil, everything), 256_000, "124 2000 0-3,128-131"},
		{"understated", Describe(server(2, 2, 2), nil, everything), 5000, "2 2000 0,4"},
		{"overstated", Describe(server(2, 2, 2), nil, everything), 20_000, "3 5000 0,4"},
		{"no CPUs offered", Describe(server(2, 2, 2), nil, everything), 0, "0 2000 0,4"},
		{"efficiency cores", Describe(hybrid, nil, everything), 8000, "2 2000 0-1,6-7"},
		{"a thread is offline", Describe(oneOffline, nil, everything), 7000, "2 2000 0,3-4"},
		{"isolcpus", Describe(server(1, 4, 1), set("3"), everything), 3000, "2 1000 0"},
		{"a cpuset above has half a core", Describe(server(1, 4, 2), nil, set("1-3,5-6")), 5000, "1 2000 0-1,3-5,7"},
	} {
		count, cost := tt.machine.Offer(tt.cpuMilli)
		if got := fmt.Sprint(count, cost, tt.machine.All.Minus(cpusOf(tt.machine.Cores))); got != tt.want {
			t.Errorf("%s: got %s, want %s", tt.name, got, tt.want)
		}
	}
}

func TestChoose(t *testing.T) {
	m := Describe(server(2, 4, 2), nil, everything) // node 0 can give the cores 1 to 3, and node 1 the cores 4 to 7
	for _, tt := range []struct {
		r    Request
		want string
	}{
		{Request{Count: 1}, "1,9"},
		{Request{Count: 4}, "4-7,12-15"},
		{Request{Count: 5}, "1-5,9-13"},
		{Request{Count: 8}, ""},
		{Request{Count: 1, Near: []int{1}}, "4,12"},
		{Request{Count: 4, Near: []int{0}}, "4-7,12-15"},
		{Request{Count: 5, Near: []int{0, 1, 1}}, "1,4-7,9,12-15"},
		{Request{Count: 1, Named: set("1,10")}, "3,11"},
		{Request{Count: 2, Busy: set("4-5,12-13")}, "6-7,14-15"},
	} {
		if got, _ := m.Choose(tt.r); got.String() != tt.want {
			t.Errorf("%+v: got %s, want %s", tt.r, got, tt.want)
		}
	}
}

func TestShared(t *testing.T) {
	m := Describe(server(1, 4, 1), nil, everything)
	for _, tt := range []struct {
		own   string
		milli int64
		want  string
	}{{"", 100, "0-1"}, {"0", 4000, "0"}, {"1-2", 1000, "1"}, {"1-2", 1001, "0-1"}, {"2-3", 0, "0-1"}} {
		if got := m.Shared(set("2-3"), set(tt.own), tt.milli); got.String() != tt.want {
			t.Errorf("%+v: got %s", tt, got)
		}
	}
}

// drawCores returns the online cores of a machine with 1 to 256 CPUs, of which some may be offline.
func drawCores(t *rapid.T) (online []Core) {
	nodes, threads := rapid.IntRange(1, 8).Draw(t, "nodes"), rapid.SampledFrom([]int{1, 2, 4}).Draw(t, "threads")
	offline := Union(rapid.SliceOfN(rapid.IntRange(1, 64), 0, 6).Draw(t, "offline"))
	for _, c := range server(nodes, rapid.IntRange(1, 256/nodes/threads).Draw(t, "cores per node"), threads) {
		if c.CPUs = c.CPUs.Minus(offline); len(c.CPUs) > 0 {
			online = append(online, c)
		}
	}
	return online
}

// TestRandomHistories starts and ends tasks as a master would, which knows only the numbers of an offer.
func TestRandomHistories(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		online := drawCores(t)
		m := Describe(online, nil, everything)
		cpus := int64(len(m.All))
		offered := rapid.OneOf(rapid.Just(1000*cpus), rapid.Int64Range(0, 4000*cpus)).Draw(t, "offered")
		free, cost := m.Offer(offered)
		unpaid := offered // what the master may give to the tasks on the shared cores
		var held []Set
		for range 20 {
			if free == 0 || rapid.IntRange(0, 2).Draw(t, "step") == 0 {
				if len(held) > 0 {
					count := len(held[0]) / len(m.Cores[0].CPUs)
					held, free, unpaid = held[1:], free+count, unpaid+int64(count)*cost
				}
				continue
			}
			r := Request{
				Count: rapid.IntRange(1, free).Draw(t, "count"), Busy: Union(held...),
				Near: rapid.SliceOfN(rapid.IntRange(0, 7), 0, 2).Draw(t, "near"), Named: Union(rapid.SliceOf(rapid.IntRange(0, 255)).Draw(t, "named")),
			}
			got, ok := m.Choose(r)
			if !ok || got.Overlaps(r.Busy) {
				t.Fatalf("%+v: got %v and %t", r, got, ok)
			}
			checkChoice(t, m, online, r, got)
			held, free, unpaid = append(held, got), free-r.Count, unpaid-int64(r.Count)*cost
			shared := int64(len(m.Shared(Union(held...), nil, 0)))
			// A reservation is worth a CPU, or that part of one which it was worth without exclusive cores.
			if unpaid < 0 || shared == 0 || unpaid*cpus > shared*max(offered, 1000*cpus) {
				t.Fatalf("%d CPUs are shared, and tasks may reserve %d/1000 on them", shared, unpaid)
			}
		}
	})
}

// checkChoice compares a choice with a naive model, which tries every subset of the NUMA nodes.
func checkChoice(t *rapid.T, m Machine, online []Core, r Request, got Set) {
	var count int
	var used, near uint
	for _, c := range online {
		if common := c.CPUs.Intersect(got); len(common) == len(c.CPUs) {
			count, used = count+1, used|1<<c.Node
		} else if len(common) > 0 {
			t.Fatalf("%v has a part of the core %v", got, c.CPUs)
		}
	}
	var free [8]int
	for _, c := range m.Cores {
		if !c.CPUs.Overlaps(r.Busy) {
			free[c.Node]++
		}
	}
	for _, node := range r.Near {
		near |= 1 << node
	}
	if count != r.Count || got.Has(0) {
		t.Fatalf("%+v: got %d cores, %v", r, count, got)
	}
	for nodes := range uint(256) {
		sum := 0
		for node, n := range free {
			sum += n * int(nodes>>node&1)
		}
		size := bits.OnesCount(nodes)
		if sum < r.Count || size > bits.OnesCount(used) {
			continue
		}
		fewer, nearer := size < bits.OnesCount(used), nodes&near != 0 && used&near == 0
		fuller := size == 1 && near == 0 && sum < free[bits.TrailingZeros(used)]
		if fewer || nearer || fuller {
			t.Fatalf("%+v with %v free: got the nodes %b, but %b are better", r, free, used, nodes)
		}
	}
}

// TestSysfs reads files like those of a server whose CPU 7 is offline, with an NVMe disk and one of NVIDIA's GPUs.
func TestSysfs(t *testing.T) {
	root := t.TempDir()
	files := map[string]string{
		"sys/devices/system/cpu/online": "0-6", "sys/devices/system/cpu/isolated": "", "sys/devices/system/node/online": "0-2",
		"sys/devices/system/node/node0/cpulist": "0-1,4-5", "sys/devices/system/node/node1/cpulist": "2-3,6",
		"sys/devices/system/node/node2/cpulist": "", // it has only memory
		"sys/devices/pci80/numa_node":           "1", "sys/devices/pci80/nvme/nvme0n1/dev": "259:0",
		"sys/devices/virtual/mem/null/dev": "1:3", "sys/bus/pci/devices/0000:3b:00.0/numa_node": "0",
		"proc/driver/nvidia/gpus/0000:3b:00.0/information": "Model: \t\t Tesla T4\nDevice Minor: \t 2",
		"sys/dev/block/.": "", "sys/dev/char/.": "",
	}
	for cpu, siblings := range []string{"0,4", "1,5", "2,6", "3"} {
		files[fmt.Sprintf("sys/devices/system/cpu/cpu%d/topology/thread_siblings_list", cpu)] = siblings
	}
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	for name, text := range files {
		must(os.MkdirAll(filepath.Join(root, filepath.Dir(name)), 0o755))
		if filepath.Base(name) != "." {
			must(os.WriteFile(filepath.Join(root, name), []byte(text+"\n"), 0o644))
		}
	}
	must(os.Symlink("../../devices/pci80/nvme/nvme0n1", root+"/sys/dev/block/259:0"))
	must(os.Symlink("../../devices/virtual/mem/null", root+"/sys/dev/char/1:3"))

	m, err := Host(root).Machine(everything)
	if got, want := fmt.Sprint(m, err), "{0-6 0-6 [{1,5 0} {2,6 1}]} <nil>"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	allow := func(kind string, major, minor int64) specs.LinuxDeviceCgroup {
		return specs.LinuxDeviceCgroup{Allow: true, Type: kind, Major: &major, Minor: &minor}
	}
	rules := []specs.LinuxDeviceCgroup{{}, allow("c", 1, 3), allow("b", 259, 0), allow("c", 195, 2), allow("c", 195, 255)}
	if got := Host(root).NodesOf(rules); !slices.Equal(got, []int{1, 0}) {
		t.Errorf("the devices are on the nodes %v, want 1 and 0", got)
	}
}
