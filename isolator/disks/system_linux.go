package disks

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"mezzo/api/errs"
)

// System is the directory that has a machine's sys, proc, etc and run.
type System string

// Host is this machine.
const Host System = "/"

const costQoSFile = "sys/fs/cgroup/io.cost.qos"

func (s System) path(parts ...string) string {
	return filepath.Join(string(s), filepath.Join(parts...))
}

// readText returns a file without surrounding space, or "" if it can't be read.
func readText(path string) string {
	data, _ := os.ReadFile(path)
	return strings.TrimSpace(string(data))
}

func formatNumber(device uint64) string {
	return fmt.Sprintf("%d:%d", unix.Major(device), unix.Minor(device))
}

// wholeDisk returns the directory in sysfs of a block device, or of its disk if it is a partition.
func wholeDisk(link string) (string, error) {
	dir, err := filepath.EvalSymlinks(link)
	if err == nil && readText(filepath.Join(dir, "partition")) != "" {
		dir = filepath.Dir(dir)
	}
	return dir, err
}

// blockDevice returns the number of the block device at path. ok is false if there is none.
func blockDevice(path string) (number string, ok bool) {
	var st unix.Stat_t
	if unix.Stat(path, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFBLK {
		return "", false
	}
	return formatNumber(st.Rdev), true
}

// Number returns the number, such as "8:0", of the block device at path. For a partition, it is that of the whole disk.
//
// Errors: errs.Invalid. The text is the same for all other kinds of paths, so that a tenant can't explore the host with it.
func Number(path string) (string, error) {
	if number, ok := blockDevice(path); ok {
		if dir, err := wholeDisk(Host.path("sys/dev/block", number)); err == nil {
			return readText(filepath.Join(dir, "dev")), nil
		}
	}
	return "", fmt.Errorf("%.60q is no disk of this agent: remove its I/O limit, or name a device that `lsblk` shows there: %w",
		path, errs.Invalid)
}

// Layer says how a block device passes its requests on to others. The kernel counts such a request for each device that it passes.
type Layer struct {
	// Forwards is true for a device whose requests count once for the devices below it, as those of LVM and loop devices do.
	Forwards bool
	// Members has the numbers of all devices below a RAID array. A request may count for several of them, but once for the array.
	Members []string
}

// layers caches the results of LayerOf.
var layers = struct {
	sync.Mutex
	byNumber map[string]Layer
	seen     map[string]bool
}{byNumber: map[string]Layer{}, seen: map[string]bool{}}

// LayerOf describes the device with a number such as "253:0". It allocates only after it has met a new number.
func LayerOf(number []byte) Layer {
	layers.Lock()
	defer layers.Unlock()
	l, known := layers.byNumber[string(number)]
	if known {
		return l
	}
	if !layers.seen[string(number)] { // it may be the new member of an array
		layers.seen[string(number)] = true
		clear(layers.byNumber)
	}
	if l, known = Host.layer(string(number)); known {
		layers.byNumber[string(number)] = l
	}
	return l
}

func (s System) layer(number string) (l Layer, exists bool) {
	dir, err := filepath.EvalSymlinks(s.path("sys/dev/block", number))
	name := filepath.Base(dir)
	if strings.HasPrefix(name, "md") {
		return Layer{Members: membersOf(dir)}, true
	}
	stacks := slices.ContainsFunc([]string{"dm-", "bcache", "drbd"}, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
	return Layer{Forwards: stacks && !hasQueues(dir) || strings.HasPrefix(name, "loop")}, err == nil
}

// membersOf returns the numbers of all devices below the one with that directory in sysfs.
func membersOf(dir string) (numbers []string) {
	lower, _ := os.ReadDir(filepath.Join(dir, "slaves"))
	for _, e := range lower {
		if member, err := wholeDisk(filepath.Join(dir, "slaves", e.Name())); err == nil {
			numbers = append(append(numbers, readText(filepath.Join(member, "dev"))), membersOf(member)...)
		}
	}
	return numbers
}

// hasQueues reports whether the device with that directory in sysfs schedules requests itself. A multipath device of the device mapper
// does, and its requests pass the schedulers and counters of its paths by.
func hasQueues(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "mq"))
	return err == nil
}

// Under returns the disks that store the directories, sorted by name. It follows partitions, LVM and RAID. A directory
// that does not exist has no disk, nor has one in memory, on a loop device or on a file server.
func (s System) Under(dirs ...string) []Disk {
	var all []Disk
	for _, dir := range dirs {
		if number, ok := deviceOf(dir); ok {
			all = append(all, s.below(s.path("sys/dev/block", number))...)
		}
	}
	slices.SortFunc(all, func(a, b Disk) int { return strings.Compare(a.Name, b.Name) })
	return slices.Compact(all)
}

// deviceOf returns the number of the block device that has the file system of dir.
func deviceOf(dir string) (number string, ok bool) {
	var st unix.Stat_t
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil || unix.Stat(dir, &st) != nil {
		return "", false
	}
	if unix.Major(st.Dev) != 0 {
		return formatNumber(st.Dev), true
	}
	// Btrfs gives its files made-up numbers, so only the mount names the device.
	mounts, _ := mountinfo.GetMounts(mountinfo.ParentsFilter(dir))
	closest := &mountinfo.Info{}
	for _, m := range mounts {
		if len(m.Mountpoint) >= len(closest.Mountpoint) && strings.HasPrefix(dir+"/", strings.TrimSuffix(m.Mountpoint, "/")+"/") {
			closest = m
		}
	}
	return blockDevice(closest.Source)
}

// below returns the disks that store a block device, given its link in sysfs.
func (s System) below(link string) (all []Disk) {
	dir, err := wholeDisk(link)
	if err != nil || strings.HasPrefix(filepath.Base(dir), "loop") {
		return nil
	}
	lower, _ := os.ReadDir(filepath.Join(dir, "slaves"))
	if len(lower) == 0 || hasQueues(dir) {
		return []Disk{s.Read(filepath.Base(dir))}
	}
	for _, e := range lower {
		all = append(all, s.below(filepath.Join(dir, "slaves", e.Name()))...)
	}
	return all
}

// Read returns the settings of the disk with that name. What it can't read stays empty.
func (s System) Read(name string) Disk {
	dir := s.path("sys/block", name)
	queues, _ := os.ReadDir(filepath.Join(dir, "mq"))
	d := Disk{Name: name, Number: readText(filepath.Join(dir, "dev")), Queues: len(queues)}
	d.Scheduler = readText(filepath.Join(dir, "queue/scheduler")) // such as "[mq-deadline] none", or only "none"
	if _, rest, found := strings.Cut(d.Scheduler, "["); found {
		d.Scheduler, _, _ = strings.Cut(rest, "]")
	}
	for line := range strings.Lines(readText(s.path(costQoSFile))) {
		if strings.HasPrefix(line, d.Number+" ") {
			d.CostQoS = strings.TrimSpace(line)
		}
	}
	return d
}

// schedulerRule returns the operator's file of udev rules that sets schedulers, or "". Such a rule is a choice even if it
// selects the kernel's default.
func (s System) schedulerRule() string {
	for _, dir := range []string{"etc", "run"} {
		files, _ := filepath.Glob(s.path(dir, "udev/rules.d/*.rules")) // the pattern is valid
		for _, file := range files {
			for line := range strings.Lines(readText(file)) {
				if rule, _, _ := strings.Cut(line, "#"); strings.Contains(rule, "queue/scheduler") {
					return file
				}
			}
		}
	}
	return ""
}
