// Package security is the isolator that protects the host from containers. It drops capabilities,
// filters system calls with seccomp, stops setuid programs from gaining privileges, and masks the
// files in /proc and /sys that expose the host.
//
// It only edits the OCI spec, so it works on every host regardless of how resources are limited, and
// has nothing to clean up.
//
// It must be the first isolator, and the spec must already contain its process, mounts and devices.
package security
