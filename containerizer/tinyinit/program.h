// The init. doc.go says what it does. Its arguments come from Args:
//
//	init LIFELINE CANDIDATE… "" COMMAND ARGUMENT…
//
// The code is copied into another file, so it must not call a function or refer to a symbol.
//
// Macros name their destination first. r is a register; v and a are registers or $constants.
//
//	SET, PLUS, TIMES, MASK, SHIFT_…(r, v)   r = v, r += v, r *= v, r &= v, r <<= v or r >>= v
//	LOAD(r, a, off), STORE(a, off, v)       read or write 8 bytes at the address a+off
//	IF_EQ, IF_NE, IF_LT, IF_GT(r, v, label) compare as signed numbers, and jump
//	SYS(number, a, b, c, d)                 make a system call; RESULT is its result, or -errno
//
// Registers:
//
//	CHILD    the command's PID; 0 once it has been reaped
//	CODE     the init's exit code
//	ENDING   the signal for the processes that are left; 0 while the command runs normally
//	STACK    points to argc, which argv and the environment follow; it never changes
//	P, Q, N  temporary values

// AT is the address of a field of memory or preset (memory.go).
#define AT(field) $(const_dataAddress+field)

// Constants of Linux that are the same on both architectures.
#define ENOENT 2
#define EINTR 4
#define EACCES 13
#define ENOTDIR 20
#define SIGKILL 9
#define SIGCHLD 17
#define SIGCONT 18
#define SIGSTOP 19
#define SIGTSTP 20
#define SIGIO 29
#define SIG_SETMASK 2
#define AT_FDCWD -100
#define O_WRONLY 1
#define O_NONBLOCK 0x800
#define O_ASYNC 0x2000
#define O_CLOEXEC 0x80000
#define F_SETFL 4
#define F_SETOWN 8
#define F_GETPIPE_SZ 1032
#define PR_SET_NAME 15
#define PR_SET_CHILD_SUBREAPER 36
#define TIOCSPGRP 0x5410
#define P_PID 1
#define WNOHANG 1
#define WUNTRACED 2
#define WEXITED 4
#define WNOWAIT 0x1000000
#define CAP_KILL 5
#define D_RECLEN 16
#define D_NAME 19

#define STAT_BYTES 100 // of /proc/PID/stat; they include the parent
#define CLOSING_PARENTHESIS 41

// Offsets from STACK.
#define ARGC 0
#define ARGV0 8
#define LIFELINE_ARG 16
#define FIRST_CANDIDATE 24

// FIND_MARK tests bit N%8 of marked[N/8], and sets RESULT to 0 if the process N has no mark. SET_MARK can then set that bit. Both
// use N and Q.
#define FIND_MARK \
	SET(RESULT, N); \
	MASK(RESULT, $7); \
	SET(Q, $1); \
	SHIFT_LEFT(Q, RESULT); \
	SHIFT_RIGHT(N, $3); \
	PLUS(N, AT(memory_marked)); \
	LOAD_BYTE(RESULT, N, 0); \
	MASK(RESULT, Q)
#define SET_MARK \
	LOAD_BYTE(RESULT, N, 0); \
	PLUS(RESULT, Q); \
	STORE_BYTE(N, 0, RESULT)

