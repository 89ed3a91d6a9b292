// Package sandbox creates, measures and removes sandboxes (the working directories of containers).
// Package workdir computes their paths.
//
// # Invariants
//
//  1. IDs are validated before they are used as file names.
//  2. Sandboxes are created and removed through an os.Root, so that neither ".." nor a symlink
//     planted by a task can lead outside that root.
//  3. A directory above each sandbox is closed to all users of the host but root.
//  4. The Collector renames a sandbox before it deletes any file of it.
package sandbox
