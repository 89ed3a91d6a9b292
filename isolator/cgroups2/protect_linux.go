package cgroups2

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"mezzo/internal/hostchange"
	"mezzo/isolator/internal/kfile"
)

// daemonMinBytes is the memory of each daemon that the kernel never reclaims. The packaged units have the same value.
const daemonMinBytes = 128 << 20

// Protect carries the protection of memory through the cgroups above c.Root, which belong to systemd. It sets memory.low of each
// to offeredBytes. The slice also gets memory.min for the agent, the master and a private containerd. If systemContainerd is set,
// containerd.service and its slice get memory.min too.
//
// Protect never lowers a value, and its changes last until the next boot. It does nothing on a machine without systemd.
func (c Config) Protect(ctx context.Context, offeredBytes int64, systemContainerd bool) error {
	if c.Top != "" {
		return nil
	}
	var err error
	unit := filepath.Dir(c.Root)
	for dir := unit; dir != cgroupRoot; dir = filepath.Dir(dir) {
		minBytes := int64(3 * daemonMinBytes)
		if dir == unit {
			minBytes = 0
		}
		err = errors.Join(err, raiseProtection(ctx, dir, offeredBytes, minBytes))
	}
	service := filepath.Join(cgroupRoot, "system.slice", "containerd.service")
	if _, missing := os.Stat(service); systemContainerd && missing == nil {
		err = errors.Join(err, raiseProtection(ctx, filepath.Dir(service), 0, daemonMinBytes), raiseProtection(ctx, service, 0, daemonMinBytes))
	}
	return err
}

// raiseProtection raises memory.low and memory.min of the unit with the cgroup dir. It goes through systemd, which would overwrite
// the files at its next reload.
func raiseProtection(ctx context.Context, dir string, lowBytes, minBytes int64) error {
	var properties []string
	for _, p := range []struct {
		file, property string
		bytes          int64
	}{{"memory.low", "MemoryLow", lowBytes}, {"memory.min", "MemoryMin", minBytes}} {
		if readLimit(dir, p.file) < uint64(p.bytes)/uint64(os.Getpagesize())*uint64(os.Getpagesize()) {
			properties = append(properties, p.property+"="+strconv.FormatInt(p.bytes, 10))
		}
	}
	if len(properties) == 0 {
		return nil
	}
	return hostchange.Host.SetProperties(ctx, filepath.Base(dir), properties...)
}

// readLimit returns the number in a file of a cgroup. "max" is the largest number, and a file that can't be read is 0.
func readLimit(dir, file string) uint64 {
	data, err := os.ReadFile(filepath.Join(dir, file))
	if err != nil {
		return 0
	}
	n, isNumber, err := kfile.Limit(data)
	if err == nil && !isNumber {
		return 1<<64 - 1
	}
	return n
}

// Weaknesses returns what keeps the agent with that work directory from protecting reservations of memory. It reads the values that
// are in force, and changes nothing. ok is false if the agent has no cgroup yet.
func Weaknesses(workDir string) (found []string, ok bool) {
	name := agentName(workDir)
	underSystemd, _ := filepath.Glob(filepath.Join(cgroupRoot, "*.slice", holderUnit, "tasks", name))
	root := append(underSystemd, filepath.Join(cgroupRoot, "mezzo", "tasks", name))[0]
	if _, err := os.Stat(root); err != nil {
		return nil, false
	}
	if readLimit(root, memoryMaxFile) == 1<<64-1 {
		found = append(found, "all tasks together have no cap on memory")
	}
	reserved := readLimit(root, "memory.low")
	for dir := filepath.Dir(root); len(dir) > len(cgroupRoot); dir = filepath.Dir(dir) {
		if low := readLimit(dir, "memory.low"); low < reserved {
			found = append(found, fmt.Sprintf("tasks have reserved %s, but memory.low of %s is %s", bytesText(reserved), dir, bytesText(low)))
		}
	}
	if _, err := os.ReadFile(filepath.Join(root, "memory.pressure")); err != nil {
		found = append(found, "the kernel does not measure stalls (psi=1), so the agent lends only unreserved capacity")
	}
	if line, _ := os.ReadFile("/proc/cmdline"); strings.Contains(string(line), "nosocket") || strings.Contains(string(line), "nokmem") {
		found = append(found, "the memory of sockets counts for no task (remove nosocket and nokmem from cgroup.memory=)")
	}
	if _, err := os.Stat(filepath.Join(root, "memory.reclaim")); err != nil {
		found = append(found, "the kernel has no memory.reclaim (Linux 5.19)")
	}
	return found, true
}