// Start. All signals stay blocked, and the main loop takes them one at a time. The kernel drops
// signals that PID 1 does not handle, but not blocked ones.

	SYS(const_sysSigprocmask, $SIG_SETMASK, AT(preset_allSignals), AT(memory_oldMask), $8)
	SYS(const_sysPrctl, $PR_SET_NAME, AT(preset_name), $0, $0)
	SYS(const_sysPrctl, $PR_SET_CHILD_SUBREAPER, $1, $0, $0) // orphans become our children
	SET(CHILD, $0)
	SET(ENDING, $0)
	SET(CODE, $(128+SIGKILL))
	SYS(const_sysGetpid, $0, $0, $0, $0)
	SET(Q, RESULT)
	STORE(AT(memory_self), 0, Q)

	// Open the lifeline, and ask for SIGIO when its writer writes or closes it.
	LOAD(P, STACK, LIFELINE_ARG)
	LOAD_BYTE(N, P, 0)
	IF_EQ(N, $0, fork)
	SYS(const_sysOpenat, $AT_FDCWD, P, $(O_NONBLOCK|O_CLOEXEC), $0)
	IF_LT(RESULT, $0, fail)
	SET(P, RESULT)
	STORE(AT(memory_lifeline), 0, P)
	SYS(const_sysFcntl, P, $F_SETOWN, Q, $0)
	SYS(const_sysFcntl, P, $F_SETFL, $(O_NONBLOCK|O_ASYNC), $0)

	// The first byte on the lifeline makes us a writer of our own stdin, and the second byte ends that.
readLifeline:
	LOAD(P, AT(memory_lifeline), 0)
	SYS(const_sysRead, P, AT(memory_scratch), $1, $0)
	IF_LT(RESULT, $0, lifelineHolds)
	IF_EQ(RESULT, $0, lifelineCut)
	LOAD(P, AT(memory_input), 0)
	IF_EQ(P, $0, holdInput)
	SYS(const_sysClose, P, $0, $0, $0)
	STORE(AT(memory_input), 0, $-1)
	JMP readLifeline
holdInput:
	SYS(const_sysOpenat, $AT_FDCWD, AT(preset_stdinPath), $(O_WRONLY|O_NONBLOCK|O_CLOEXEC), $0)
	STORE(AT(memory_input), 0, RESULT)
	JMP readLifeline
lifelineCut:
	IF_EQ(CHILD, $0, exit) // the agent has already given up, so don't start the command
	JMP killAll
lifelineHolds:
	IF_NE(CHILD, $0, await)

fork:
	SYS(const_sysClone, $SIGCHLD, $0, $0, $0)
	IF_LT(RESULT, $0, fail)
	IF_EQ(RESULT, $0, child)
	SET(CHILD, RESULT)
	NEGATE(RESULT)
	STORE(AT(memory_group), 0, RESULT)

	// Erase our arguments, or a check such as `pgrep -f server` would always find its own init. They
	// lie in a row, and N counts the NUL bytes that end them. Then let the child go on.
	LOAD(P, STACK, LIFELINE_ARG)
	LOAD(N, STACK, ARGC)
erase:
	LOAD_BYTE(Q, P, 0)
	STORE_BYTE(P, 0, $0)
	PLUS(P, $1)
	IF_NE(Q, $0, erase)
	PLUS(N, $-1)
	IF_GT(N, $1, erase)
	SYS(const_sysKill, CHILD, $SIGCHLD, $0, $0)
	IF_LT(RESULT, $0, fail)

// The main loop. N is the signal that has arrived.

await:
	SYS(const_sysSigtimedwait, AT(preset_allSignals), $0, $0, $8)
	IF_EQ(RESULT, $-EINTR, await)
	IF_LT(RESULT, $0, fail)
	SET(N, RESULT)
	IF_EQ(N, $SIGCHLD, reap)
	IF_NE(N, $SIGIO, translate)
	LOAD(P, AT(memory_lifeline), 0)
	IF_EQ(P, $0, translate)
	IF_EQ(ENDING, $0, readLifeline)
	JMP await

translate:
	IF_NE(N, $const_Suspend, forward)
	SET(N, $SIGSTOP)
forward:
	IF_EQ(CHILD, $0, await)
	STORE_BYTE(N, const_dataAddress+memory_forwarded, $1)
	SYS(const_sysKill, CHILD, N, $0, $0)
	JMP await

// Reap all children that have exited. The first byte of a wait status holds the fatal signal, or 0
// after an exit, or 0x7f after a stop. The second holds the exit code, or the signal that stopped it.

