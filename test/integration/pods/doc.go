// Package pods tests Kubernetes's API for pods on a closed cluster (test/harness/netns). A long test compares its answers with those of a
// real kube-apiserver.
package pods
