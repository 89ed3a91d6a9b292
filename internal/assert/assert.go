// Package assert checks internal invariants and panics if one is violated. Never assert on external
// input (network, disk, flags); validate it and return an error instead.
package assert

import "fmt"

// That panics with the formatted message if cond is false. Release builds check it too.
func That(cond bool, format string, args ...any) {
	if !cond {
		panic("assertion violated: " + fmt.Sprintf(format, args...))
	}
}
