package commands

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
)

// TestWakeupsAtRest counts how often a master and an agent wake up while their only task sleeps.
// A new periodic job should use package internal/cadence.
func TestWakeupsAtRest(t *testing.T) {
	const window, maxPerSecond = 4 * time.Second, 8
	c := native.Start(t)
	c.Run(t, "-d", "--wait=10m", c.Image, "sleep", "3600")
	// Load can split a wakeup into several, and the launch leaves work behind. But neither can hide a timer, so one good window is proof.
	testenv.Until(t, fmt.Sprintf("the process wakes up at most %d times a second", maxPerSecond), func() bool {
		perSecond := float64(countWakeups(c.Daemon.PID(), window)) / window.Seconds()
		t.Logf("%.1f wakeups a second", perSecond)
		return perSecond <= maxPerSecond
	})
}

// countWakeups returns how often a process runs after all its threads have slept. The kernel's count of context switches would
// grow with the machine's load, because Go's threads poll while another one waits for a CPU.
func countWakeups(pid int, window time.Duration) (n int) {
	var last unix.Timespec
	asleep := false
	for began, poll := time.Now(), time.Tick(10*time.Millisecond); time.Since(began) < window; <-poll {
		var used unix.Timespec
		_ = unix.ClockGettime(int32(^pid<<3|2), &used) // see clock_getcpuclockid(3); the fixture reports a process that has ended
		if used != last && asleep {
			n++
		}
		asleep = used == last && (asleep || allThreadsSleep(pid))
		last = used
	}
	return n
}

func allThreadsSleep(pid int) bool {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
	for _, path := range files {
		if stat, err := os.ReadFile(path); err == nil && !bytes.Contains(stat, []byte(") S ")) {
			return false
		}
	}
	return true
}