reap:
	SYS(const_sysWait4, $-1, AT(memory_scratch), $(WNOHANG|WUNTRACED), $0)
	IF_LT(RESULT, $0, exit) // no child is left
	IF_EQ(RESULT, $0, sweep)
	IF_NE(RESULT, CHILD, reap)
	LOAD(P, AT(memory_group), 0)
	LOAD_BYTE(N, AT(memory_scratch), 0)
	LOAD_BYTE(Q, AT(memory_scratch), 1)
	MASK(N, $0x7f)
	IF_NE(N, $0x7f, ended)
	IF_NE(Q, $SIGTSTP, reap)
	SYS(const_sysKill, P, $SIGCONT, $0, $0) // undo Ctrl-Z: there is no shell in which to type fg
	JMP reap

ended:
	SET(CHILD, $0)
	SET(CODE, Q)
	IF_EQ(N, $0, chooseEnding)
	SET(CODE, N)
	PLUS(CODE, $128)
chooseEnding:
	LOAD(Q, AT(memory_lifeline), 0)
	IF_EQ(Q, $0, mainEnded)
	IF_NE(ENDING, $0, reap)

	// Stop all descendants before any of them is killed. Otherwise the psql of `cat | su -c psql` would take the death of cat for the
	// end of its input, and commit.
killAll:
	SET(ENDING, $SIGKILL)
	STORE(AT(memory_round), 0, $const_firstRound)
	LOAD(P, AT(memory_group), 0)
	SYS(const_sysKill, P, $SIGSTOP, $0, $0)
	JMP reap

mainEnded:
	LOAD_BYTE(Q, N, const_dataAddress+memory_forwarded)
	IF_EQ(Q, $0, exit) // when PID 1 exits, the kernel kills all other processes
	SYS(const_sysFcntl, $0, $F_GETPIPE_SZ, $0, $0)
	IF_GT(RESULT, $0, killAll) // a client sends input, which one process may pass to the next
	SET(ENDING, N)
	JMP reap

// A sweep sends ENDING to our children. When one of them dies, its children become ours, and its
// SIGCHLD causes the next sweep. /proc only supplies the PIDs to try: waitid fails for a process that
// is not our child, and a child's PID can't be reused before we reap it.
//
// After killAll, the first sweeps are rounds that act on all descendants. They count down. Each round above 1 stops and marks the
// processes whose parent is the init or has a mark, until a round finds no more. Round 1 kills the marked processes.
//
// P is the next directory entry, and N the PID in the current one.

sweep:
	IF_EQ(ENDING, $0, await)
	STORE(AT(memory_signaled), 0, $0)
	SYS(const_sysOpenat, $AT_FDCWD, AT(preset_procPath), $0, $0)
	STORE(AT(memory_procDir), 0, RESULT)
readEntries:
	LOAD(Q, AT(memory_procDir), 0)
	SET(P, AT(memory_entries))
	SYS(const_sysGetdents64, Q, P, $(memory_marked-memory_entries), $0)
	IF_LT(RESULT, $1, swept)
	PLUS(RESULT, P)
	STORE(AT(memory_entriesEnd), 0, RESULT)
nextEntry:
	LOAD(Q, AT(memory_entriesEnd), 0)
	IF_EQ(P, Q, readEntries)
	SET(Q, P)
	STORE(AT(memory_entry), 0, P)
	LOAD(N, P, D_RECLEN)
	MASK(N, $0xffff)
	PLUS(P, N)
	SET(N, $0)
nextDigit:
	LOAD_BYTE(RESULT, Q, D_NAME)
	IF_EQ(RESULT, $0, tryPID)
	IF_LT(RESULT, $'0', nextEntry)
	IF_GT(RESULT, $'9', nextEntry)
	MASK(RESULT, $0xf)
	TIMES(N, $10)
	PLUS(N, RESULT)
	PLUS(Q, $1)
	JMP nextDigit

