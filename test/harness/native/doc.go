// Package native lets tests run the built binary directly on this machine instead of in a VM, with
// a real containerd but without resource limits (--isolation=none). It serves tests that do not
// need cgroups v2, such as those of clients, the command line and crash recovery.
package native
