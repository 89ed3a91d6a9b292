package cgroups2

import (
	"fmt"
	"os"

	"github.com/containerd/cgroups/v3"

	"mezzo/api/errs"
	"mezzo/isolator/node"
)

// Probe detects the properties of this machine that cgroup settings depend on. If the machine is not
// in pure cgroups v2 mode, or lacks a required controller, the error explains how to fix that.
func Probe() (Host, error) {
	if err := requireUnified(cgroups.Mode()); err != nil {
		return Host{}, err
	}
	h, err := readHost(os.DirFS(cgroupRoot), os.DirFS("/proc"), os.DirFS("/sys"))
	if err != nil {
		return Host{}, fmt.Errorf("probe cgroups: %w", err)
	}
	machine, err := node.Read(os.DirFS("/proc")) // runtime.NumCPU would count only the CPUs on which the agent may run
	if err != nil {
		return Host{}, fmt.Errorf("probe cgroups: %w", err)
	}
	h.CPUs = machine.CPUs
	h.PageBytes = int64(os.Getpagesize())
	return h, nil
}

// requireUnified returns an error unless mode is pure cgroups v2 (the unified hierarchy).
func requireUnified(mode cgroups.CGMode) error {
	var found string
	switch mode {
	case cgroups.Unified:
		return nil
	case cgroups.Legacy:
		found = "cgroups v1"
	case cgroups.Hybrid:
		found = "cgroups v1 with v2 beside them (hybrid)"
	default:
		found = "no cgroups at " + cgroupRoot
	}
	return fmt.Errorf("this machine has %s, but only cgroups v2 can limit containers: "+
		"boot with systemd.unified_cgroup_hierarchy=1 on the kernel command line, "+
		"or run the agent with --isolation=none to enforce no limits: %w", found, errs.Unsupported)
}