tryPID:
	STORE(AT(memory_pid), 0, N)
	LOAD(Q, AT(memory_round), 0)
	IF_EQ(Q, $0, tryChild)
	FIND_MARK
	LOAD(Q, AT(memory_round), 0)
	IF_GT(Q, $1, readStat)
	IF_EQ(RESULT, $0, nextEntry)
	LOAD(N, AT(memory_pid), 0)
	SYS(const_sysKill, N, $SIGKILL, $0, $0)
	JMP nextEntry

	// The file begins with "PID (NAME) STATE PARENT ". NAME may contain any character, so look for the last parenthesis.
readStat:
	IF_NE(RESULT, $0, nextEntry)
	LOAD(Q, AT(memory_procDir), 0)
	LOAD(N, AT(memory_entry), 0)
	PLUS(N, $D_NAME)
	SYS(const_sysOpenat, Q, N, $0, $0)
	SET(Q, RESULT)
	SYS(const_sysOpenat, Q, AT(preset_statName), $0, $0)
	SET(N, RESULT)
	SYS(const_sysClose, Q, $0, $0, $0)
	SYS(const_sysRead, N, AT(memory_scratch), $STAT_BYTES, $0)
	SET(Q, RESULT)
	SYS(const_sysClose, N, $0, $0, $0)
findNameEnd:
	IF_LT(Q, $1, nextEntry)
	PLUS(Q, $-1)
	LOAD_BYTE(N, Q, const_dataAddress+memory_scratch)
	IF_NE(N, $CLOSING_PARENTHESIS, findNameEnd)
	SET(N, $0)
nextParentDigit:
	LOAD_BYTE(RESULT, Q, const_dataAddress+memory_scratch+4)
	IF_LT(RESULT, $'0', tryParent)
	MASK(RESULT, $0xf)
	TIMES(N, $10)
	PLUS(N, RESULT)
	PLUS(Q, $1)
	JMP nextParentDigit
tryParent:
	MASK(N, $(const_maxPIDs-1))
	LOAD(Q, AT(memory_self), 0)
	IF_EQ(N, Q, stop)
	FIND_MARK
	IF_EQ(RESULT, $0, nextEntry)
stop:
	LOAD(N, AT(memory_pid), 0)
	FIND_MARK
	SET_MARK
	STORE(AT(memory_signaled), 0, $1)
	LOAD(N, AT(memory_pid), 0)
	SYS(const_sysKill, N, $SIGSTOP, $0, $0)
	JMP nextEntry

tryChild:
	SYS(const_sysWaitid, $P_PID, N, AT(memory_scratch), $(WEXITED|WNOHANG|WNOWAIT))
	IF_LT(RESULT, $0, nextEntry)
	IF_NE(ENDING, $SIGKILL, askOnce)
	SYS(const_sysKill, N, $SIGKILL, $0, $0)
	IF_LT(RESULT, $0, nextEntry)
	STORE(AT(memory_signaled), 0, $1)
	NEGATE(N)
	SYS(const_sysKill, N, $SIGKILL, $0, $0) // its process group too, which no fork can outrun
	JMP nextEntry

	// Many servers take a second stop signal as an order to quit without saving.
askOnce:
	FIND_MARK
	IF_NE(RESULT, $0, nextEntry)
	SET_MARK
	LOAD(N, AT(memory_pid), 0)
	SYS(const_sysKill, N, ENDING, $0, $0)
	JMP nextEntry

swept:
	SYS(const_sysClose, Q, $0, $0, $0)
	IF_NE(ENDING, $SIGKILL, await)
	LOAD(N, AT(memory_signaled), 0)
	LOAD(Q, AT(memory_round), 0)
	IF_NE(Q, $0, nextRound)
	IF_NE(N, $0, await)
	JMP exit // we may not kill those that are left, so don't wait for them

nextRound:
	PLUS(Q, $-1)
	STORE(AT(memory_round), 0, Q)
	IF_EQ(Q, $0, killGroup)
	IF_NE(N, $0, sweep)
	STORE(AT(memory_round), 0, $1)
	JMP sweep
