package tinyinit

import "syscall"

// program.h reads the declarations in this file through go_asm.h, which the compiler generates: the
// constant x is const_x there, and the offset of the field f in the struct s is s_f.

// memory is all the memory that the init uses. It lies at dataAddress.
//
//nolint:unused // program.h uses the fields
type memory struct {
	preset preset // comes from the file; the other fields start as zeros

	oldMask    uint64     // the signal mask that the command inherits
	lifeline   int64      // descriptor of the lifeline; 0 if there is none
	input      int64      // descriptor that keeps stdin open; 0 before the agent has asked for it, and negative if there is none
	self       int64      // the init's PID
	group      int64      // the command's process group, negated as for kill(2)
	round      int64      // the round that the current sweep is; 0 if it acts only on children
	entry      uint64     // address of the current entry in entries
	pid        int64      // the process of the current entry
	procDir    int64      // descriptor of /proc during a sweep
	signaled   int64      // 1 if the current sweep has signaled a process
	entriesEnd uint64     // address at which the valid part of entries ends
	scratch    [128]byte  // the argument or result of one system call
	forwarded  [128]byte  // by signal number: 1 if the command was sent that signal
	entries    [2048]byte // directory entries of /proc

	// marked has a bit for each possible PID, which is set once that orphan has been sent the stop
	// signal, or that descendant SIGSTOP. Pages that are never written cost no memory.
	marked [maxPIDs / 8]byte
}

// maxPIDs is the kernel's limit.
const maxPIDs = 1 << 22 //nolint:unused // program.h uses it

// firstRound limits the rounds that stop descendants, because a process that forks and exits could outrun all of them.
const firstRound = 16 //nolint:unused // program.h uses it

// preset is the part of memory that Executable fills in.
type preset struct {
	allSignals  uint64    // a signal set
	childSignal uint64    // the signal set that has only SIGCHLD
	dropKill    uint64    // 1 if the command must not inherit CAP_KILL; Upgraded needs it at this offset
	capHeader   [2]uint32 // the first argument of capget(2)
	name        text      // Name
	procPath    text      // "/proc"
	statName    text      // "stat"
	stdinPath   text      // where the init can open its stdin again
	cannotRun   text      // the beginning of the error message
	reasons     [reasonCount]text
}

// text is a string that ends with a NUL byte.
type text [textSize]byte

const textSize = 64

// reasonCount is the number of errno values that have a message. All others use that of 0.
const reasonCount = int(syscall.ELOOP) + 1

func newText(s string) (t text) {
	copy(t[:len(t)-1], s)
	return t
}

// newPreset returns the initial contents of the init's memory.
func newPreset(dropKill bool) preset {
	const capabilityVersion3 = 0x20080522
	p := preset{
		allSignals: ^uint64(0), childSignal: 1 << (syscall.SIGCHLD - 1), capHeader: [2]uint32{capabilityVersion3},
		name: newText(Name), procPath: newText("/proc"), cannotRun: newText(Name + ": cannot run "),
		statName: newText("stat"), stdinPath: newText("/proc/self/fd/0"),
	}
	if dropKill {
		p.dropKill = 1
	}
	for errno := range p.reasons {
		p.reasons[errno] = newText(": " + syscall.Errno(errno).Error() + "\n")
	}
	p.reasons[0] = newText("\n")
	p.reasons[syscall.ENOENT] = newText(": the file or its interpreter does not exist\n")
	p.reasons[syscall.EAGAIN] = newText(": the limit on processes is reached\n")
	return p
}

// The numbers of system calls, which differ between architectures.
//
//nolint:unused // program.h uses them
const (
	sysCapget       = syscall.SYS_CAPGET
	sysCapset       = syscall.SYS_CAPSET
	sysClone        = syscall.SYS_CLONE
	sysClose        = syscall.SYS_CLOSE
	sysExecve       = syscall.SYS_EXECVE
	sysExitGroup    = syscall.SYS_EXIT_GROUP
	sysFcntl        = syscall.SYS_FCNTL
	sysGetdents64   = syscall.SYS_GETDENTS64
	sysGetpid       = syscall.SYS_GETPID
	sysIoctl        = syscall.SYS_IOCTL
	sysKill         = syscall.SYS_KILL
	sysOpenat       = syscall.SYS_OPENAT
	sysPrctl        = syscall.SYS_PRCTL
	sysRead         = syscall.SYS_READ
	sysSetpgid      = syscall.SYS_SETPGID
	sysWait4        = syscall.SYS_WAIT4
	sysWaitid       = syscall.SYS_WAITID
	sysWrite        = syscall.SYS_WRITE
	sysSigprocmask  = syscall.SYS_RT_SIGPROCMASK
	sysSigtimedwait = syscall.SYS_RT_SIGTIMEDWAIT
)
