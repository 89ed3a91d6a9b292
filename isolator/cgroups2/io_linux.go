package cgroups2

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/isolator"
	"mezzo/isolator/disks"
)

// limitIO writes the I/O weights and limits of a container or task group to its domain in dir. On a machine without
// the io controller it does nothing, and fails only if the container asks for a limit.
//
// Errors: errs.Invalid if a limit names a path that is not a disk of this machine; also the errors of apply.
func (i *Isolator) limitIO(dir string, l isolator.Limits, io isolator.IOLimits) error {
	settings := ioWeights("default", l, io.Weight, i.host)
	for _, d := range io.Disks {
		device, err := disks.Number(d.Path)
		if err != nil {
			return err
		}
		settings = append(settings, diskSettings(device, l, d, i.host)...)
	}
	if i.hasIO {
		if err := i.tree.enable(filepath.Dir(dir), "io"); err != nil {
			return classifyMissing(dir, err)
		}
	}
	for _, s := range settings {
		if err := writeLine(dir, s); err != nil && (!s.Optional || !errors.Is(err, errs.Unsupported)) {
			return err
		}
	}
	return nil
}

// liftIOLimits removes all lines from the io.max of dir, so that a container that ends need not wait for its limits.
func liftIOLimits(dir string) error {
	data, err := os.ReadFile(filepath.Join(dir, ioMaxFile))
	for line := range strings.Lines(string(data)) {
		device, _, _ := strings.Cut(line, " ")
		err = errors.Join(err, write(dir, ioMaxFile, ioMaxLine(device, isolator.DiskLimits{})))
	}
	return ignoreGone(err)
}

// writeLine is like writeAndVerify for a file with a line for each device.
func writeLine(dir string, s Setting) error {
	err := write(dir, s.File, s.Value)
	if errors.Is(err, unix.EOPNOTSUPP) { // the disk does not use this file's mechanism
		return fmt.Errorf("%w: %w", errs.Unsupported, err)
	}
	if err != nil {
		return classifyMissing(dir, err)
	}
	path := filepath.Join(dir, s.File)
	got, err := os.ReadFile(path)
	if err != nil {
		return classifyMissing(dir, fmt.Errorf("read back: %w", err))
	}
	if !slices.Contains(strings.Split(string(got), "\n"), s.Value) {
		return fmt.Errorf("set %s to %q: the value read back is %q: %w", path, s.Value, got, errs.Conflict)
	}
	return nil
}
