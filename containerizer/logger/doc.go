// Package logger is the process that receives a container's output and writes it to files in the
// sandbox.
//
// Why a process of its own? If the agent copied the output, a restart of the agent would lose
// some. If the container wrote to the files directly, a full disk would block it forever (see
// containerd issue 12462). So containerd's shim starts a logger for each container, as a child of
// its own. The logger survives the agent and containerd, and drops output that the disk rejects.
//
//	container ──pipe──▶ fd 3 ─┐                       ┌─▶ <sandbox>/stdout
//	          ──pipe──▶ fd 4 ─┤ <program> logger <dir> ├─▶ <sandbox>/stderr
//	     shim ◀──ready─── fd 5 ┘                       └
//
// The logger moves itself into a cgroup of its container (see InCgroup), so its CPU time, its page
// cache and its writes count against the container's limits.
//
// # Files
//
// The agent creates the files before the container starts. The logger opens them once and never
// through a symlink, so nothing that a task puts into its sandbox redirects the output. The logger
// itself creates the hidden files with the times of the output; see package outputtimes.
//
// # When is the output complete?
//
// The shim keeps the pipes open until the task is deleted, so the agent can't wait for EOF. Instead,
// the logger publishes its state through byte-range locks on the output files. It holds one lock,
// Present, for as long as it runs, and another, Busy, while it has output that is not written yet.
// If the pipe is empty and Busy is not held, all output is in the file.
//
// # Why this package imports so little
//
// The logger is the agent's own program, started with a different first argument. It takes over in
// the init function of this package, before the rest of the program is initialized. Go
// initializes packages without further imports first, in the order of their paths, so this works
// as long as this package imports very few.
//
// Taking over early saves memory for each container. Measured with a program
// of 29 MB: 1.0 MB of private memory and 4.5 ms until ready, against 2.9 MB and 9 ms if
// main started the logger.
package logger
