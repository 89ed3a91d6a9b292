package commands

import (
	"regexp"
	"strconv"
	"testing"

	"mezzo/test/harness/native"
)

var diskExceeded = regexp.MustCompile(`Disk limit exceeded: ([0-9]+) MiB used of 8 MiB`)

// testDisk checks that a task is killed when it exceeds --disk, whether it writes to its sandbox or
// to its container's root file system, and that a task below the limit finishes. It is part of
// TestCommands.
func testDisk(t *testing.T, c *native.Cluster) {
	for name, file := range map[string]string{"sandbox": "file", "root file system": "/tmp/file", "own hosts file": "/etc/hosts"} {
		t.Run(name, func(t *testing.T) {
			// Write 20 MB with a limit of 8 MiB.
			r := run(t, c, "run", "--disk=8", "--image="+c.Image, "--", "sh", "-c", "head -c 20000000 /dev/zero > "+file+"; sleep 1000")
			match := diskExceeded.FindStringSubmatch(r.stderr)
			if r.code != exitSIGKILL || match == nil {
				t.Fatalf("got %+v, want a kill for exceeding the disk limit", r)
			}
			if used, _ := strconv.Atoi(match[1]); used <= 8 || used > 20 { // usage may be measured while the task writes
				t.Errorf("reported usage is %d MiB, want 9 to 20: %+v", used, r)
			}
		})
	}
	// TestCommands has the agent measure disk usage every 500 ms, so it measures during the sleep.
	r := run(t, c, "run", "--disk=64", "--image="+c.Image, "--", "sh", "-c", "head -c 20000000 /dev/zero > file; sleep 2")
	if r.code != 0 {
		t.Errorf("a task below its disk limit: %+v", r)
	}
}
