// Package logger copies a container's output from its pipes to files in the sandbox.
//
// If the agent copied the output, a restart of the agent would lose some. If the container wrote to the files directly, a full disk
// would block it forever (see containerd issue 12462). So the container's shim copies it, and drops what the disk rejects:
//
//	container ──pipe──▶ ┐                     ┌─▶ <sandbox>/stdout
//	          ──pipe──▶ ┴─ Reader ─ Output ───┴─▶ <sandbox>/stderr
//
// # Who pays
//
// The kernel charges CPU time, page cache and writes to the cgroup of a process, and a shim serves many containers. So a shim copies
// only a little for each. It hands a container that writes more to a logger: a process that runs the same Reader and Output, in a
// cgroup of that container (see Output.Handover). A logger also waits for the disk, so a flood of output slows its writer.
//
// # Files
//
// The agent creates the files before the container starts. Open opens them once and never through a symlink, so nothing that a task
// puts into its sandbox redirects the output. Output itself creates the hidden files with the times of the output; see package
// outputtimes.
//
// # Why this package imports so little
//
// A logger is the shim's own program. It takes over in the init function of this package, before the rest of the program is
// initialized. Go initializes packages without further imports first, in the order of their paths, so this works as long as this
// package imports very few. A logger then has 1 MB of private memory instead of 3.
package logger
