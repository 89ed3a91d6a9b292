package netns

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/google/uuid"

	"golang.org/x/sys/unix"
	"mezzo/internal/setns"
	"mezzo/test/harness/clocks"
)

// Host is one machine of a Network.
type Host struct {
	Name string // its host name, which all hosts can resolve
	IP   string
	// Disk is the mount point of the host's own ext4 file system, as the host sees it. The test
	// reaches it through Path. All other files, apart from /run, are those of the real machine.
	Disk   string
	Daemon *Process // its master or agent; nil before the first Start
	Master *Process // its master, if Daemon is an agent beside it; nil before the first StartMaster
	Binary string   // the path of the mezzo that the next Start runs; at first Network.Binary

	net        *Network  // that it is connected to
	mac        string    // stays the same across boots
	machineID  string    // likewise
	args       []string  // the arguments of the last Start
	masterArgs []string  // those of the last StartMaster
	init       *exec.Cmd // the first process of its namespaces; nil while it has no power
	pid        int       // the process ID of init, as the test sees it

	clock *clocks.Clock // of its mezzo processes; nil without RunWithClocks
}

// fileSystems has the command that creates each file system, and the options of its mount.
var fileSystems = map[string]struct{ format, options string }{
	"ext4":  {"mkfs.ext4 -q -m0 -b4096 -E lazy_journal_init=1", "loop,noinit_itable"},
	"xfs":   {"mkfs.xfs -q", "loop"},
	"btrfs": {"mkfs.btrfs -q", "loop"},
}

// UseRealDisks gives all hosts the file system ext4, xfs or btrfs, in files on the machine's disk instead of in memory. Call it
// before the first AddHost. Host.PowerOff does not work with btrfs.
func (n *Network) UseRealDisks(fileSystem string) {
	n.sh("umount disks")
	n.fileSystem = fileSystem
}

// AddHost boots a new host. Its disk has the given size, and takes memory as it fills.
func (n *Network) AddHost(name string, diskMiB int) *Host {
	h := &Host{
		Name: name, IP: n.newAddress(), Disk: filepath.Join(n.Dir, "disk"), Binary: n.Binary, net: n,
		mac: fmt.Sprintf("02:00:00:00:00:%02x", len(n.hosts)), machineID: strings.ReplaceAll(uuid.NewString(), "-", ""),
	}
	n.hosts = append(n.hosts, h)
	n.writeNames()
	n.sh("truncate -s %dM disks/%s; %s disks/%[2]s", diskMiB, name, fileSystems[n.fileSystem].format)
	h.Boot()
	n.t.Cleanup(h.checkLog)
	return h
}

func (h *Host) String() string { return h.Name }

// bootScript prepares a host's namespaces, and then stays as the process that reaps orphans. Its
// arguments are the host's name, its machine ID, and the options for its disk.
const bootScript = `
mount -t proc proc /proc
mount -o $3 disks/$1 disk
mount -t tmpfs -o mode=755 run /run
echo $1 >/proc/sys/kernel/hostname
cat /proc/sys/kernel/random/uuid >/run/boot_id
mount --bind /run/boot_id /proc/sys/kernel/random/boot_id
# A user namespace may mount /proc only if the host has a mount of it in which no file is covered.
mkdir /run/proc
mount -t proc proc /run/proc
echo $2 >/run/machine-id
[ ! -e /etc/machine-id ] || mount --bind /run/machine-id /etc/machine-id
echo booted
exec env --ignore-signal=CHLD sleep infinity`

// Boot turns the host on after PowerOff. It has the same disk and a new boot ID, and runs no daemon yet.
func (h *Host) Boot() {
	t := h.net.t
	h.init = exec.Command("sh", "-ec", bootScript, "boot", h.Name, h.machineID, fileSystems[h.net.fileSystem].options)
	h.init.Dir, h.init.Stderr = h.net.Dir, os.Stderr
	h.init.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: unix.CLONE_NEWNET | unix.CLONE_NEWNS | unix.CLONE_NEWUTS | unix.CLONE_NEWIPC | unix.CLONE_NEWPID,
	}
	out, err := h.init.StdoutPipe()
	check(t, err)
	check(t, h.init.Start())
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		t.Fatalf("%s did not boot: %v", h, h.init.Wait())
	}
	h.pid = h.init.Process.Pid
	h.net.sh("ip link add name %s up master br0 type veth peer name eth0 address %s netns %d", h, h.mac, h.pid)
	h.Sh("ip link set lo up; ip addr add " + h.IP + "/24 dev eth0; ip link set eth0 up")
	h.bootClock()
}

