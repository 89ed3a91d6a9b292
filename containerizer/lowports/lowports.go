// Package lowports lets containers in user namespaces listen on ports below 1024.
//
// Tasks use the host's network. The kernel reserves low ports for processes with
// CAP_NET_BIND_SERVICE in the host's user namespace. Root in such a container lacks that capability,
// so an nginx on port 80 would not start. However, a cgroup BPF program can waive the check. This
// package attaches a program that does so for the UIDs of containers. Like the containers, the
// program outlives the agent.
//
// The same program prevents those UIDs from binding the default ports of masters and agents.
// Otherwise a task could take over such a port while the server restarts, and collect the tokens
// that other tenants' executors send there.
package lowports

import (
	"errors"
	"fmt"
	"os"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/link"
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
// the default ports of masters and agents. It is idempotent.
func Permit(first, last uint32) error {
	root, err := openRoot()
	if err != nil {
		return err
	}
	defer root.Close() // nothing was written
	for _, hook := range bindHooks {
		if err := attach(root, hook, first, last); err != nil {
			return fmt.Errorf("let containers listen on ports below 1024: %w", err)
		}
	}
	return nil
}

// openRoot opens the root of the cgroup v2 hierarchy, which need not be mounted.
func openRoot() (*os.File, error) {
	fs, err := unix.Fsopen("cgroup2", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("fsopen cgroup2", err)
	}
	defer unix.Close(fs)
	if err := unix.FsconfigCreate(fs); err != nil {
		return nil, os.NewSyscallError("fsconfig cgroup2", err)
	}
	root, err := unix.Fsmount(fs, unix.FSMOUNT_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("fsmount cgroup2", err)
	}
	return os.NewFile(uintptr(root), "cgroup2"), nil
}

// attach attaches the program to one hook of the root cgroup, unless it is already attached.
func attach(root *os.File, hook ebpf.AttachType, first, last uint32) (err error) {
	p, err := program(hook, first, last)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.Close()) }()
	attached, err := isAttached(root, hook, p)
	if attached || err != nil {
		return err
	}
	return link.RawAttachProgram(link.RawAttachProgramOptions{
		Target: int(root.Fd()), Program: p, Attach: hook, Flags: unix.BPF_F_ALLOW_MULTI,
	})
}

// program loads the BPF program for one hook. For a UID outside first..last, the program returns
// decideAsUsual. Otherwise it returns refuse for the servers' ports and permit for all others. R6
// holds the port; R0 holds first the UID and then the result.
func program(hook ebpf.AttachType, first, last uint32) (*ebpf.Program, error) {
	return ebpf.NewProgram(&ebpf.ProgramSpec{
		Name: "mezzo_ports", Type: ebpf.CGroupSockAddr, AttachType: hook, License: "Apache-2.0",
		Instructions: asm.Instructions{
			asm.LoadMem(asm.R6, asm.R1, portOffset, asm.Word), // R1 points to the program's argument
			asm.HostTo(asm.BE, asm.R6, asm.Half),              // from network byte order
			asm.FnGetCurrentUidGid.Call(),
			asm.Mov.Reg32(asm.R0, asm.R0), // clear the upper 32 bits, which hold the GID
			asm.LoadImm(asm.R1, int64(first), asm.DWord),
			asm.JLT.Reg(asm.R0, asm.R1, "other"),
			asm.LoadImm(asm.R1, int64(last), asm.DWord),
			asm.JGT.Reg(asm.R0, asm.R1, "other"),
			asm.Mov.Imm(asm.R0, refuse),
			asm.JEq.Imm(asm.R6, masterPort, "end"),
			asm.JEq.Imm(asm.R6, agentPort, "end"),
			asm.Mov.Imm(asm.R0, permit),
			asm.Return().WithSymbol("end"),
			asm.Mov.Imm(asm.R0, decideAsUsual).WithSymbol("other"),
			asm.Return(),
		},
	})
}

// isAttached reports whether a program with the same instructions as p is attached.
func isAttached(root *os.File, hook ebpf.AttachType, p *ebpf.Program) (bool, error) {
	want, err := p.Info()
	if err != nil {
		return false, err
	}
	all, err := link.QueryPrograms(link.QueryOptions{Target: int(root.Fd()), Attach: hook})
	if err != nil {
		return false, err
	}
	for _, a := range all.Programs {
		other, err := ebpf.NewProgramFromID(a.ID)
		if err != nil { // it was detached meanwhile
			continue
		}
		info, err := other.Info()
		if err := errors.Join(err, other.Close()); err != nil {
			return false, err
		}
		if info.Tag == want.Tag { // a tag is a hash of the instructions
			return true, nil
		}
	}
	return false, nil
}
