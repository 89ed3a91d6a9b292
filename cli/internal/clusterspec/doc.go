// Package clusterspec is the core of `mezzo apply` and `mezzo export`. A Cluster describes the settings of a cluster, and comes either
// from a file or from the masters:
//
//	file ── Parse ──▶ Cluster ─┐
//	                           ├─ NewPlan ──▶ Plan: the changes for people, and the requests that make them
//	masters ────────▶ State ───┤
//	                           └─ Document ─▶ file
//
// Each section of the file has a Go file here, and a row in the table sections. To add one, give Cluster a field, write the
// section's three functions, and let package clusterfile read its state and send its requests.
//
// docs/design/cluster-file.md gives the reasons, and docs/operation/cluster-file.md describes the format.
//
//mezzo:pure package
package clusterspec
