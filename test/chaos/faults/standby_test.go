package faults

import (
	"fmt"
	"slices"
	"strings"

	"mezzo/test/harness/netns"
)

// connections returns the local addresses of a's connections to a master.
func connections(a, master *netns.Host) []string {
	return strings.Fields(a.Sh("ss -Htn state established dst " + master.IP + ":5050 | awk '{print $3}'"))
}

// awaitStandbys waits until each master that does not lead has a standby connection from every agent.
func (w *workload) awaitStandbys() {
	for _, m := range netns.Without(w.Masters, w.Leader()) {
		w.Until(m.Name+" has all standby connections", func() bool {
			metrics := m.Run("curl", "-s", "-u", netns.Principal+":"+w.Secret, "http://"+m.IP+":5050/metrics")
			return strings.Contains(metrics, fmt.Sprintf("master_agents_standby %d\n", len(w.Agents)))
		})
	}
}

// standbyIsUsed kills the leader. An agent must reach the next one on a connection that it had opened before. On a
// loaded machine a slow election can use up that connection, so the story has several tries.
func standbyIsUsed(w *workload) {
	a := w.Agents[0]
	for range 4 {
		w.awaitStandbys()
		before := map[*netns.Host][]string{}
		for _, m := range w.Masters {
			before[m] = connections(a, m)
		}
		leaderIsKilled(w)
		w.awaitReplicas()
		leader := w.Leader()
		if slices.ContainsFunc(connections(a, leader), func(c string) bool { return slices.Contains(before[leader], c) }) {
			return
		}
	}
	w.t.Errorf("%s never used its standby connection to the next leader", a)
}

// standbyIsSilent kills the leader after a firewall has forgotten the standby connections.
func standbyIsSilent(w *workload) {
	w.awaitStandbys()
	m := w.Leader()
	w.BlackHole(w.Agents, netns.Without(w.Masters, m))
	m.Kill()
	w.recovers("the leader is killed while standby connections are silent")
	m.Start()
	w.Heal()
}
