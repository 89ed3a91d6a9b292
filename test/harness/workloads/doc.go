// Package workloads has what the users of a cluster in package netns run, and how a test talks to it: PostgreSQL, etcd, Spark,
// a gate at which programs report their steps, and a chat server for webhooks.
//
// It reads examples from docs/, so the test's directory must be two levels below test/.
package workloads

const docs = "../../../docs/"
