package e2e

import (
	"fmt"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	v1 "mezzo/api/mesos/v1"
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

// TestUnreadDatagrams sends 90 MiB to the UDP sockets of a task with 32 MiB, which then neither reads nor allocates. The machine's
// perl opens the sockets in the task's cgroup.
func TestUnreadDatagrams(t *testing.T) {
	s := setup(t)
	s.startTask(t, "datagrams", []string{"--cpus=0.5", "--mem=32", "--mem-limit=32", "--network=host"}, "sleep", "3603")
	const receive = `use Socket; $| = 1; for (1..500) { socket($s[$_], AF_INET, SOCK_DGRAM, 0) or die;
		bind($s[$_], pack_sockaddr_in(20000 + $_, inet_aton("127.7.7.7"))) or die } print "bound\n"; sleep 3603`
	const send = `use Socket; <STDIN> or die; socket(S, AF_INET, SOCK_DGRAM, 0) or die;
		for $n (1..500) { send(S, "x" x 60000, 0, pack_sockaddr_in(20000 + $n, inet_aton("127.7.7.7"))) for 1..3 }`
	s.sh(t, fmt.Sprintf(`procs="%s$(sed -n s/^0:://p /proc/$(pgrep -nfx 'sleep 3603')/cgroup)/cgroup.procs"
		{ sh -c 'echo $$ >"$1" && exec perl -e "$0"' '%s' "$procs" </dev/null 2>/dev/null & } | perl -e '%s'`, cgroupRoot, receive, send))
	if status := s.finalStatus(t, "datagrams"); status.GetReason() != v1.TaskStatus_REASON_CONTAINER_LIMITATION_MEMORY {
		t.Errorf("the task has ended with %v, want its memory limit", status)
	}
}
