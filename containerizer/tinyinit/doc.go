// Package tinyinit builds the init of containers: a static executable of a few kilobytes, with one
// thread and no Go runtime. docs/design/containers.md#the-init explains why.
//
// The init starts a command as its child, forwards signals to it, reaps orphans, and exits with the
// command's exit code, or with 128 plus the number of the signal that killed it. It has two uses:
//
//   - As PID 1, it runs a container's main process. If that process dies of a forwarded signal, as
//     `sh -c` does, the init sends the same signal to each process that loses its parent, and
//     waits for them all. If its stdin is a pipe, as with `mezzo run -i`, it kills them as below instead,
//     because the end of one process would look like the end of the input to the next.
//   - With a lifeline, it runs a check or an exec. The lifeline is a named pipe that the agent holds
//     open. When the command exits or the pipe loses its writer, the init stops all of the
//     command's descendants, and only then kills and reaps them. The kernel closes the pipe even if the agent is killed.
//
// If the command's stdin is a pipe, the agent writes one byte to the lifeline before the start, and a second one after all input. In
// between, the init keeps a write end of stdin open, so the command sees no end of its input if the agent or the shim dies.
//
// The program is in program.h. It is written once, in macros that program_amd64.s and
// program_arm64.s define. `go build` assembles it into a function that nothing calls, and
// Executable copies that function's machine code into an ELF file.
package tinyinit
