// Package failover kills, suspends or replaces masters, agents, executors and containerd on this machine, while a framework
// runs tasks. test/chaos/faults breaks whole hosts and their network.
package failover
