package cores

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	specs "github.com/opencontainers/runtime-spec/specs-go"
)

// Host is the directory that has sys and proc. Only tests use another one than "/".
type Host string

func (h Host) path(format string, args ...any) string {
	return filepath.Join(string(h), fmt.Sprintf(format, args...))
}

// ReadSet returns the list of CPUs in a file.
func ReadSet(path string) (Set, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return Parse(string(data))
}

// Online returns the CPUs that are online.
func (h Host) Online() (Set, error) { return ReadSet(h.path("sys/devices/system/cpu/online")) }

// Machine reads the machine's cores. allowed is as for Describe.
func (h Host) Machine(allowed Set) (Machine, error) {
	online, err := h.Online()
	if err != nil {
		return Machine{}, err
	}
	isolated, err := ReadSet(h.path("sys/devices/system/cpu/isolated"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Machine{}, err
	}
	nodeOf := map[int]int{} // empty if the kernel has no NUMA
	nodes, _ := ReadSet(h.path("sys/devices/system/node/online"))
	for _, node := range nodes {
		cpus, err := ReadSet(h.path("sys/devices/system/node/node%d/cpulist", node))
		if err != nil {
			return Machine{}, err
		}
		for _, cpu := range cpus {
			nodeOf[cpu] = node
		}
	}
	var all []Core
	for rest := online; len(rest) > 0; {
		siblings, err := ReadSet(h.path("sys/devices/system/cpu/cpu%d/topology/thread_siblings_list", rest[0]))
		if err != nil {
			return Machine{}, err
		}
		c := Core{CPUs: Union(rest[:1], siblings.Intersect(rest)), Node: nodeOf[rest[0]]}
		all, rest = append(all, c), rest.Minus(c.CPUs)
	}
	return Describe(all, isolated, allowed), nil
}

// nvidiaMajor is the major number of the files /dev/nvidiaN, which sysfs does not list.
const nvidiaMajor = 195

// NodesOf returns the NUMA node of each device that some rules allow. It leaves out those that have none, such as /dev/null.
func (h Host) NodesOf(rules []specs.LinuxDeviceCgroup) (nodes []int) {
	for _, r := range rules {
		if !r.Allow || r.Major == nil || r.Minor == nil {
			continue
		}
		link := h.path("sys/dev/char/%d:%d", *r.Major, *r.Minor)
		if r.Type == "b" {
			link = h.path("sys/dev/block/%d:%d", *r.Major, *r.Minor)
		} else if *r.Major == nvidiaMajor {
			link = h.nvidiaDevice(*r.Minor)
		}
		if node := nodeAbove(link); node >= 0 {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// nvidiaDevice returns the path in sysfs of the GPU with a minor number, or "".
func (h Host) nvidiaDevice(minor int64) string {
	files, _ := filepath.Glob(h.path("proc/driver/nvidia/gpus/*/information"))
	for _, file := range files {
		text, _ := os.ReadFile(file) // Without it, the GPU has no known node.
		for line := range strings.Lines(string(text)) {
			if value, ok := strings.CutPrefix(line, "Device Minor:"); ok && strings.TrimSpace(value) == strconv.FormatInt(minor, 10) {
				return h.path("sys/bus/pci/devices/%s", filepath.Base(filepath.Dir(file)))
			}
		}
	}
	return ""
}

// nodeAbove returns the NUMA node of the device that a link in sysfs leads to, or of the nearest one above it. -1 means none.
func nodeAbove(link string) int {
	dir, err := filepath.EvalSymlinks(link)
	for ; err == nil && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		text, _ := os.ReadFile(filepath.Join(dir, "numa_node"))
		if node, err := strconv.Atoi(strings.TrimSpace(string(text))); err == nil && node >= 0 {
			return node
		}
	}
	return -1
}
