package main

import (
	"fmt"
	"strings"
	"time"
)

// server is a machine that looks like a server: see docs/design/testing.md#the-server-vm. QEMU can't save the state of an NVMe disk,
// so its nodes boot.
var server = kind{
	name:     "server",
	size:     size{CPUs: 8, MemoryMiB: 2048},
	hardware: serverHardware,
	kernel:   serverKernel,
	disks:    map[string]string{"raid0": "24G", "raid1": "24G", "multipath": "4G"},
	// The first boot also compiles the AppArmor profiles. Each node makes its own machine ID, and begins with an empty journal.
	warmUp: []string{
		awaitBoot,
		"create-storage",
		"journalctl --relinquish-var && rm -r /var/log/journal/* && : >/etc/machine-id",
	},
	bootTimeout: 3 * time.Minute,
	boots:       true,
	isPublic:    true,
}

// awaitBoot waits until systemd has started all units, even if some have failed.
const awaitBoot = "systemctl is-system-running --wait || true"

// serverHardware has two sockets. Each is a NUMA node with half of the memory, and a PCI bus of its own. If the number of CPUs
// is a multiple of 4, each core has two threads.
//
//	NODE  CARD            DISKS
//	0     eno1 (public)   raid0, and the first path to multipath
//	1     eno2 (private)  raid1, and the second path to multipath
func serverHardware(m machine) []string {
	threads := 1
	if m.size.CPUs%4 == 0 {
		threads = 2
	}
	args := []string{
		"-machine", board, "-smp", fmt.Sprintf("%d,sockets=2,threads=%d", m.size.CPUs, threads),
		"-device", "nvme-subsys,id=array,nqn=array",
	}
	for node, lan := range []lan{public, private} {
		args = append(args,
			"-object", fmt.Sprintf("memory-backend-ram,id=ram%d,size=%dM", node, m.size.MemoryMiB/2),
			"-numa", fmt.Sprintf("node,nodeid=%d,memdev=ram%[1]d", node), "-numa", fmt.Sprintf("cpu,node-id=%d,socket-id=%[1]d", node),
			"-device", fmt.Sprintf("pxb-pcie,id=bus%d,numa_node=%[1]d,bus=pcie.0,bus_nr=%d,addr=%d", node, 64*(node+1), 6+node),
			"-netdev", lan.netdev(m.node))
		for i, device := range []string{
			fmt.Sprintf("virtio-net-pci,netdev=%s,mac=%s,romfile=,speed=1000,duplex=full", lan.name, lan.mac(m.node)),
			fmt.Sprintf("nvme,drive=raid%d,serial=raid%[1]d", node),
			fmt.Sprintf("nvme,id=path%d,subsys=array,serial=multipath", node),
		} {
			port := fmt.Sprintf("port%d%d", node, i)
			args = append(args,
				"-device", fmt.Sprintf("pcie-root-port,id=%s,bus=bus%d,chassis=%[2]d,slot=%d,hotplug=off,io-reserve=0", port, node, i),
				"-device", device+",bus="+port)
		}
	}
	return append(args, "-device", "nvme-ns,drive=multipath,bus=path0,nsid=1,shared=on")
}

// serverKernel gives the machine its huge pages, name and addresses. From these arguments, systemd writes the files of networkd
// at each boot. The public network has the default routes and the name server, all at the host's address.
func serverKernel(m machine) string {
	return strings.Join([]string{
		"hugepages=32",
		// The emulator of QEMU 10.0 can abort in iotlb_to_section if one CPU uses a device while another changes the map of the
		// devices, as the kernel does when it probes PCI. guest/server.sh starts the other CPUs after that.
		"maxcpus=1",
		"systemd.ssh_auto=no", // the machine has no vsock to listen on
		"systemd.hostname=" + nodeName(m.node),
		"ifname=eno1:" + public.mac(m.node),
		"ifname=eno2:" + private.mac(m.node),
		fmt.Sprintf("ip=%s::%s:24::eno1:none:%[2]s", public.address(m.node), public.host()),
		fmt.Sprintf("ip=[%s%d]::[%s]:64::eno1:none", publicPrefix6, 10+m.node, publicHost6),
		fmt.Sprintf("ip=%s:::24::eno2:none", private.address(m.node)),
	}, " ")
}
