// Package containerizer runs the agent's containers. It launches them, waits for them to exit,
// signals, measures and removes them, and recovers them after the agent restarts.
//
// Why not use containerd's client directly? The agent promises that no task runs twice and that
// no exit is lost, while the agent, containerd or a shim may die at any moment. This package
// turns containerd's calls, each of which may fail halfway, into a few idempotent ones:
//
//	taken, orphans, err := c.Recover(ctx, known) // once, after the agent's start
//	l, err := c.Launch(ctx, spec)                // a retry never starts a second process
//	end, err := c.Wait(ctx, id)                  // a retry returns the same exit status
//	err = c.Destroy(ctx, id)                     // only after the agent has saved the exit
//
// Three components share the work. containerd manages images, snapshots and processes. The isolators
// (package isolator) enforce resource limits and protect the host. Package images pulls images.
// The main calls take these steps:
//
//	Launch:  get image ─ snapshot ─ look up user ─ join network ─ build OCI spec ─ Isolators.Prepare ─ create ─ start
//	            │ error: everything is removed again, all errors are returned
//	Wait:    await exit ─ await end of output ─ ask isolators for a limitation ─ read final usage
//	Destroy: kill all ─ await exit ─ delete containerd's task, record and snapshot ─ Isolators.Cleanup ─ leave network
//
// # What a container sees
//
// A container has its own processes, mounts, host name, message queues and cgroups. By default it
// shares the host's network and name servers (see Spec.Network), and it sees its sandbox. Without an image, it
// sees the host's files at their usual paths, below a read-only root directory, except the cluster's own files (protect.go).
//
// A container's "first process" is its PID 1, and its "main process" runs the task's command. The
// first is an init and the main process its child, unless the command must be PID 1 itself (see
// init.go). An "extra process" is one that Exec starts later, under an init of its own.
//
// # Has it started?
//
// runc starts a container in two steps: "create" starts a process that blocks, and "start" lets that
// process exec the task's command. If the agent dies in between, its successor must find out whether
// the command has begun: starting it again could run the task twice, and giving up could lose the
// task. So before the agent requests the start, it writes a marker file (marks.go) that identifies
// the program that the blocked process is running (program.go). As long as the process still runs
// that program, the command has not begun. That is the only proof: an error of the start proves
// nothing, and neither does a container that containerd no longer has. Without the proof, the marker
// file stays until Destroy.
//
// # Invariants
//
//  1. Only containerd's responses to Wait and Get are trusted, since its events can be lost. A
//     call that fails says nothing about the container.
//  2. Everything about a container is kept outside this process: in containerd, in the kernel and
//     in StateDir. So restarts of the agent and of containerd change nothing. The exit can be
//     read until Destroy; an agent saves it before it calls Destroy.
//  3. If an exit code was lost, Termination.Unknown is set. A code is never made up.
//  4. Calls that modify the same container are serialized. Destroy cancels a Launch in progress.
//  5. The host never sees a container's mounts, with two exceptions: the snapshot that containerd
//     mounts and, while runc creates the container, the sources of its volumes and layers in
//     /run/mezzo/mounts. The host's root directory is never bind-mounted.
//  6. What is checked before a mount is what is mounted: the source of a volume is opened once,
//     and its path is not used again.
//
// The package runs no background goroutines, except those that copy the streams of Exec, and those
// that wait for a shim's answer to a ping. All other work is done before the call returns.
package containerizer
