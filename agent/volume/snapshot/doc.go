// Package snapshot keeps copies of directories in kopia repositories. It does not depend on the cluster or on containers.
//
//	directory ── Take ─▶ repository ── Fetch ─▶ directory
//
// This package reads and writes the files, through tenantfs. Package kopiarepo stores them, and lists, verifies and prunes snapshots.
//
// Files are cut into chunks of a fixed size, and a chunk's hash is its name in the repository. A pass over a directory
// writes a listing: a local file with a record for each entry, in a fixed order. Each pass reads the listing of the pass
// before, and skips the files that provably have not changed. So the pass during a freeze has little left to do.
//
//	take.go     the order of the passes, and the freeze
//	scan.go     one pass, and the proof that a file has not changed
//	quiet.go    the proof that a whole volume has not changed
//	spool.go    where chunks wait until the thaw
//	fetch.go    the way back, which writes only what differs
//
// # Invariants
//
//  1. Memory grows with the names in one directory, and not with the size of a volume.
//  2. The state directories are caches. Without them, a call only reads more.
//
// See docs/design/volumes.md#taking-a-snapshot.
package snapshot
