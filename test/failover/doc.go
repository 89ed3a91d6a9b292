// Package failover tests clusters of real mezzo processes on this machine. Most tests kill or
// suspend masters, agents, executors or containerd while a framework runs tasks. Others cover
// upgrades, security and JVM frameworks.
//
// The main helpers are process and masters (cluster_test.go), testCluster (executors_test.go),
// framework (failover_test.go) and user (closed_test.go).
package failover
