// Package webhooks tests on closed clusters in namespaces that outages and failures reach a receiver outside the cluster.
package webhooks