killGroup:
	LOAD(P, AT(memory_group), 0)
	SYS(const_sysKill, P, $SIGKILL, $0, $0)
	JMP reap

// The child waits until the arguments are erased. It then gets a process group of its own, which is
// in the foreground if there is a terminal, and becomes the command.

child:
	SYS(const_sysSigtimedwait, AT(preset_childSignal), $0, $0, $8)
	SYS(const_sysSetpgid, $0, $0, $0, $0)
	SYS(const_sysGetpid, $0, $0, $0, $0)
	STORE(AT(memory_scratch), 0, RESULT)
	SYS(const_sysIoctl, $0, $TIOCSPGRP, AT(memory_scratch), $0)

	LOAD(N, AT(preset_dropKill), 0)
	IF_EQ(N, $0, unblock)
	SET(P, AT(memory_scratch))
	SYS(const_sysCapget, AT(preset_capHeader), P, $0, $0)
dropKill: // from the effective, permitted and inheritable sets, of 4 bytes each
	LOAD_BYTE(N, P, 0)
	MASK(N, $(0xff-(1<<CAP_KILL)))
	STORE_BYTE(P, 0, N)
	PLUS(P, $4)
	IF_LT(P, AT(memory_scratch+12), dropKill)
	SYS(const_sysCapset, AT(preset_capHeader), AT(memory_scratch), $0, $0)
	IF_LT(RESULT, $0, fail)

unblock:
	SYS(const_sysSigprocmask, $SIG_SETMASK, AT(memory_oldMask), $0, $8)

	// Let P point to the candidates, Q to the command's argv and N to the environment.
	SET(P, STACK)
	PLUS(P, $FIRST_CANDIDATE)
	SET(Q, P)
findCommand:
	LOAD(N, Q, 0)
	LOAD_BYTE(N, N, 0)
	PLUS(Q, $8)
	IF_NE(N, $0, findCommand)
	SET(N, Q)
findEnvironment:
	LOAD(RESULT, N, 0)
	PLUS(N, $8)
	IF_NE(RESULT, $0, findEnvironment)

	// Try the candidates as execvp(3) does. CODE is the error to report.
	SET(CODE, $-ENOENT)
nextCandidate:
	LOAD(RESULT, P, 0)
	PLUS(P, $8)
	IF_EQ(P, Q, notRun)
	SYS(const_sysExecve, RESULT, Q, N, $0)
	IF_EQ(RESULT, $-ENOENT, nextCandidate)
	IF_EQ(RESULT, $-ENOTDIR, nextCandidate)
	SET(CODE, RESULT)
	IF_EQ(RESULT, $-EACCES, nextCandidate)
notRun:
	LOAD(Q, Q, 0)
	JMP report

// Errors. report prints that the program named by Q failed with -errno in CODE, and exits as a
// shell would.

// PRINT writes the string at the address a to stderr. label must be unique.
#define PRINT(a, label) \
	SET(P, a); \
	SET(N, $-1); \
label: \
	LOAD_BYTE(RESULT, P, 0); \
	PLUS(P, $1); \
	PLUS(N, $1); \
	IF_NE(RESULT, $0, label); \
	SYS(const_sysWrite, $2, a, N, $0)

fail: // one of the init's own system calls has failed
	SET(CODE, RESULT)
	LOAD(Q, STACK, ARGV0)
report:
	PRINT(AT(preset_cannotRun), measurePrefix)
	PRINT(Q, measureName)
	NEGATE(CODE)
	SET(Q, CODE)
	IF_LT(Q, $const_reasonCount, printReason)
	SET(Q, $0)
printReason:
	TIMES(Q, $const_textSize)
	PLUS(Q, AT(preset_reasons))
	PRINT(Q, measureReason)
	SET(N, CODE)
	SET(CODE, $127)
	IF_EQ(N, $ENOENT, exit)
	SET(CODE, $126)

exit:
	SYS(const_sysExitGroup, CODE, $0, $0, $0)
	JMP exit
