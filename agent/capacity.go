package agent

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"mezzo/agent/qos/disk"
	"mezzo/agent/volume"
	"mezzo/agent/workdir"
	"mezzo/api/errs"
	"mezzo/api/resources"
)

// machine holds the detected hardware capacity of the host.
type machine struct {
	cpus                int
	memBytes, diskBytes uint64
	devices             map[string]int // by the name of their resource
}

// The agent leaves this much memory and disk to the system, but at most half of what the machine
// has (mesos attributes-resources.md).
const (
	systemMemBytes  = 1 << 30
	systemDiskBytes = 5 << 30
)

const defaultPorts = "ports:[31000-32000]"

// capacity returns the resources that an agent offers, given the value of --resources. If cpus, mem,
// disk or a kind of device is missing there, it is derived from the machine's hardware. Missing ports
// default to defaultPorts. "cpus:0" and "ports:[]" mean none.
//
// Errors: errs.Invalid if flagValue can't be parsed, or has more devices than the machine.
func capacity(flagValue string, m machine) (resources.Resources, error) {
	total, listed, err := resources.ParseWithNames(flagValue, "*")
	if err != nil {
		return resources.Resources{}, fmt.Errorf("resources %q: %w", flagValue, err)
	}
	defaults := map[string]string{
		"cpus":  fmt.Sprintf("cpus:%d", m.cpus),
		"mem":   fmt.Sprintf("mem:%d", minusSystemReserve(m.memBytes, systemMemBytes)>>20),
		"disk":  fmt.Sprintf("disk:%d", minusSystemReserve(m.diskBytes, systemDiskBytes)>>20),
		"ports": defaultPorts,
	}
	for name, n := range m.devices {
		if given := total.Total(name); given%1000 != 0 || given > resources.Scalar(n)*1000 { // in thousandths
			return resources.Resources{}, fmt.Errorf("--resources has %s:%v, but the agent has found %d of these devices: "+
				"give a whole number up to that, or leave it out: %w", name, given, n, errs.Invalid)
		}
		defaults[name] = fmt.Sprintf("%s:%d", name, n)
	}
	for name, text := range defaults {
		if slices.Contains(listed, name) {
			continue
		}
		measured, err := resources.Parse(text, "*")
		if err != nil {
			return resources.Resources{}, fmt.Errorf("parse detected resources: %w", err)
		}
		total = total.Add(measured)
	}
	return total, nil
}

// minusSystemReserve returns total minus the amount reserved for the system, but at least half of
// total.
func minusSystemReserve(total, system uint64) uint64 {
	if total < 2*system {
		return total / 2
	}
	return total - system
}

// diskBytes returns how much of its disk an agent has for tasks. Call it before the checkpoint is opened.
func diskBytes(workDir string) (uint64, error) {
	_, err := os.Lstat(journalPath(workDir))
	// Volumes outlive the checkpoint. The root of the named ones always exists, because it has the disk's ID.
	root := workdir.NamedRoot(workDir)
	kinds, _ := os.ReadDir(filepath.Dir(root))
	named, _ := volume.ListNamed(workDir)
	hasVolumes := len(named) > 0 || slices.ContainsFunc(kinds, func(e fs.DirEntry) bool { return e.Name() != filepath.Base(root) })
	return disk.Capacity(workDir, errors.Is(err, fs.ErrNotExist) && !hasVolumes)
}
