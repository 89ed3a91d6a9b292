package main

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// kind is a kind of machine. kinds/NAME.sh describes its image, and this type its hardware and its start.
type kind struct {
	name string
	size size // the default
	// hardware returns QEMU's options for the board, the CPUs, the memory, the network cards and the extra disks.
	hardware func(machine) []string
	// kernel returns the kind's own arguments for the kernel.
	kernel func(machine) string
	// disks has the sizes of the extra disks, which begin empty, by name.
	disks map[string]string
	// warmUp lists the commands that run in the guest before it becomes the template.
	warmUp []string
	// bootTimeout is how long a boot may take on real hardware. It is also how long a KVM that can't boot delays the first run.
	bootTimeout time.Duration
	// boots is set if nodes boot from the template's disks. Otherwise they resume from its memory.
	boots bool
	// isPublic is set if nodes have a second card, on the public network.
	isPublic bool
	// emulated, if not nil, is the only way to run the kind, which has another architecture than the host.
	emulated *accel
}

var kinds = []*kind{&small, &server, &selinux, &arm64}

func findKind(name string) (*kind, error) {
	var names []string
	for _, k := range kinds {
		if k.name == name {
			return k, nil
		}
		names = append(names, k.name)
	}
	return nil, fmt.Errorf("unknown kind of machine %q: use one of %s", name, strings.Join(names, ", "))
}

// allDisks returns the names of the root disk and the extra disks.
func (k *kind) allDisks() []string {
	return append([]string{rootDisk}, slices.Sorted(maps.Keys(k.disks))...)
}

// small is the machine of the end-to-end tests. It starts in a few seconds.
var small = kind{
	name: "small",
	// This is the fastest on a host with two cores: a task can use its share of one CPU while containerd works on the other.
	size:     size{CPUs: 2, MemoryMiB: 2048},
	hardware: smallHardware(board),
	kernel:   func(machine) string { return "net.ifnames=0 ipv6.disable=1" },
	// These commands wait for containerd and sshd and run a first container, so that nodes are ready as soon as they are restored.
	warmUp: []string{
		"until ctr version >/dev/null 2>&1; do sleep 0.2; done",
		"until systemctl -q is-active ssh; do sleep 0.2; done",
		"modprobe -a overlay veth bridge",
		"ctr run --rm --rootfs /var/lib/mezzo-e2e/rootfs warm-up /bin/true >/dev/null",
		"sync; echo 1 >/proc/sys/vm/compact_memory",
	},
	bootTimeout: time.Minute,
}

const board = "q35,hpet=off,vmport=off,smm=off,usb=off,sata=off,smbus=off"

// smallHardware keeps the memory in a file. A machine can restore a snapshot only if it has the same devices at the same
// addresses as the machine that took the snapshot.
func smallHardware(board string) func(machine) []string {
	return func(m machine) []string {
		// The template writes its RAM to the file (share=on). Nodes map that file copy-on-write.
		share := "on"
		var incoming []string
		if m.node > 0 {
			share = "off"
			incoming = []string{"-incoming", "defer"} // wait for the QMP command that loads the state
		}
		return append([]string{
			"-machine", board + ",memory-backend=ram", "-smp", strconv.Itoa(m.size.CPUs),
			"-object", fmt.Sprintf("memory-backend-file,id=ram,size=%dM,mem-path=%s,share=%s", m.size.MemoryMiB, escape(m.ram), share),
			"-netdev", private.netdev(m.node), "-device", "virtio-net-pci,netdev=private,romfile=,addr=4,mac=" + private.mac(0),
		}, incoming...)
	}
}
