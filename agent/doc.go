// Package agent runs the tasks of one machine. A pure state machine, the core, makes all decisions. One goroutine, the loop, gives it
// events, saves its changes, and only then passes its effects to the parts. They do slow work in workers, which post their results.
//
//	masterlink ─┐                                                  ┌─▶ runner ─▶ hooks ─▶ containerizer
//	httpapi ────┼─▶ inbox ─▶ loop ─▶ core ─▶ checkpoint ─ effects ─┴─▶ the master, executors, checks, history
//	workers ────┘
//
// This package has the loop, and connects the parts (parts.go). Each subject has a folder:
//
//	core        the states of tasks, executors and nested containers, and their status updates
//	launch      turns a task into the plan of its container
//	runner      takes a container through its life, with hooks that prepare, recover and undo
//	volume      the store of all volumes, and their snapshots, restores and moves
//	qos         protects tasks from their neighbours: disk space, memory, I/O and lent CPUs
//	tally       adds up what each team reserves and uses, by day
//	masterlink  follows the leading master, and ends tasks whose lease has run out
//	shutdown    lets systemd wait until the tasks have stopped, before the machine shuts down
//	httpapi     answers operators and executors, from an immutable snapshot of the state
//	sandbox, fetch, probe, traffic         a task's directory, downloads, checks and endpoints
//	workdir, checkpoint, history, health   the agent's own paths, saved state, ended tasks and faults
//
// # Invariants
//
//  1. Only the loop calls the core. It waits for I/O only to save state, and to create or rename a persistent volume.
//  2. At most one stream to a master exists. If its queue overflows, it is closed, and the next one resends what is unacknowledged.
//  3. Every goroutine started by Run has ended when Run returns. Containers run on.
//  4. A path built from an ID never escapes work_dir, and a requested path never escapes its sandbox.
package agent
