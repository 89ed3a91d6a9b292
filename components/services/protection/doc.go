// Package protection decides when a team's volumes get snapshots, where these go, and which ones are kept. The core of the
// services feeds one Keeper, and saves its records together with its own.
//
// The Keeper has a book for each volume that has a policy or snapshots. A book outlives its volume. It lists the volume's
// repositories, one in each store that was ever used, and an entry for each snapshot:
//
//	Take, with its read-back ──▶ good ── retention, or a user ──▶ deleting ── Prune ──▶ (gone)
//	                            ▲   │ damage in its repository
//	                     Verify │   ▼
//	List ─────────────────────▶ unverified ── Verify ──▶ damaged
//
// A survey visits all books, and starts the steps that are due. It runs when something has changed or a time has come, so
// most calls of Flush cost nothing.
//
// # Invariants
//
//  1. A book has at most one step, and none while it is held or the cluster is paused.
//  2. Retention deletes only scheduled snapshots of the present volume, and never the newest good one.
//  3. A repository is erased only if a List has shown that it has no snapshot that the catalogue lacks or wants. The
//     catalogue may be older than the repository, as after a restore of the masters.
//
// docs/guides/snapshots.md describes the behaviour for users.
//
//mezzo:pure package
package protection
