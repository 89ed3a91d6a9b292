// Package doctor judges facts about machines and a cluster, and returns findings: what is wrong, what follows from it,
// and how to fix it. The package is pure. Package examine gathers the facts of one machine, and package survey those of
// a cluster.
//
// To add a check, add its evidence to Machine or Cluster, its finding to kinds, and its rule to the judge. A test
// demands a case for each finding, and its ID in docs/operation/doctor.md. docs/design/machines.md#the-doctor gives the reasons.
//
//mezzo:pure package
package doctor
