// Package operation performs the masters' operations on named volumes: the parts of snapshots, restores and moves. On the wire, each
// is a volumes.Step.
//
//	master ── Order ─▶ Manager ── queue ─┬─ Install, Retire, Discard ─▶ volume.Store
//	       ◀─ Report ──                  └─ all others ── Job ─▶ worker process (package worker)
//	                        hooks, package quiesce ◀── Message ──┘
//
// The agent never opens a repository. A worker does, in a cgroup of its own, and gets the keys through a pipe. The agent
// keeps all that concerns containers: the worker only asks it to run the hooks, to freeze and to thaw. Any failure on the
// agent's side kills the worker, because each operation can be repeated.
//
// A Manager keeps its operations in memory. A restarted agent knows none of them, and the masters order them again.
//
// # Invariants
//
//  1. Only one operation at a time has a volume, or a repository.
//  2. No container starts with a volume, and no caller imports or removes it, while its writers are frozen, while its
//     copies are renamed, or while a worker reads it in place as one point in time. In the last case the worker is killed
//     first, so a snapshot never delays a launch for long.
//  3. An After hook runs once its Before hook has begun, if necessary after the agent's restart.
//
// See docs/design/volumes.md#the-worker-and-the-pause.
package operation
