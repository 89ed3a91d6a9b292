package prober

import (
	"fmt"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// inNetns calls f in the network namespace of process pid, so that a check can reach the task's
// loopback address. If pid is 0 or shares the agent's namespace, f is called directly.
//
// Otherwise f runs on a dedicated OS thread, because setns affects only the calling thread. Sockets
// that f opens stay in the namespace, but goroutines that f starts don't run in it.
func inNetns(pid uint32, f func() error) error {
	if pid == 0 {
		return f()
	}
	path := fmt.Sprintf("/proc/%d/ns/net", pid)
	taskNS, err := os.Readlink(path)
	if err != nil {
		return fmt.Errorf("find the task's network: %w", err)
	}
	agentNS, err := os.Readlink("/proc/thread-self/ns/net")
	if err != nil {
		return fmt.Errorf("find the agent's network namespace: %w", err)
	}
	if taskNS == agentNS {
		return f()
	}
	result := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // never unlocked, so that the runtime discards the thread instead of reusing it
		ns, err := os.Open(path)
		if err != nil {
			result <- fmt.Errorf("open the task's network: %w", err)
			return
		}
		defer ns.Close()
		if err := unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err != nil {
			result <- fmt.Errorf("join the task's network: %w", err)
			return
		}
		result <- f()
	}()
	return <-result
}
