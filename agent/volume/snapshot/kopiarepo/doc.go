// Package kopiarepo stores trees of files in a kopia repository. It is the only package that knows kopia's formats, and it never
// opens a tenant's file. Its callers see Records and chunks, and of kopia only the interface blob.Storage.
//
// A snapshot has the directory "data", which the program kopia can restore, and the file "extras.jsonl" with what kopia
// can't store.
//
// kopia's library opens a repository, hashes, compresses, encrypts, packs and indexes chunks, and saves manifests. These files go
// below its intended API, and must be checked with each new version of kopia. snapshot.TestProgramKopia does that.
//
//	file                 instead of           because that
//	object.go, tree.go   object.Writer, Open  needs the bytes of unchanged chunks, and keeps a whole directory in memory
//	bytes.go             object.Writer        can't hash a chunk without uploading it, as a pause must
//	session.go: create   repo.Initialize      turns on epochs, which remember each chunk that ever existed
//	manifest.go          ListSnapshots        fails for all snapshots if one manifest is damaged
//	copy.go              SaveSnapshot         gives each manifest a new ID
//	prune.go             maintenance.Run      frees room only after days, and never in a full repository
//	repair.go            repo.Open            fails at a damaged blob of the index
//
// # Invariants
//
//  1. A snapshot never refers to a chunk that is known to be missing or damaged.
//  2. Memory grows by about 50 bytes for each chunk of a repository. All else streams.
//  3. Of several calls that write to a repository, the one that began last wins, and the others fail. See guard.go.
//
// See docs/design/volumes.md#taking-a-snapshot.
package kopiarepo
