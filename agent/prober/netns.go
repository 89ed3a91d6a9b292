package prober

import (
	"fmt"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// hasOwnNetns reports whether process pid is in another network namespace than the agent. PID 0 is not.
func hasOwnNetns(pid uint32) (bool, error) {
	if pid == 0 {
		return false, nil
	}
	taskNS, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", pid))
	if err != nil {
		return false, fmt.Errorf("find the task's network: %w", err)
	}
	agentNS, err := os.Readlink("/proc/thread-self/ns/net")
	if err != nil {
		return false, fmt.Errorf("find the agent's network namespace: %w", err)
	}
	return taskNS != agentNS, nil
}

// inNetns calls f in the network namespace of process pid, so that a check can reach the task's
// loopback address.
//
// f runs on a dedicated OS thread, because setns affects only the calling thread. Sockets that f opens
// stay in the namespace, but goroutines that f starts don't run in it.
func inNetns(pid uint32, f func() error) error {
	path := fmt.Sprintf("/proc/%d/ns/net", pid)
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
