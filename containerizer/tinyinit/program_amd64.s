#include "go_asm.h"
#include "textflag.h"

// The registers and macros that program.h describes. CX is a scratch register.

#define RESULT AX
#define P      BX
#define Q      R9
#define N      R12
#define CHILD  R13
#define CODE   R14
#define ENDING R15
#define STACK  SP

#define SET(r, v)         MOVQ v, r
#define PLUS(r, v)        ADDQ v, r
#define TIMES(r, v)       IMULQ v, r
#define MASK(r, v)        ANDQ v, r
#define NEGATE(r)         NEGQ r
#define SHIFT_LEFT(r, v)  MOVQ v, CX; SHLQ CX, r
#define SHIFT_RIGHT(r, v) MOVQ v, CX; SHRQ CX, r

#define LOAD(r, a, off)       MOVQ a, CX; MOVQ (off)(CX), r
#define LOAD_BYTE(r, a, off)  MOVQ a, CX; MOVBQZX (off)(CX), r
#define STORE(a, off, v)      MOVQ a, CX; MOVQ v, (off)(CX)
#define STORE_BYTE(a, off, v) MOVQ a, CX; MOVB v, (off)(CX)

#define IF_EQ(r, v, label) CMPQ r, v; JEQ label
#define IF_NE(r, v, label) CMPQ r, v; JNE label
#define IF_LT(r, v, label) CMPQ r, v; JLT label
#define IF_GT(r, v, label) CMPQ r, v; JGT label

#define SYS(number, a, b, c, d) \
	MOVQ a, DI; MOVQ b, SI; MOVQ c, DX; MOVQ d, R10; MOVQ $0, R8; MOVQ $number, AX; SYSCALL

TEXT ·program(SB), NOSPLIT|NOFRAME, $0-0
#include "program.h"

TEXT ·programStart(SB), NOSPLIT, $0-8
	LEAQ ·program(SB), AX
	MOVQ AX, ret+0(FP)
	RET
