package logger

import (
	"os"
	"syscall"
)

// An agent of 0.1.0 has containerd's shim run "<program> logger <argument>" for each container, by the path of the program. An upgrade
// replaces that file before it restarts the agent. So this release must serve as that logger too, or each task that starts in between
// would die of SIGPIPE. Remove this file when upgrades from 0.1.0 are no longer supported.

// readyFD is the descriptor on which containerd's shim waits for the logger.
const readyFD = 5

func init() {
	if len(os.Args) == 3 && os.Args[1] == "logger" && os.Getenv("CONTAINER_ID") != "" {
		if err := runFor010(os.Args[2]); err != nil {
			os.Stderr.WriteString(Name + ": " + err.Error() + "\n")
			os.Exit(1)
		}
		os.Exit(0)
	}
}

// runFor010 copies a container's output until both streams have ended.
func runFor010(argument string) error {
	// containerd's shim sends these signals while output may still be in the pipes.
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP} {
		ignore(sig)
	}
	rotation, sandbox, cgroup := parse010(argument)
	if cgroup != "" {
		_ = enterCgroup(cgroup) // the output matters more than its accounting
	}
	out, err := Open(sandbox, rotation)
	if err != nil {
		return err
	}
	defer out.Close()
	in, err := NewReader(stdoutFD, stderrFD)
	if err != nil {
		return err
	}
	// The agent finds the logger by a lock on the first byte, and waits until its pipes are empty before it reports the task's end.
	for _, name := range streams {
		_ = syscall.FcntlFlock(out.files(name).file.f.Fd(), syscall.F_SETLK, &syscall.Flock_t{Type: syscall.F_WRLCK, Len: 1})
	}
	_, _ = syscall.Write(readyFD, []byte{0}) // containerd 2.4 waits for a byte, and 1.6 for the end
	syscall.Close(readyFD)
	in.CopyTo(out, func(int) bool { return true })
	return nil
}

// parse010 splits "[MAX_BYTES:FILES:]/SANDBOX[//sys/CGROUP]". It does without package strings: see the package comment.
func parse010(argument string) (r Rotation, sandbox, cgroup string) {
	var numbers []int64
	start := 0
	for i := 0; i < len(argument) && argument[i] != '/'; i++ {
		if argument[i] == ':' {
			numbers, start = append(numbers, number(argument[start:i])), i+1
		}
	}
	if len(numbers) == 2 {
		r = Rotation{MaxBytes: numbers[0], Files: int(numbers[1])}
	}
	sandbox = argument[start:]
	const mark = "//sys/"
	for i := len(sandbox) - len(mark); i >= 0; i-- {
		if sandbox[i:i+len(mark)] == mark {
			return r, sandbox[:i], sandbox[i+1:]
		}
	}
	return r, sandbox, ""
}
