package labels

// LAUNCH_NESTED_CONTAINER_SESSION has no labels, so a caller sets these environment variables instead. The agent removes them
// from the environment of the process.
const (
	// ExecWorkingDir is the absolute path of the directory in which the process starts. A task without an image may have this
	// variable too, which is then the default for its sessions and checks.
	ExecWorkingDir = "MEZZO_EXEC_WORKDIR"
	// ExecDetach, with the value "true", ends the call once the process has started. The process gets no input, its output is
	// discarded, and it ends at the latest with its container or its agent.
	ExecDetach = "MEZZO_EXEC_DETACH"
)
