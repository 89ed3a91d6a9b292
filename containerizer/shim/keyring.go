package shim

import (
	"errors"
	"fmt"
	"runtime"

	"golang.org/x/sys/unix"
)

// A container must not inherit the shim's session keyring, which may contain the keys of an admin's login. runc would create a new one
// as the container's root, but all containers of a tenant share that user, and the kernel allows a user only 200 keys. The host's root
// may have a million. So the shim creates the keyring, and tells the runtime to keep it.
//
// Source: keyrings(7), /proc/sys/kernel/keys/maxkeys and root_maxkeys.

// keepKeyring is the flag of `create` with which runc and crun create no keyring. It also applies to each later `exec`.
const keepKeyring = "--no-new-keyring"

// withNewKeyring calls start on a thread that has a new, empty session keyring, which the child that start executes inherits. The
// thread keeps that keyring, so the shim must start all its children in this way.
func withNewKeyring(start func() (pid int, err error)) (int, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	// Without a name, the keyring is always new. ENOSYS means that the kernel has no keys.
	if _, err := unix.KeyctlInt(unix.KEYCTL_JOIN_SESSION_KEYRING, 0, 0, 0, 0); err != nil && !errors.Is(err, unix.ENOSYS) {
		return 0, fmt.Errorf("create a session keyring: %w", err)
	}
	return start()
}
