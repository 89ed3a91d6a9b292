// Package probe is called by the code that test/tools/mutate has instrumented. Each function takes the ID of a mutant, and
// behaves like the original code unless that mutant is active. IDs start at 1.
package probe

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"sync/atomic"
)

// The environment of an instrumented test.
const (
	// ActiveVar is the ID of the active mutant.
	ActiveVar = "MEZZO_MUTANT"
	// TraceVar names a file that gets a line "ID INFECTS" for each mutant that the test reaches.
	// A mutant infects a test if it would have changed a value or skipped a statement.
	TraceVar = "MEZZO_MUTANT_TRACE"
)

// MaxID is the highest ID that a mutant may have.
const MaxID = 1 << 20

var (
	active, _ = strconv.Atoi(os.Getenv(ActiveVar))
	trace     = openTrace()
	// traced records which lines the trace already has.
	traced [MaxID + 1]struct{ reached, infects atomic.Bool }
)

func openTrace() *os.File {
	path := os.Getenv(TraceVar)
	if path == "" {
		return nil
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		panic(err)
	}
	return f
}

func record(id int, infects bool) {
	done := &traced[id].reached
	if infects {
		done = &traced[id].infects
	}
	if done.Load() {
		return
	}
	done.Store(true)
	if _, err := fmt.Fprintln(trace, id, infects); err != nil {
		panic(err)
	}
}

// Choose returns mutated if the mutant is active, and otherwise original.
func Choose(id int, mutated, original bool) bool {
	if id == active {
		return mutated
	}
	if trace != nil {
		record(id, mutated != original)
	}
	return original
}

// Negate returns v, or !v in the mutant.
func Negate(id int, v bool) bool { return Choose(id, !v, v) }

// Less returns a < b, or a <= b in the mutant.
func Less[T cmp.Ordered](id int, a, b T) bool { return Choose(id, a <= b, a < b) }

// AtMost returns a <= b, or a < b in the mutant.
func AtMost[T cmp.Ordered](id int, a, b T) bool { return Choose(id, a < b, a <= b) }

// Greater returns a > b, or a >= b in the mutant.
func Greater[T cmp.Ordered](id int, a, b T) bool { return Choose(id, a >= b, a > b) }

// AtLeast returns a >= b, or a > b in the mutant.
func AtLeast[T cmp.Ordered](id int, a, b T) bool { return Choose(id, a > b, a >= b) }
