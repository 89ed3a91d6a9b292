// Package server tests the .deb on virtual machines that look like servers. docs/design/testing.md#the-server-vm describes them.
//
//	make server-test                          builds the package, and runs all tests on a new VM
//	make server-test KEEP=1 RUN=TestDoctor    leaves the VM running; the next run installs the new build on it
//	make server-test NODES=3 CPUS=2           also runs the tests that need three machines
//	go run ./test/e2e/vm run n1               opens a shell
//	go run ./test/e2e/vm down
//
// Each file has one subject. Its tests begin with setUp, which returns a running cluster. They share the machines, so
// each test undoes its changes.
package server