// The ioctl that stops an ext4 file system at once, and its flag for writing nothing more, from linux/ext4.h.
const (
	ext4Shutdown   = 0x8004587d
	ext4NoLogFlush = 2
)

// PowerOff ends all processes of the host. Their peers get no FIN or RST, and the disk loses the
// writes that were not synced.
func (h *Host) PowerOff() {
	n := h.net
	n.Logf("FAULT %s loses power", h)
	n.sh("ip link set dev %s nomaster", h)
	// Stop the processes first, so that none of them reacts to the failing disk.
	h.Sh("kill -STOP -1 2>/dev/null || true")
	disk, err := os.Open(h.Path(h.Disk))
	check(n.t, err)
	check(n.t, unix.IoctlSetPointerInt(int(disk.Fd()), ext4Shutdown, ext4NoLogFlush))
	check(n.t, disk.Close())
	n.sh("ip link del dev %s", h)
	check(n.t, h.init.Process.Kill())
	_ = h.init.Wait() // it reports the signal
	h.init = nil
	for _, daemon := range []*Process{h.Daemon, h.Master} {
		if daemon != nil {
			daemon.Wait()
		}
	}
	n.Until("the kernel has released the disk of "+h.Name, func() bool { return n.sh("losetup -j disks/%s", h) == "" })
}

// HasPower reports whether the host is booted.
func (h *Host) HasPower() bool { return h.init != nil }

// ChangeAddress gives the host a new IP address, to which its name then resolves. Its open
// connections fall silent.
func (h *Host) ChangeAddress() {
	h.IP = h.net.newAddress()
	h.net.Logf("FAULT %s gets the address %s", h, h.IP)
	h.Sh("ip addr flush dev eth0; ip addr add " + h.IP + "/24 dev eth0")
	h.net.writeNames()
}

// FillDisk uses up all free space of the host's disk, until FreeDisk.
func (h *Host) FillDisk() {
	h.Sh("cd " + h.Disk + "; for size in 1M 4k 1k; do dd if=/dev/zero of=fill$size bs=$size || sync -f .; done")
	h.net.Logf("FAULT the disk of %s is full", h)
}

// FreeDisk removes the files of FillDisk.
func (h *Host) FreeDisk() {
	h.Sh("rm " + h.Disk + "/fill*")
	h.net.Logf("HEAL  the disk of %s", h)
}

// BreakRuntime makes runc and crun fail at once on the host, until RepairRuntime or a reboot.
func (h *Host) BreakRuntime() {
	h.net.Logf("FAULT the runtime of %s breaks", h)
	h.Sh("for p in $(command -v runc) $(command -v crun); do mount --bind /bin/false $p; done")
}

// RepairRuntime undoes BreakRuntime.
func (h *Host) RepairRuntime() {
	h.net.Logf("HEAL  the runtime of %s works", h)
	h.Sh("for p in $(command -v runc) $(command -v crun); do umount --lazy $p; done")
}

// Path returns the path at which the test finds a file of the host. It is valid until PowerOff.
func (h *Host) Path(path string) string { return fmt.Sprintf("/proc/%d/root%s", h.pid, path) }

// Listen opens a TCP port of the host for the test, until the test ends.
func (h *Host) Listen(addr string) (l net.Listener) {
	check(h.net.t, setns.Network(fmt.Sprintf("/proc/%d/ns/net", h.pid), func() (err error) {
		l, err = net.Listen("tcp", addr)
		return err
	}))
	h.net.t.Cleanup(func() { l.Close() })
	return l
}
