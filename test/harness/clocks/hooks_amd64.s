// Patch copies these functions into another program. So they refer to no symbol, and each must fit into a hook.

#include "go_asm.h"
#include "textflag.h"

#define SYS_open 2
#define SYS_close 3
#define SYS_fstat 5
#define SYS_mmap 9
#define SYS_time 201
#define SYS_timer_settime 223
#define SYS_clock_gettime 228
#define SYS_clock_nanosleep 230
#define SYS_newfstatat 262

#define CLOCK_REALTIME 0
#define CLOCK_MONOTONIC 1
#define CLOCK_BOOTTIME 7
#define TIMER_ABSTIME 1

// READ reads a clock into the struct timespec at -16(SP), and adds an offset to its seconds.
#define READ(clock, offset) \
	MOVL $SYS_clock_gettime, AX; \
	MOVL $clock, DI; \
	LEAQ -16(SP), SI; \
	SYSCALL; \
	MOVL $const_offsetsAddress, AX; \
	MOVQ offset(AX), AX; \
	ADDQ AX, -16(SP)

// start is the entry point of the process. It maps the clock's file, or zeros if there is no such file.
TEXT start<>(SB), NOSPLIT|NOFRAME, $0
	MOVL $SYS_open, AX
	MOVL $(const_segmentAddress+segment_Path), DI
	XORL SI, SI
	SYSCALL
	MOVQ AX, R8
	MOVL $0x11, R10 // MAP_FIXED|MAP_SHARED
	TESTQ AX, AX
	JPL opened
	MOVL $0x32, R10 // MAP_FIXED|MAP_PRIVATE|MAP_ANONYMOUS
opened:
	MOVL $SYS_mmap, AX
	MOVL $const_offsetsAddress, DI
	MOVL $offsets__size, SI
	MOVL $1, DX // PROT_READ
	XORL R9, R9
	SYSCALL
	MOVL $SYS_close, AX
	MOVQ R8, DI
	SYSCALL
	MOVL $const_segmentAddress, AX
	MOVQ segment_Entry(AX), AX
	JMP AX

// now replaces time.now. It returns the wall clock in AX (seconds) and BX (nanoseconds), and the monotonic clock in CX.
// It tries again if Clock.Pass ran meanwhile, because half of that change would look like a step.
TEXT now<>(SB), NOSPLIT|NOFRAME, $0
	MOVL $const_offsetsAddress, R9
again:
	MOVQ offsets_version(R9), R10
	READ(CLOCK_REALTIME, offsets_wall)
	MOVQ -16(SP), R8
	MOVQ -8(SP), BX
	READ(CLOCK_MONOTONIC, offsets_monotonic)
	TESTQ $1, R10
	JNE again
	CMPQ R10, offsets_version(R9)
	JNE again
	IMUL3Q $1000000000, -16(SP), CX
	ADDQ -8(SP), CX
	MOVQ R8, AX
	RET

// nanotime replaces runtime.nanotime1, which returns the monotonic clock on the stack.
TEXT nanotime<>(SB), NOSPLIT|NOFRAME, $0-8
	READ(CLOCK_MONOTONIC, offsets_monotonic)
	IMUL3Q $1000000000, -16(SP), AX
	ADDQ -8(SP), AX
	MOVQ AX, ret+0(FP)
	RET

// syscall replaces Syscall6. It gets the number in AX and the arguments in BX, CX, DI, SI, R8 and R9. It returns the results in
// AX and BX, and errno in CX.
TEXT syscall<>(SB), NOSPLIT|NOFRAME, $0
	MOVQ SI, R10
	MOVQ DI, DX
	MOVQ CX, SI
	MOVQ BX, DI
	MOVQ AX, R12
	MOVL $const_offsetsAddress, R13

	// The kernel needs an absolute deadline in its own time. Such a deadline is assumed to be an uptime, and is changed in place.
	CMPQ SI, $TIMER_ABSTIME
	JNE call
	MOVQ offsets_monotonic(R13), BX
	CMPQ AX, $SYS_clock_nanosleep
	JNE timer
	SUBQ BX, (DX)
timer:
	CMPQ AX, $SYS_timer_settime
	JNE call
	SUBQ BX, 16(DX)

call:
	SYSCALL
	CMPQ AX, $-4095
	JCS succeeded
	NEGQ AX
	MOVQ AX, CX
	MOVQ $-1, AX
	XORL BX, BX
	RET

succeeded:
	MOVQ DX, BX
	CMPQ R12, $SYS_fstat
	JEQ stat
	CMPQ R12, $SYS_clock_gettime
	JEQ clock
	MOVQ DX, SI
	CMPQ R12, $SYS_newfstatat
	JEQ stat
done:
	XORL CX, CX
	RET

clock:
	MOVQ offsets_wall(R13), CX
	CMPQ DI, $CLOCK_REALTIME
	JEQ add
	MOVQ offsets_monotonic(R13), CX
	CMPQ DI, $CLOCK_MONOTONIC
	JEQ add
	CMPQ DI, $CLOCK_BOOTTIME
	JNE done
add:
	ADDQ CX, (SI)
	JMP done

	// The three times in the struct stat at SI get the offset that the clock had when the kernel wrote them.
stat:
	MOVL $SYS_time, AX
	XORL DI, DI
	SYSCALL
	LEAQ 1(AX), R8
	XORL AX, AX
	LEAQ 120(SI), R9 // the end of st_ctim
	ADDQ $(72-16), SI // before st_atim
field:
	ADDQ $16, SI
	CMPQ SI, R9
	JEQ done
	CMPQ (SI), R8
	JGT field // A time in the kernel's future comes from the program.
	IMUL3Q $1000000000, (SI), DX
	ADDQ 8(SI), DX
	IMUL3Q $change__size, offsets_changes(R13), CX
earlier:
	SUBQ $change__size, CX
	JMI field
	CMPQ DX, (offsets_history+change_since)(R13)(CX*1)
	JLT earlier
	MOVQ (offsets_history+change_wall)(R13)(CX*1), DX
	ADDQ DX, (SI)
	JMP field

// func hooks() (start, now, nanotime, syscall *hook)
TEXT ·hooks(SB), NOSPLIT, $0-32
	LEAQ start<>(SB), AX
	MOVQ AX, start+0(FP)
	LEAQ now<>(SB), AX
	MOVQ AX, now+8(FP)
	LEAQ nanotime<>(SB), AX
	MOVQ AX, nanotime+16(FP)
	LEAQ syscall<>(SB), AX
	MOVQ AX, syscall+24(FP)
	RET
