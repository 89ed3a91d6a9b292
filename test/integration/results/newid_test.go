package results

import (
	"os"
	"strings"
	"testing"

	"mezzo/test/harness/netns"
)

// TestNewIDsDuringFailover gives all agents new IDs while the master is down. The running jobs must end, and use their retries.
func TestNewIDsDuringFailover(t *testing.T) {
	netns.Run(t, func(n *netns.Network) {
		l := startLab(t, n)
		starts := func(job string) int {
			text, _ := os.ReadFile(n.Dir + "/shared/" + job) // missing before the first
			return strings.Count(string(text), "\n")
		}
		l.submit("once", "-v /mnt:/shared", "echo >>/shared/once; sleep 1d")
		l.submit("twice", "-v /mnt:/shared --retries=1", "test -e /shared/twice || wait=1d; echo >>/shared/twice; sleep ${wait:-0}")
		l.Until("both jobs run", func() bool { return starts("once")+starts("twice") == 2 })

		l.Masters[0].Kill()
		for _, h := range l.Agents {
			h.Kill()
			h.Run("rm", h.WorkDir()+"/meta/identity.json")
			h.Start()
		}
		l.Masters[0].Start()
		l.Until("the agents are back", func() bool { return l.Active(l.Agents...) })
		l.Until("the retry has begun", func() bool { return starts("twice") == 2 })
		l.Succeeds("mezzo queue wait twice")
		l.Fails("mezzo queue wait once")
		if once, twice := starts("once"), starts("twice"); once != 1 || twice != 2 {
			t.Errorf("the jobs have begun %d and %d times, want 1 and 2", once, twice)
		}
		l.Succeeds("mezzo ps -a") // It fails while an agent is unreachable.
	})
}
