package services

import (
	"strings"
	"testing"

	"mezzo/test/harness/netns"
)

// TestIdleGuarantee checks that a preemptible job borrows another team's idle guarantee, but not its reservation, that an ordinary job
// gets neither, and that the owner gets its guarantee back.
func TestIdleGuarantee(t *testing.T) {
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		options := netns.Options{Masters: 1, Agents: 1, Resources: "cpus:2;mem:512;disk:1000;cpus(db):4;mem(db):1024"}
		u := &terminal{Cluster: netns.StartCluster(n, options), t: t, dir: n.Dir}
		image := busybox(t, n)
		submit := func(args ...string) (id string) {
			return strings.TrimSpace(u.Mezzo(append(append([]string{"run", "-d", "--mem=256"}, args...), image, "sleep", "100000")...))
		}
		runs := func(id string) func() bool {
			return func() bool { return strings.Contains(u.Agents[0].Log(), "task_id="+id) }
		}
		u.Mezzo("team", "add", "web")
		u.Mezzo("roles", "quota", "set", "web", "--guarantee=cpus:2;mem:512")
		ordinary, large := submit("--cpus=1"), submit("--cpus=3", "--preemptible")
		borrower := submit("--cpus=2", "--preemptible")
		u.Until("the preemptible job borrows the guarantee", runs(borrower))

		u.Until("the owner runs", runs(submit("--cpus=2", "--team=web")))
		u.Until("the borrower is preempted", func() bool { return strings.Contains(u.Masters[0].Log(), "REASON_CONTAINER_PREEMPTED") })
		if runs(ordinary)() || runs(large)() {
			t.Errorf("a job has got what is kept for another role:\n%s", u.Mezzo("ps", "-a"))
		}
	})
}
