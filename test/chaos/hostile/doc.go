// Package hostile tests the built mezzo binary against malformed and hostile input from clients,
// frameworks, agents and tasks. The daemons run as real processes on this machine.
//
// Start with TestCluster in suite_test.go, which runs the test… functions of the other files against
// one shared cluster. The other top-level tests start their own daemons.
package hostile
