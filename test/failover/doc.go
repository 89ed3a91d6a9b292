// Package failover tests clusters of real mezzo processes on this machine. Most tests kill or
// suspend masters, agents, executors or containerd while a framework runs tasks. Others cover
// upgrades, security and JVM frameworks.
//
// Each shared fixture is in a file of its name: process, masters, testCluster, framework, user and
// javaProcess. zookeeper_test.go starts a ZooKeeper.
package failover
