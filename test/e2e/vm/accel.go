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

// accel is a way for QEMU to run the guest, KVM or emulation, with the settings for it.
type accel struct {
	Name   string
	CPU    string
	Kernel string  // arguments for the kernel's command line
	Slow   float64 // how many times slower than real hardware
	tried  bool    // chosen automatically, so it may turn out not to work
}

var (
	kvm = accel{Name: "kvm", CPU: "host", Slow: 1}
	// Newer CPU models than Nehalem slow the emulator down more than they help the
	// guest.
	tcg = accel{Name: "tcg,thread=multi", CPU: "Nehalem", Kernel: "clocksource=tsc tsc=reliable", Slow: 5}
)

// findAccel returns KVM if it works here, unless MEZZO_VM_ACCEL names one.
func (w *workplace) findAccel(ctx context.Context) (accel, error) {
	switch name := os.Getenv("MEZZO_VM_ACCEL"); name {
	case "kvm":
		return kvm, nil
	case "tcg":
		return tcg, nil
	case "":
	default:
		return accel{}, fmt.Errorf("MEZZO_VM_ACCEL=%q, want kvm or tcg", name)
	}
	if broken, err := w.broken(); err != nil || broken {
		return tcg, err
	}
	if works, err := kvmWorks(ctx); err != nil {
		return accel{}, err
	} else if !works {
		return tcg, w.markBroken()
	}
	a := kvm
	a.tried = true
	return a, nil
}

// brokenMark is a file that says, until this machine restarts, that KVM can't run a
// guest. Nested KVM may run a boot sector and still fail while a kernel boots ("KVM
// internal error").
func (w *workplace) brokenMark() string { return filepath.Join(w.cache, "kvm-broken") }

func (w *workplace) broken() (bool, error) {
	mark, err := os.ReadFile(w.brokenMark())
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	boot, err := os.ReadFile(bootID)
	return bytes.Equal(mark, boot), err
}

func (w *workplace) markBroken() error {
	boot, err := os.ReadFile(bootID)
	if err != nil {
		return err
	}
	return os.WriteFile(w.brokenMark(), boot, 0o644)
}

const bootID = "/proc/sys/kernel/random/boot_id"
