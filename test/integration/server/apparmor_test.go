package server

import (
	"strings"
	"testing"
)

// TestAppArmor runs a task's own program at the path of the host's chronyd, which has a profile.
func TestAppArmor(t *testing.T) {
	s := setUp(t)
	const (
		profile = "cat /proc/self/attr/current"
		ours    = "mezzo-default (enforce)"
		// busybox takes its command from its name.
		chronyd = `mkdir -p /usr/sbin; cp /bin/busybox /usr/sbin/chronyd; (exec -a sh /usr/sbin/chronyd -c "echo >/file") && echo wrote`
		mount   = "mount -t tmpfs none /tmp && echo mounted"
	)
	expect := func(script string, wants ...string) {
		t.Helper()
		out := s.Sh(t, s.n1, script)
		for _, want := range wants {
			if !strings.Contains(out, want) {
				t.Errorf("%s printed %q, want %q", script, out, want)
			}
		}
	}
	s.up(t, "confined", `services:
  app:
    image: `+busybox+`
    command: sh -c 'trap "echo stopped; exit" USR1; sleep 9999 & wait'
    stop_signal: SIGUSR1
    stop_grace_period: 5m
    healthcheck: {test: "grep mezzo-default /proc/self/attr/current", interval: 1h, start_period: 1h, start_interval: 5s, timeout: 5m}
`)
	s.await(t, s.n1, "mezzo ps confined | grep -w healthy")
	const exec = "mezzo exec confined/app -- "
	expect(exec+"sh -c '"+chronyd+"; cat /proc/1/attr/current'", "wrote", ours)
	expect("mezzo run --host-files -- "+profile, ours)

	// The new agent loads the profile again, while the service runs.
	const conf = "/etc/mezzo/agent.conf.d/60-privileged.conf"
	s.undo(t, s.n1, "rm "+conf+"; systemctl restart mezzo-agent")
	s.Sh(t, s.n1, "echo allow_privileged=true >"+conf+"; systemctl restart mezzo-agent")
	s.awaitAgents(t)
	s.await(t, s.n1, exec+"grep mezzo-default /proc/1/attr/current")

	// A task with SYS_ADMIN has no profile. So it can mount, and the host's profile applies.
	expect("mezzo run --cap-add SYS_ADMIN "+busybox+" sh -c '"+chronyd+"; "+mount+"'", "Permission denied", "mounted")
	const withProfile = "mezzo run -q --cap-add SYS_ADMIN --security-opt apparmor=docker-default "
	expect(withProfile+busybox+" sh -c '"+mount+" || echo refused'", "refused")

	// crun stacks its own profile on a task's. Such processes must still signal and inspect each other.
	expect(`aa-exec -p 'mezzo-default//&crun' -- sh -ec 'sleep 9999 & readlink /proc/$!/exe; kill $!; `+profile+`'`, "mezzo-default", "crun")

	expect("systemctl reload apparmor; "+exec+profile, ours)
	expect("printf mezzo-default >/sys/kernel/security/apparmor/.remove; "+exec+profile, "unconfined")
	expect("mezzo doctor agent || true", "apparmor.unused")
	expect("mezzo run "+busybox+" "+profile, ours)

	// The old task has lost its profile, so a new one gets the signal.
	s.Sh(t, s.n1, "mezzo restart confined/app")
	expect(exec+"cat /proc/1/attr/current", ours)
	expect("mezzo stop confined/app; mezzo logs confined/app", "stopped")
}
