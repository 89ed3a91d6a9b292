// Package shim is mezzo's shim for containerd: the process that is the parent of containers, drives runc or crun for them, keeps their
// exit codes and copies their output. It outlives the agent and containerd. See docs/design/containers.md#the-shim.
//
//	agent ──gRPC──▶ containerd ──ttrpc──▶ shim ──▶ runc or crun
//	  │                 └─▶ bootstrap ─────▲ └───▶ up to 32 containers of one tenant
//	  └─▶ Groups: which shim gets a container, and which shims answer pings
//
// The agent's side is Groups, FindStuck, Log and Streams. All else runs in the shim, which takes over in this package's init function.
//
// A shim implements those calls of containerd's task service, version 2, that the agent and containerd's own recovery need. It
// publishes no events. It talks to the runtime through its command line, with two exceptions in runc.go.
//
// # Where it differs from containerd's own shim
//
//   - The start of a container runs to its end even if containerd dies. So the shim always knows whether a command has begun.
//   - Pids lists a container that has exited. Otherwise containerd 1.7 and later would delete it, with its exit code, when they restart.
//   - CloseIO of a container that has exited returns once its output is in the files.
//
// # Concurrency
//
// No lock that two containers share is held while the runtime runs or a file is written. So a container that hangs stops no other.
package shim
