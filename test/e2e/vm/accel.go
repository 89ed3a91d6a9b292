package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

const qemu = "qemu-system-x86_64"

// accel describes a QEMU accelerator: KVM, or software emulation (TCG).
type accel struct {
	Name         string  // value of QEMU's -accel option
	CPU          string  // value of QEMU's -cpu option
	Kernel       string  // arguments for the kernel's command line
	Slow         float64 // how many times slower than real hardware
	autodetected bool    // chosen automatically, so it may turn out not to work
}

var (
	kvm = accel{Name: "kvm", CPU: "host", Slow: 1}
	// Newer CPU models than Nehalem slow the emulator down more than they help the
	// guest. With norandmaps, libraries are at the same addresses in each process, so the emulator
	// can reuse its translation of them. Small programs then start two to four times as fast.
	tcg = accel{Name: "tcg,thread=multi", CPU: "Nehalem", Kernel: "clocksource=tsc tsc=reliable norandmaps init_on_alloc=0", Slow: 5}
)

// findAccel returns the accelerator that MEZZO_VM_ACCEL names. If the variable is not set, it
// returns KVM if that works on this host, and emulation otherwise.
func (w *workspace) findAccel(ctx context.Context) (accel, error) {
	switch name := os.Getenv("MEZZO_VM_ACCEL"); name {
	case "kvm":
		return kvm, nil
	case "tcg":
		return tcg, nil
	case "":
	default:
		return accel{}, fmt.Errorf("MEZZO_VM_ACCEL=%q, want kvm or tcg", name)
	}
	if broken, err := w.isKVMBroken(); err != nil || broken {
		return tcg, err
	}
	if works, err := kvmWorks(ctx); err != nil {
		return accel{}, err
	} else if !works {
		return tcg, w.markKVMBroken()
	}
	a := kvm
	a.autodetected = true
	return a, nil
}

// kvmBrokenFile returns the path of a marker file which records that KVM cannot run a guest. The
// file contains the host's boot ID, so it is only valid until the next reboot.
//
// Repeating the kvmWorks probe would not replace the marker. The probe runs only a boot sector, and
// nested KVM may pass it but still fail to boot a kernel ("KVM internal error").
func (w *workspace) kvmBrokenFile() string { return filepath.Join(w.cache, "kvm-broken") }

// isKVMBroken reports whether markKVMBroken was called since the host booted.
func (w *workspace) isKVMBroken() (bool, error) {
	mark, err := os.ReadFile(w.kvmBrokenFile())
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	boot, err := os.ReadFile(bootIDFile)
	return bytes.Equal(mark, boot), err
}

func (w *workspace) markKVMBroken() error {
	boot, err := os.ReadFile(bootIDFile)
	if err != nil {
		return err
	}
	return os.WriteFile(w.kvmBrokenFile(), boot, 0o644)
}

const bootIDFile = "/proc/sys/kernel/random/boot_id"
