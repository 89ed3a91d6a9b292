// Package sandbox makes and removes the directories that containers run in, and the
// directories of volumes. Package workdir computes their paths.
//
// # Invariants
//
//  1. Ids are validated before they become names.
//  2. Everything below work_dir and below a sandbox is reached through an
//     os.Root: neither ".." nor a link that a task left there leads out.
//  3. Only regular files are read, and opening one never waits.
package sandbox
