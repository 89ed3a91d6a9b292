// Package snapshot keeps copies of directories in kopia repositories. It does not depend on the cluster or on containers.
//
//	directory ── Take ─▶ repository ── Fetch ─▶ directory
//	                     List, Verify, Prune
//
// A snapshot has the directory "data", which the program kopia can restore, and the file "extras.jsonl" with what kopia
// can't store. kopia's library encrypts, packs and indexes. This package reads and writes the files, through tenantfs.
//
// Files are cut into chunks of a fixed size, and a chunk's hash is its name in the repository. A pass over a directory
// writes a listing: a local file with a record for each entry, in a fixed order. Each pass reads the listing of the pass
// before, and skips the files that provably have not changed. So the pass during a freeze has little left to do.
//
//	take.go     the order of the passes, and the freeze
//	scan.go     one pass, and the proof that a file has not changed
//	spool.go    where chunks wait until the thaw
//	tree.go     a listing as kopia's directories, and back
//	object.go   kopia's objects, as streams
//	session.go  an open repository, and its chunks
//	guard.go    what happens to each blob: fencing, reading back, caching
//
// # Invariants
//
//  1. A snapshot never refers to a chunk that is known to be missing or damaged.
//  2. Memory grows by about 50 bytes for each chunk of a repository, and with the names in one directory. All else streams.
//  3. The state directories are caches. Without them, a call only reads more.
//  4. Of several calls that write to a repository, the one that began last wins, and the others fail.
//
// See docs/design/068-snapshot-engine.md.
package snapshot
