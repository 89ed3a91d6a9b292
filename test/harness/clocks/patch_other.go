//go:build !amd64

package clocks

import "errors"

// Supported reports whether Patch works on this architecture.
const Supported = false

// Patch needs amd64.
func Patch(_, _, _ string) error { return errors.ErrUnsupported }
