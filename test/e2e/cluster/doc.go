// Package cluster gives tests access to the machines that end-to-end tests run on.
//
// The program that created the machines (test/e2e/vm, or Vagrant) wrote a cluster file,
// which Load reads. A Node runs commands, starts processes, copies files and opens
// connections, all as root over one SSH connection.
//
// The machines may have a network namespace of their own. Then the package opens
// connections inside it, which needs root on this machine. This is transparent to callers.
package cluster
