package main

import (
	"fmt"
	"log/slog"
	"path/filepath"

	"mezzo/api/errs"
	"mezzo/internal/flags"
	"mezzo/isolator/disks"
)

// ioControl is the value of the agent's --io_control. `mezzo local` lacks the flag, so it never changes a disk.
type ioControl struct{ auto bool }

func (c *ioControl) add(s *flags.Set) {
	text := "off"
	s.Var("io_control",
		"Whether to make the kernel divide busy disks by the tasks' reservations: auto or off. auto switches on BFQ, or "+
			"io.cost for NVMe, for the disks of --work_dir and containerd, unless the operator has configured them. It also slows "+
			"a task above its share of these disks while others wait. off undoes that. `mezzo init` and `mezzo join` set auto.",
		func(v string) error {
			if v != "auto" && v != "off" {
				return fmt.Errorf("want auto or off: %w", errs.Invalid)
			}
			text, c.auto = v, v == "auto"
			return nil
		}, func() string { return text })
}

// diskRecord returns the file in which an agent notes its changes of disks.
func diskRecord(workDir string) string { return filepath.Join(workDir, "meta", "disks.json") }

// apply changes the disks of m as the flag says, and logs the result. A failure only makes isolation weaker.
// It returns the disks on which the agent may slow borrowers.
func (c *ioControl) apply(m *machine, workDir string, log *slog.Logger) []disks.Disk {
	log = log.With("component", "isolator")
	record := diskRecord(workDir)
	if !c.auto || m.cfg.isolation == isolationNone {
		restored, err := disks.Host.Restore(record)
		if len(restored) > 0 {
			log.Info("disks have the kernel's default settings again", "disks", restored)
		}
		if err != nil {
			log.Warn("can't restore the settings of a disk; a reboot does", "err", err)
		}
		return nil
	}
	all := disks.Host.Under(append([]string{workDir}, m.daemon.Dirs()...)...)
	for _, d := range all {
		switch mechanism, ours, err := disks.Host.Enable(d, record); {
		case err != nil:
			log.Warn("one task can slow down all others on this disk: see docs/operation/isolation.md", "disk", d.Name, "why", errs.Text(err))
		case ours:
			log.Info("the agent has switched on I/O weights for this disk; --io_control=off undoes that", "disk", d.Name, "mechanism", mechanism)
		default:
			log.Info("this disk already has I/O weights", "disk", d.Name, "mechanism", mechanism)
		}
	}
	if err := disks.Host.CompleteWeights("mezzo.slice"); err != nil {
		log.Warn("can't give a master on this machine its I/O weight; restarting it does", "err", err)
	}
	return all
}
