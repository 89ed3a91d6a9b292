// Package lowports lets containers in user namespaces listen on ports below 1024.
//
// On the host's network, the kernel reserves low ports for processes with
// CAP_NET_BIND_SERVICE in the host's user namespace. Root in such a container lacks that capability,
// so an nginx on port 80 would not start. However, a cgroup BPF program can waive the check. This
// package attaches a program that does so for the UIDs of containers. Like the containers, the
// program outlives the agent.
//
// The same program prevents those UIDs from binding the default ports of masters and agents.
// Otherwise a task could take over such a port while the server restarts, and collect the tokens
// that other tenants' executors send there. That holds only in the network namespaces of agents, which the
// program has in a map, and not in those of tasks.
package lowports

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/link"
	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// Return values of the BPF program. Bit 0 lets the bind proceed, and bit 1 skips the capability
// check.
//
// Source: linux, commit 772412176fb9 (5.12).
const (
	refuse        = 0
	decideAsUsual = 1
	permit        = 3
)

// The default ports of mezzo's servers.
const masterPort, agentPort = 5050, 5051

// portOffset is the offset of user_port in the program's argument, struct bpf_sock_addr.
const portOffset = 24

// bindHooks are the hooks to which the program is attached: bind(2) for IPv4 and for IPv6.
var bindHooks = []ebpf.AttachType{ebpf.AttachCGroupInet4Bind, ebpf.AttachCGroupInet6Bind}

// Permit lets processes whose host UID is between first and last, inclusive, bind any port except
// the default ports of masters and agents in the caller's network namespace. It is idempotent.
func Permit(first, last uint32) error {
	root, err := openRoot()
	if err != nil {
		return err
	}
	defer root.Close() // nothing was written
	network, err := networkCookie()
	if err != nil {
		return err
	}
	for _, hook := range bindHooks {
		if err := attach(root, hook, first, last, network); err != nil {
			return fmt.Errorf("let containers listen on ports below 1024: %w", err)
		}
	}
	return nil
}

// openRoot opens the root of the cgroup v2 hierarchy, which need not be mounted.
//
// It prefers an existing mount. The options of cgroup2 hold for the whole machine, and each new mount replaces them.
func openRoot() (*os.File, error) {
	mounts, err := mountinfo.GetMounts(mountinfo.FSTypeFilter("cgroup2"))
	if err != nil {
		return nil, fmt.Errorf("read the mounts: %w", err)
	}
	for _, m := range mounts {
		var st unix.Statfs_t
		if m.Root == "/" && unix.Statfs(m.Mountpoint, &st) == nil && st.Type == unix.CGROUP2_SUPER_MAGIC { // or another mount hides it
			return os.Open(m.Mountpoint)
		}
	}
	return mountRoot(mounts)
}

// mountRoot creates a cgroup2 mount that has no mount point, and opens its root. It copies the options of the
// existing mounts, so that the machine keeps them.
func mountRoot(others []*mountinfo.Info) (*os.File, error) {
	fs, err := unix.Fsopen("cgroup2", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("fsopen cgroup2", err)
	}
	defer unix.Close(fs)
	if len(others) > 0 {
		for option := range strings.SplitSeq(others[0].VFSOptions, ",") {
			_ = unix.FsconfigSetFlag(fs, option) // the list also has words that are not options of cgroup2
		}
	}
	if err := unix.FsconfigCreate(fs); err != nil {
		return nil, os.NewSyscallError("fsconfig cgroup2", err)
	}
	root, err := unix.Fsmount(fs, unix.FSMOUNT_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("fsmount cgroup2", err)
	}
	return os.NewFile(uintptr(root), "cgroup2"), nil
}

// networkCookie returns the number that identifies the caller's network namespace until the next reboot.
func networkCookie() (uint64, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, os.NewSyscallError("socket", err)
	}
	defer unix.Close(fd)
	cookie, err := unix.GetsockoptUint64(fd, unix.SOL_SOCKET, unix.SO_NETNS_COOKIE)
	return cookie, os.NewSyscallError("get SO_NETNS_COOKIE", err)
}

