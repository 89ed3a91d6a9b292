// Package failover tests clusters of real mezzo processes on this machine. Most tests kill or
// suspend masters, agents, executors or containerd while a framework runs tasks. Others cover
// upgrades, security and JVM frameworks.
//
// The shared fixtures are masters, testCluster, framework and javaProcess. Each is in a file named
// after it. zookeeper_test.go starts a ZooKeeper.
package failover
