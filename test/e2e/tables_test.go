package e2e

import (
	"fmt"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestKernelTables lets a task take all that it can of the kernel's tables. The image has no program for that, so the machine's
// perl joins the task's user namespace or its cgroup.
func TestKernelTables(t *testing.T) {
	s := setup(t)
	for i, network := range []string{"host", "mezzo"} { // the agent creates their user namespaces in different places
		seconds := fmt.Sprint(3601 + i)
		s.startTask(t, "tables-"+network, []string{"--cpus=0.5", "--mem=32", "--network=" + network}, "sleep", seconds)
		pid := strings.TrimSpace(s.sh(t, "pgrep -nfx 'sleep "+seconds+"'"))
		out := s.sh(t, fmt.Sprintf(`nsenter -U -t %s perl -e '$| = 1; 1 while syscall(%d, 0) >= 0; print "full\n";
			select(undef, undef, undef, 0.1) while print "\n"' |
			{ read -r full; perl -e 'print syscall(%[2]d, 0) >= 0 ? "one more" : "none: $!"'; }`, pid, unix.SYS_INOTIFY_INIT1))
		if !strings.Contains(out, "one more") {
			t.Errorf("a task in the network %s has taken root's inotify instances: %s", network, out)
		}
		if network == "host" {
			continue
		}
		// The task must run out of memory before the machine runs out of contexts, which would be EAGAIN.
		out = s.sh(t, fmt.Sprintf(`sh -c 'echo $$ >"%s$(sed -n s/^0:://p /proc/%s/cgroup)/cgroup.procs" && exec perl -e "$0"' \
			'do { $id = "\0" x 8 } while syscall(%d, 8192, $id) == 0; exit($! + 0)'; echo "status $?"`, cgroupRoot, pid, unix.SYS_IO_SETUP))
		if !strings.Contains(out, "status 137") && !strings.Contains(out, fmt.Sprint("status ", int(unix.ENOMEM))) {
			t.Errorf("a task that takes contexts for asynchronous I/O ends with %s, want the lack of memory", out)
		}
	}
}
