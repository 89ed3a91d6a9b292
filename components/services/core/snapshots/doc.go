// Package snapshots decides when a team's volumes get snapshots, where these go, and which ones are kept. The core of the
// services feeds one Controller, and saves its records together with its own.
//
// The Controller has a catalog for each volume that has a policy or snapshots. A catalog outlives its volume. It lists the volume's
// repositories, one in each store that was ever used, and an entry for each snapshot:
//
//	Take, with its read-back ──▶ good ── retention, or a user ──▶ deleting ── Prune ──▶ (gone)
//	                            ▲   │ damage in its repository
//	                     Verify │   ▼
//	List ─────────────────────▶ unverified ── Verify ──▶ damaged
//
// A sync pass visits all catalogs, and starts the steps that are due. It runs when something has changed or a time has come, so
// most calls of Flush cost nothing.
//
// descent.go says which volume a snapshot is of, and which one is the latest.
//
// # Invariants
//
//  1. A catalog has at most one step, and none while the cluster is paused. While it is held, only a scan may list its repositories.
//  2. Retention deletes only scheduled snapshots of the present volume, and never the latest good one that it descends from.
//  3. A repository is erased only if a List has shown that it has no snapshot that the catalog lacks or wants. The
//     catalog may be older than the repository, as after a restore of the masters.
//
// docs/guides/snapshots.md describes the behaviour for users.
//
//mezzo:pure package
package snapshots
