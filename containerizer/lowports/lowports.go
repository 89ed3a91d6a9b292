// Package lowports lets containers in user namespaces listen on ports below 1024.
//
// Tasks use the host's network. The kernel reserves its low ports for processes with CAP_NET_BIND_SERVICE in
// the host's user namespace, which root in such a container does not have: an nginx on port 80 would not
// start. But a BPF program of the cgroups can permit a bind without the capability. This package attaches one
// that does so for the users of containers. It stays when the agent ends, as the containers do.
//
// The same program keeps them from the default ports of masters and agents. Otherwise a task could take such a port
// while the server restarts, and collect the tokens that other tenants' executors send there.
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

// Results of the program.
//
// Source: linux, commit 772412176fb9 (5.12).
const (
	refuse        = 0
	decideAsUsual = 1
	permit        = 3
)

// The default ports of mezzo's servers.
const masterPort, agentPort = 5050, 5051

// portAt is the offset of user_port in the program's argument, struct bpf_sock_addr.
const portAt = 24

// calls are the kinds of bind that the program decides about.
var calls = []ebpf.AttachType{ebpf.AttachCGroupInet4Bind, ebpf.AttachCGroupInet6Bind}

// Permit lets processes of the host's users first to last listen on all ports but the servers'. It may be repeated.
func Permit(first, last uint32) error {
	root, err := openRoot()
	if err != nil {
		return err
	}
	defer root.Close() // nothing was written
	for _, call := range calls {
		if err := attach(root, call, first, last); err != nil {
			return fmt.Errorf("let containers listen on ports below 1024: %w", err)
		}
	}
	return nil
}

// openRoot opens the root of the cgroups v2. They need not be mounted.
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

// attach attaches the program for one kind of bind, unless it is there.
func attach(root *os.File, call ebpf.AttachType, first, last uint32) (err error) {
	p, err := program(call, first, last)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.Close()) }()
	there, err := isAttached(root, call, p)
	if there || err != nil {
		return err
	}
	return link.RawAttachProgram(link.RawAttachProgramOptions{
		Target: int(root.Fd()), Program: p, Attach: call, Flags: unix.BPF_F_ALLOW_MULTI,
	})
}

// program returns the program for one kind of bind.
func program(call ebpf.AttachType, first, last uint32) (*ebpf.Program, error) {
	return ebpf.NewProgram(&ebpf.ProgramSpec{
		Name: "mezzo_ports", Type: ebpf.CGroupSockAddr, AttachType: call, License: "Apache-2.0",
		Instructions: asm.Instructions{
			asm.LoadMem(asm.R6, asm.R1, portAt, asm.Word),
			asm.HostTo(asm.BE, asm.R6, asm.Half), // from network byte order
			asm.FnGetCurrentUidGid.Call(),
			asm.Mov.Reg32(asm.R0, asm.R0), // without the upper half, the group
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
func isAttached(root *os.File, call ebpf.AttachType, p *ebpf.Program) (bool, error) {
	want, err := p.Info()
	if err != nil {
		return false, err
	}
	all, err := link.QueryPrograms(link.QueryOptions{Target: int(root.Fd()), Attach: call})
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
		if info.Tag == want.Tag {
			return true, nil
		}
	}
	return false, nil
}
