// Package checkpoint is the crash-safe key-value store in which an agent saves its state. Commits
// are atomic: after a crash, the file contains either all changes of a Commit or none. The file is a
// bbolt database. Because bbolt does not checksum its data pages, this package adds a checksum to
// each value.
//
// # Invariants
//
//  1. After Commit has returned without an error, the next Load returns its changes.
//  2. A damaged record is reported, and never returned.
//  3. A damaged file causes an error that names the file, never a panic.
package checkpoint
