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

// defaultSize is the fastest on a host with two cores: a task can use its share of one
// CPU while containerd works on the other.
var defaultSize = size{CPUs: 2, MemoryMiB: 2048}

// machine describes one QEMU process and its files. It is either the guest that is booted to create
// a template (a snapshot of a booted guest), or a test node that is restored from the template.
type machine struct {
	name string // unique on this host
	dir  string // directory with the sockets, pid file, console and, for a node, the disk
	disk string
	ram  string // the file that backs the guest's memory
	tap  string // name of the tap device; QEMU creates it if it doesn't exist
	// restore is set for a test node. QEMU then waits for a snapshot instead of booting, and leaves
	// the ram file unchanged.
	restore bool
	image   image // provides the kernel and the initrd
	size    size
	accel   accel // QEMU's accelerator and the options that go with it
}

// args returns the command line of QEMU. A machine can restore a snapshot only if it has
// the same devices at the same addresses as the machine that took the snapshot.
func (m machine) args() []string {
	// The template writes its RAM to the file (share=on). Nodes map that file copy-on-write.
	share := "on"
	var incoming []string
	if m.restore {
		share = "off"
		incoming = []string{"-incoming", "defer"} // wait for the QMP command that loads the state
	}
	backend := fmt.Sprintf("memory-backend-file,id=ram,size=%dM,mem-path=%s,share=%s", m.size.MemoryMiB, escape(m.ram), share)
	kernel := strings.Join([]string{
		"console=ttyS0 quiet reboot=t panic=-1 psi=1 net.ifnames=0 ipv6.disable=1",
		"mitigations=off nowatchdog systemd.show_status=0", m.accel.Kernel,
	}, " ")
	return append([]string{
		"-name", m.name,
		"-machine", "q35,memory-backend=ram,hpet=off,vmport=off,smm=off,usb=off,sata=off,smbus=off",
		"-accel", m.accel.Name, "-cpu", m.accel.CPU,
		"-smp", strconv.Itoa(m.size.CPUs), "-m", strconv.Itoa(m.size.MemoryMiB) + "M", "-object", backend,
		"-nodefaults", "-no-user-config", "-display", "none",
		"-kernel", m.image.kernel(), "-initrd", m.image.initrd(), "-append", kernel,
		"-chardev", "file,id=console,path=" + escape(m.path("console")), "-serial", "chardev:console",
		"-chardev", "socket,id=agent,server=on,wait=off,path=" + escape(m.path("serial")), "-serial", "chardev:agent",
		"-qmp", "unix:" + escape(m.path("qmp")) + ",server=on,wait=off",
		"-drive", "if=none,id=disk,format=qcow2,cache=unsafe,file=" + escape(m.disk),
		"-device", "virtio-blk-pci,drive=disk,addr=3",
		"-netdev", "tap,id=net,script=no,downscript=no,vhost=off,ifname=" + m.tap,
		"-device", "virtio-net-pci,netdev=net,mac=52:54:00:77:00:00,romfile=,addr=4",
		"-device", "virtio-rng-pci,addr=5",
	}, incoming...)
}

// escape quotes a path for QEMU's comma-separated options.
func escape(path string) string { return strings.ReplaceAll(path, ",", ",,") }

func (m machine) path(name string) string { return filepath.Join(m.dir, name) }

// launch starts QEMU in the network namespace netns, or in a new one if netns is empty. QEMU keeps
// running after this program exits.
func (m machine) launch(netns string) (*exec.Cmd, error) {
	args := append([]string{"ip", "netns", "exec", netns, qemu}, m.args()...)
	if netns == "" {
		args = append([]string{"unshare", "--net", qemu}, m.args()...)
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
