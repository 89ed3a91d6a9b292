package logins

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"mezzo/internal/testenv"
)

// testSignals checks that a member's signals reach all programs of an array as they are, and that another team's signals reach none.
// It also checks the stop signal at a time limit.
func testSignals(t *testing.T, c cluster) {
	admin := c.user(t)
	admin.Must(t, "team", "add", "senders")
	admin.Must(t, "team", "add", "strangers")
	member := c.login(t, "sender", admin.Must(t, "user", "add", "sender", "--team=senders"))
	stranger := basic("stranger", admin.Must(t, "user", "add", "stranger", "--team=strangers"))
	admin.Must(t, "acl", "allow", "sender", "use_host", "archives", "network")
	defer admin.Must(t, "acl", "rm", "sender", "use_host", "archives", "network") // another subtest lists all rules
	run := func(name, flag string) string {
		const program = `for s in HUP TERM; do trap "echo got $s" $s; done; trap 'echo saved; exit 0' USR1
			echo ready; while :; do sleep 0.1; done`
		return member.Must(t, "run", "-d", "--name="+name, flag, "--stop-signal=USR1", "--kill-grace=5m", "--cpus=0.1", "--mem=32MiB",
			"--image="+c.Image, "--", "sh", "-c", program)
	}
	array := run("listeners", "--array=2")
	elements := []string{array + ".0", array + ".1"}
	await := func(text string) {
		for _, id := range elements {
			testenv.Until(t, id+" prints "+text, func() bool {
				status := member.Must(t, "queue", id, "-o", "json")
				return strings.Contains(status, `"running"`) && strings.Contains(member.Must(t, "logs", id), text)
			})
		}
	}
	await("ready")

	container := field(t, member.Must(t, "queue", elements[0], "-o", "json"), "container_id")
	call := fmt.Sprintf(`{"type":"SIGNAL_TASK","signal_task":{"container_id":{"value":%q},"signal":"KILL"}}`, container)
	if status, text := stranger.send(t, c.agent+"/api/v1", call); status != http.StatusForbidden {
		t.Errorf("a signal from another team: %d %s", status, text)
	}
	member.Fails(t, "there is no signal", "kill", "-s", "HOP", "listeners")
	for _, signal := range []string{"HUP", "TERM"} {
		member.Must(t, "kill", "-s", signal, "listeners")
		await("got " + signal)
	}
	member.Must(t, "kill", "-s", "USR1", array)
	member.Must(t, "queue", "wait", array) // A signal is no kill, so both have succeeded.

	late := run("late", "--timeout=3s")
	member.Fails(t, "time limit", "queue", "wait", late)
	if out := member.Must(t, "logs", late); strings.Contains(out, "ready") && !strings.Contains(out, "saved") {
		t.Errorf("at its time limit, the job has not got its stop signal:\n%s", out)
	}
}
