package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// size is the number of CPUs and the amount of memory of a guest.
type size struct{ CPUs, MemoryMiB int }

// machine describes one QEMU process and its files. It is either the guest that is booted to create
// a template (a snapshot of a booted guest), or a test node that starts from the template.
type machine struct {
	name  string // unique on this host
	dir   string // directory with the sockets, pid file, console and disks
	ram   string // the file that backs the guest's memory, if its kind resumes from a snapshot
	node  int    // the number of a test node, from 1; 0 for the template
	image image  // provides the kind, the kernel and the initrd
	size  size
	accel accel // QEMU's accelerator and the options that go with it
}

const rootDisk = "disk"

// diskFile returns the path of the named disk of the template or node in dir.
func diskFile(dir, name string) string { return filepath.Join(dir, name+".qcow2") }

// args returns the command line of QEMU.
func (m machine) args() []string {
	k := m.image.kind
	kernel := strings.Join([]string{
		"console=ttyS0 quiet reboot=t panic=-1 psi=1 mitigations=off nowatchdog systemd.show_status=0", k.kernel(m), m.accel.Kernel,
	}, " ")
	args := []string{
		"-name", m.name,
		"-accel", m.accel.Name, "-cpu", m.accel.CPU, "-m", strconv.Itoa(m.size.MemoryMiB) + "M",
		"-nodefaults", "-no-user-config", "-display", "none",
		"-kernel", m.image.kernel(), "-initrd", m.image.initrd(), "-append", kernel,
		"-chardev", "file,id=console,path=" + escape(m.path("console")), "-serial", "chardev:console",
		"-chardev", "socket,id=agent,server=on,wait=off,path=" + escape(m.path("serial")), "-serial", "chardev:agent",
		"-qmp", "unix:" + escape(m.path("qmp")) + ",server=on,wait=off",
		"-device", "virtio-blk-pci,drive=" + rootDisk + ",addr=3",
		"-device", "virtio-rng-pci,addr=5",
	}
	for _, disk := range k.allDisks() {
		args = append(args, "-drive", "if=none,format=qcow2,cache=unsafe,id="+disk+",file="+escape(diskFile(m.dir, disk)))
	}
	return append(args, k.hardware(m)...)
}

// escape quotes a path for QEMU's comma-separated options.
func escape(path string) string { return strings.ReplaceAll(path, ",", ",,") }

func (m machine) path(name string) string { return filepath.Join(m.dir, name) }

// launch starts QEMU in the network namespace netns, or in a new one if netns is empty. QEMU keeps
// running after this program exits.
func (m machine) launch(netns string) (*exec.Cmd, error) {
	args := append([]string{"ip", "netns", "exec", netns, m.image.qemu}, m.args()...)
	if netns == "" {
		args = append([]string{"unshare", "--net", m.image.qemu}, m.args()...)
	}
	log, err := os.Create(m.path("log"))
	if err != nil {
		return nil, err
	}
	defer log.Close()
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", m.name, err)
	}
	return cmd, os.WriteFile(m.path("pid"), []byte(strconv.Itoa(cmd.Process.Pid)), 0o644)
}

// diagnose adds the last output of QEMU and of the guest's console to an error.
func (m machine) diagnose(err error) error {
	if err == nil {
		return nil
	}
	log, _ := os.ReadFile(m.path("log"))         // a missing file is treated as empty
	console, _ := os.ReadFile(m.path("console")) // likewise
	return fmt.Errorf("%s: %w\n%s%s", m.name, err, log, console[max(0, len(console)-2000):])
}

// pid returns the process ID from the pid file in dir, or 0 if the named machine is not running. It
// checks the process's command line because the ID in a stale file may have been reused.
func pid(dir, name string) int {
	b, err := os.ReadFile(filepath.Join(dir, "pid"))
	if err != nil {
		return 0
	}
	pid, err := strconv.Atoi(string(b))
	if err != nil {
		return 0
	}
	cmdline, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	if err != nil || !bytes.Contains(cmdline, []byte("\x00-name\x00"+name+"\x00")) {
		return 0
	}
	return pid
}

// kill kills the named machine in dir, if it is running, and waits for it to exit.
func kill(ctx context.Context, dir, name string) error {
	p := pid(dir, name)
	if p == 0 {
		return nil
	}
	if err := syscall.Kill(p, syscall.SIGKILL); err != nil && !errors.Is(err, syscall.ESRCH) {
		return fmt.Errorf("kill %s: %w", name, err)
	}
	return poll(ctx, 10*time.Second, func() error {
		if pid(dir, name) != 0 {
			return fmt.Errorf("%s (pid %d) did not exit", name, p)
		}
		return nil
	})
}

// poll calls try until it succeeds. After the timeout it returns the last error.
func poll(ctx context.Context, timeout time.Duration, try func() error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		err := try()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return errors.Join(err, context.Cause(ctx))
		case <-time.After(20 * time.Millisecond):
		}
	}
}