// attach attaches the program to one hook of the root cgroup, unless it is already attached, and adds a network
// namespace to its map.
func attach(root *os.File, hook ebpf.AttachType, first, last uint32, network uint64) error {
	p, err := program(hook, first, last)
	if err != nil {
		return err
	}
	defer p.Close()
	info, err := p.Info()
	if err != nil {
		return err
	}
	attached := false
	err = eachAttached(root, hook, func(other *ebpf.ProgramInfo) error {
		if other.Tag != info.Tag { // a tag is a hash of the instructions
			return nil
		}
		attached = true
		return addNetwork(other, network)
	})
	if err != nil || attached {
		return err
	}
	if err := addNetwork(info, network); err != nil {
		return err
	}
	return link.RawAttachProgram(link.RawAttachProgramOptions{
		Target: int(root.Fd()), Program: p, Attach: hook, Flags: unix.BPF_F_ALLOW_MULTI,
	})
}

// addNetwork adds the cookie of a network namespace to the map of a program.
func addNetwork(p *ebpf.ProgramInfo, cookie uint64) error {
	maps, _ := p.MapIDs()
	if len(maps) != 1 {
		return fmt.Errorf("the kernel lists %d maps of the BPF program instead of one", len(maps))
	}
	m, err := ebpf.NewMapFromID(maps[0])
	if err != nil {
		return err
	}
	defer m.Close()
	return m.Put(cookie, uint8(1))
}

// maxNetworks is the size of the program's map. A machine usually has one entry. The oldest entries make room if
// it starts agents in ever new namespaces, as tests do.
const maxNetworks = 4096

// program loads the BPF program for one hook, with an empty map. For a UID outside first..last, the program
// returns decideAsUsual. Otherwise it returns refuse for the servers' ports in a network of the map, and permit
// for all others. R6 holds the port, and R7 the program's argument.
func program(hook ebpf.AttachType, first, last uint32) (*ebpf.Program, error) {
	networks, err := ebpf.NewMap(&ebpf.MapSpec{Name: "mezzo_networks", Type: ebpf.LRUHash, KeySize: 8, ValueSize: 1, MaxEntries: maxNetworks})
	if err != nil {
		return nil, err
	}
	defer networks.Close() // the program keeps it
	return ebpf.NewProgram(&ebpf.ProgramSpec{
		Name: "mezzo_ports_2", Type: ebpf.CGroupSockAddr, AttachType: hook, License: "Apache-2.0",
		Instructions: asm.Instructions{
			asm.Mov.Reg(asm.R7, asm.R1),
			asm.LoadMem(asm.R6, asm.R7, portOffset, asm.Word),
			asm.HostTo(asm.BE, asm.R6, asm.Half), // from network byte order
			asm.FnGetCurrentUidGid.Call(),
			asm.Mov.Reg32(asm.R0, asm.R0), // clear the upper 32 bits, which hold the GID
			asm.LoadImm(asm.R1, int64(first), asm.DWord),
			asm.JLT.Reg(asm.R0, asm.R1, "other"),
			asm.LoadImm(asm.R1, int64(last), asm.DWord),
			asm.JGT.Reg(asm.R0, asm.R1, "other"),
			asm.JEq.Imm(asm.R6, masterPort, "server"),
			asm.JNE.Imm(asm.R6, agentPort, "permit"),

			asm.Mov.Reg(asm.R1, asm.R7).WithSymbol("server"),
			asm.FnGetNetnsCookie.Call(),
			asm.StoreMem(asm.RFP, -8, asm.R0, asm.DWord), // the key must be on the stack
			asm.LoadMapPtr(asm.R1, networks.FD()),
			asm.Mov.Reg(asm.R2, asm.RFP),
			asm.Add.Imm(asm.R2, -8),
			asm.FnMapLookupElem.Call(),
			asm.JEq.Imm(asm.R0, 0, "permit"),
			asm.Mov.Imm(asm.R0, refuse),
			asm.Return(),

			asm.Mov.Imm(asm.R0, permit).WithSymbol("permit"),
			asm.Return(),
			asm.Mov.Imm(asm.R0, decideAsUsual).WithSymbol("other"),
			asm.Return(),
		},
	})
}

// eachAttached calls visit for each program that is attached to one hook of the root cgroup.
func eachAttached(root *os.File, hook ebpf.AttachType, visit func(*ebpf.ProgramInfo) error) error {
	all, err := link.QueryPrograms(link.QueryOptions{Target: int(root.Fd()), Attach: hook})
	if err != nil {
		return err
	}
	for _, a := range all.Programs {
		p, err := ebpf.NewProgramFromID(a.ID)
		if err != nil { // it was detached meanwhile
			continue
		}
		info, err := p.Info()
		if err == nil {
			err = visit(info)
		}
		if err := errors.Join(err, p.Close()); err != nil {
			return err
		}
	}
	return nil
}
