// Package platform runs tasks with limits on two VMs that differ from those of the other tests: an emulated arm64, and one on which
// SELinux enforces Debian's policy.
//
//	make platform-test                      both, one after the other
//	make platform-test KINDS=arm64 KEEP=1   one, which keeps running
package platform
