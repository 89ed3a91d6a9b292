package main

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"time"
)

// bootSector is x86 code that makes QEMU exit with bootSectorExitCode as soon as the BIOS runs it:
// mov al,0x20; mov dx,0x501; out dx,al; hlt; jmp to the hlt.
var bootSector = []byte{0xb0, 0x20, 0xba, 0x01, 0x05, 0xee, 0xf4, 0xeb, 0xfd}

const (
	bootSectorExitCode = 0x20<<1 | 1 // QEMU's isa-debug-exit device turns the value v into exit code v<<1 | 1
	floppySize         = 1440 << 10
)

// kvmWorks reports whether KVM can run a guest here. It isn't enough that /dev/kvm
// exists: on a host that is itself a VM, a virtual CPU may fail, or be a thousand times
// slower than emulation. So kvmWorks runs a boot sector in emulation and then with KVM,
// which must not take much longer.
func kvmWorks(ctx context.Context) (bool, error) {
	if _, err := os.Stat("/dev/kvm"); err != nil {
		return false, nil
	}
	start := time.Now()
	if err := boot(ctx, "tcg"); err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second+3*time.Since(start))
	defer cancel()
	return boot(ctx, "kvm") == nil, nil
}

// boot runs bootSector in QEMU and waits for QEMU to exit. accel is "kvm", or "tcg" for emulation.
func boot(ctx context.Context, accel string) error {
	floppy, err := os.CreateTemp("", "mezzo-boot")
	if err != nil {
		return err
	}
	defer os.Remove(floppy.Name())
	defer floppy.Close()
	sector := make([]byte, floppySize)
	copy(sector, bootSector)
	sector[510], sector[511] = 0x55, 0xaa // boot signature
	if _, err := floppy.Write(sector); err != nil {
		return err
	}
	err = exec.CommandContext(ctx, qemu, "-accel", accel, "-machine", "pc", "-m", "16", "-nodefaults", "-display", "none",
		"-drive", "if=floppy,format=raw,readonly=on,file="+escape(floppy.Name()), "-device", "isa-debug-exit,iobase=0x501,iosize=2").Run()
	var exit *exec.ExitError
	if errors.As(err, &exit) && exit.ExitCode() == bootSectorExitCode {
		return nil
	}
	return errors.Join(err, errors.New("the boot sector did not run"))
}
