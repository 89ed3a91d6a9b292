#include "go_asm.h"
#include "textflag.h"

// The registers and macros that program.h describes. R9 and R10 are scratch registers.

#define RESULT R11
#define P      R19
#define Q      R20
#define N      R21
#define CHILD  R22
#define CODE   R23
#define ENDING R24
#define STACK  RSP

#define SET(r, v)         MOVD v, r
#define PLUS(r, v)        MOVD v, R9; ADD R9, r
#define TIMES(r, v)       MOVD v, R9; MUL R9, r
#define MASK(r, v)        MOVD v, R9; AND R9, r
#define NEGATE(r)         NEG r, r
#define SHIFT_LEFT(r, v)  LSL v, r
#define SHIFT_RIGHT(r, v) LSR v, r

#define LOAD(r, a, off)       MOVD a, R9; MOVD (off)(R9), r
#define LOAD_BYTE(r, a, off)  MOVD a, R9; MOVBU (off)(R9), r
#define STORE(a, off, v)      MOVD a, R9; MOVD v, R10; MOVD R10, (off)(R9)
#define STORE_BYTE(a, off, v) MOVD a, R9; MOVD v, R10; MOVB R10, (off)(R9)

#define IF_EQ(r, v, label) MOVD v, R9; CMP R9, r; BEQ label
#define IF_NE(r, v, label) MOVD v, R9; CMP R9, r; BNE label
#define IF_LT(r, v, label) MOVD v, R9; CMP R9, r; BLT label
#define IF_GT(r, v, label) MOVD v, R9; CMP R9, r; BGT label

#define SYS(number, a, b, c, d) \
	MOVD a, R0; MOVD b, R1; MOVD c, R2; MOVD d, R3; MOVD $0, R4; MOVD $number, R8; SVC; MOVD R0, RESULT

TEXT ·program(SB), NOSPLIT|NOFRAME, $0-0
#include "program.h"

TEXT ·programStart(SB), NOSPLIT, $0-8
	MOVD $·program(SB), R0
	MOVD R0, ret+0(FP)
	RET
