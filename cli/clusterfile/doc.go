// Package clusterfile has `mezzo apply` and `mezzo export`. It is the shell of package clusterspec: it reads the file, its secrets and
// the state of the cluster, lets the leader check the plan, and sends the plan's requests.
package clusterfile
