package oldpeer

import (
	"fmt"
	"testing"
)

// TestSentences has the sentences from the source of 0.1.0.
func TestSentences(t *testing.T) {
	service := func(message string) string {
		code, detail := Service(message)
		return string(code) + "|" + detail
	}
	for i, c := range [][2]any{
		{Refusal(403, "this port needs TLS: use https://"), "tls_required"},
		{Refusal(403, "framework f is not subscribed"), "not_subscribed"},
		{Refusal(403, "framework f has closed its stream"), "not_subscribed"},
		{Refusal(404, "no page at /x; see /help for the API"), "unknown_path"},
		{Refusal(404, `command "x" is not in the container's PATH: not found`), "command_not_found"},
		{Refusal(400, `command "/etc" exists but cannot be run: permission denied`), "command_not_executable"},
		{Refusal(403, "ann may not use_host"), ""},
		{LaunchFailure("join: the agent has no cluster network: no VXLAN"), "no_cluster_network"},
		{LaunchFailure("no such image"), ""},
		{ClosedPort("nothing listens on port 80"), "not_listening"},
		{fmt.Sprint(ClosedPorts("nothing listens on port 443, 53/udp, 80, only on 8000")), "[443 80]"},
		{ClosedPort("nothing listens on port 80, only on 8000"), "listens_elsewhere"},
		{service("a task has failed; next attempt in 2s"), "retrying|a task has failed"},
		{service("a task has failed; the next one is starting"), "retrying|a task has failed"},
		{service("a task has failed; the next one runs, and must stay up for a while"), "retrying|a task has failed"},
		{service("set aside: too long"), "set_aside|too long"},
		{service("its tasks are stopping"), "|"},
		{Problem("Set aside: p/web of team ann"), "set_aside"},
		{Problem("web waits"), ""},
		{Wait("room"), "no_room"},
		{Wait("agent h1, which does not answer and may still run x"), "agent_silent"},
		{Wait("its next attempt, in 2s"), ""},
		{NewVolumes([]string{"volume a is new", "volume b is new and empty; team", "the task shares the network of h1"}), "[a b]"},
		{PortService(`service "shop/web"`), "shop/web"},
		{PortService(`task "web"`), ""},
		{Severity("rollout of version 2 has failed"), "error"},
		{Severity("is degraded"), "warning"},
		{Severity("rollout of version 2 has succeeded"), "success"},
		{Severity("rollout of version 2 begins"), "info"},
	} {
		if fmt.Sprint(c[0]) != c[1] {
			t.Errorf("row %d: got %q, want %q", i+1, c[0], c[1])
		}
	}
}
