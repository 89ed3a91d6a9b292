//go:build !linux

package cluster

import (
	"errors"
	"fmt"
)

// inNetns calls f if name is empty. Otherwise it fails, because only Linux has network namespaces.
func inNetns(name string, f func() error) error {
	if name != "" {
		return fmt.Errorf("enter network namespace %s: %w", name, errors.ErrUnsupported)
	}
	return f()
}
