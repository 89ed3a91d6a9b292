package cost

import (
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
)

// countEvents returns a function that tells how often the processes of a host, and all that they start, have passed these
// tracepoints of the kernel. strace can't do that, because the agent itself traces one of its children.
func countEvents(t *testing.T, h *netns.Host, tracepoints ...string) func() int {
	t.Helper()
	var counters []*os.File
	for _, name := range tracepoints {
		attr := unix.PerfEventAttr{Type: unix.PERF_TYPE_TRACEPOINT, Config: tracepointID(t, name), Bits: unix.PerfBitInherit}
		attr.Size = uint32(unsafe.Sizeof(attr))
		for _, thread := range threads(t, h) {
			fd, err := unix.PerfEventOpen(&attr, thread, -1, -1, unix.PERF_FLAG_FD_CLOEXEC)
			if errors.Is(err, unix.ESRCH) {
				continue // the thread has ended
			}
			if err != nil {
				testenv.Skip(t, "perf_event_open: "+err.Error())
			}
			f := os.NewFile(uintptr(fd), name)
			t.Cleanup(func() { f.Close() })
			counters = append(counters, f)
		}
	}
	return func() (sum int) {
		for _, f := range counters {
			var n uint64
			if err := binary.Read(f, binary.NativeEndian, &n); err != nil {
				t.Fatal(err)
			}
			sum += int(n)
		}
		return sum
	}
}

// tracepointID returns the kernel's number for a tracepoint, such as "sched/sched_process_exec".
func tracepointID(t *testing.T, name string) uint64 {
	t.Helper()
	dir := t.TempDir()
	if err := unix.Mount("tracefs", dir, "tracefs", 0, ""); err != nil {
		testenv.Skip(t, "mount tracefs: "+err.Error())
	}
	defer unix.Unmount(dir, unix.MNT_DETACH)
	text, err := os.ReadFile(filepath.Join(dir, "events", name, "id"))
	if err != nil {
		testenv.Skip(t, "the kernel lacks the tracepoint "+name)
	}
	id, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// threads returns the IDs of all threads in the PID namespace of a host.
func threads(t *testing.T, h *netns.Host) (found []int) {
	t.Helper()
	want, err := os.Readlink(h.Path("/proc/1/ns/pid"))
	if err != nil {
		t.Fatal(err)
	}
	dirs, _ := filepath.Glob("/proc/[0-9]*/task/*") // the pattern is valid
	for _, dir := range dirs {
		if namespace, _ := os.Readlink(dir + "/ns/pid"); namespace == want {
			id, _ := strconv.Atoi(filepath.Base(dir))
			found = append(found, id)
		}
	}
	return found
}

// commits returns the number of commits that the bbolt files below a directory of a host have had.
func commits(t *testing.T, h *netns.Host, dir string) (sum int) {
	t.Helper()
	for path := range strings.FieldsSeq(h.Find(dir, "-maxdepth 2 -name '*.db'")) {
		f, err := os.Open(h.Path(path))
		if err != nil {
			t.Fatal(err)
		}
		// The first two pages take turns to store the number of the latest transaction. Source: bbolt's type Meta.
		const offset = 64
		pages := make([]byte, 2*os.Getpagesize())
		_, err = io.ReadFull(f, pages)
		if err := errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
		sum += int(max(binary.NativeEndian.Uint64(pages[offset:]), binary.NativeEndian.Uint64(pages[os.Getpagesize()+offset:])))
	}
	return sum
}

// metricsAddress is where the containerd of addAgent serves its metrics.
const metricsAddress = "127.0.0.1:1338"

var callMetric = regexp.MustCompile(`(?m)^grpc_server_started_total\{grpc_method="(\w+)",grpc_service="[\w.]+\.(\w+)".*\} (\d+)$`)

// containerdCalls returns how often the containerd of a host has been called, by method. It leaves out the agent's pings.
func containerdCalls(h *netns.Host) map[string]int {
	byMethod := map[string]int{}
	for _, m := range callMetric.FindAllStringSubmatch(h.Run("curl", "-sf", "http://"+metricsAddress+"/v1/metrics"), -1) {
		if m[2] != "Version" {
			byMethod[m[2]+"."+m[1]], _ = strconv.Atoi(m[3])
		}
	}
	return byMethod
}

func total(counts map[string]int) (sum int) {
	for _, n := range counts {
		sum += n
	}
	return sum
}
