package robustness

import (
	"fmt"
	"math/rand/v2"
	"time"

	"mezzo/test/harness/netns"
	"mezzo/test/robustness/checker"
)

// fault is something that can happen to a machine. inject returns the function that ends the fault.
type fault struct {
	kind   checker.Kind
	text   string // with %s for the machine
	inject func(w *world, h *netns.Host) (end func())
}

// unhealthy is the file that makes the health check program of a machine fail.
const unhealthy = "/run/unhealthy"

var allFaults = []fault{
	{checker.DaemonFails, "the agent of %s is killed", func(_ *world, h *netns.Host) func() {
		h.Kill()
		return func() { h.Start() }
	}},
	{checker.DaemonFails, "the master of %s is killed", func(_ *world, h *netns.Host) func() {
		h.KillMaster()
		return func() { h.StartMaster() }
	}},
	{checker.DaemonFails, "the master of %s freezes", func(_ *world, h *netns.Host) func() {
		h.FreezeMaster()
		return h.ThawMaster
	}},
	{checker.DaemonFails, "the containerd of %s is killed", func(_ *world, h *netns.Host) func() {
		h.Spawn("pkill", "-KILL", "-x", "containerd").Wait()
		return func() {} // the agent starts it again
	}},
	{checker.MachineFails, "the shims of %s are killed", func(_ *world, h *netns.Host) func() {
		h.Spawn("pkill", "-KILL", "-f", "shim-mezzo-v2 .* serve ").Wait()
		return func() {}
	}},
	{checker.MachineFails, "the runtime of %s is broken", func(_ *world, h *netns.Host) func() {
		h.BreakRuntime()
		return h.RepairRuntime
	}},
	{checker.DaemonFails, "the health check of %s fails", func(_ *world, h *netns.Host) func() {
		h.Sh("touch " + unhealthy)
		return func() { h.Sh("rm " + unhealthy) }
	}},
	{checker.MachineFails, "%s is cut off", func(w *world, h *netns.Host) func() {
		w.Isolate(h)
		return w.Heal
	}},
	{checker.MachineFails, "%s is cut off from the other machines, but not from the users", func(w *world, h *netns.Host) func() {
		w.Cut([]*netns.Host{h}, netns.Without(w.Agents, h))
		return w.Heal
	}},
	{checker.MachineFails, "%s resets the users' connections", func(w *world, h *netns.Host) func() {
		h.Sh("nft 'add table inet reset_users; add chain inet reset_users in { type filter hook input priority 0; };" +
			"add rule inet reset_users in ip saddr " + w.Client.IP + " meta l4proto tcp reject with tcp reset'")
		return func() { h.Sh("nft delete table inet reset_users") }
	}},
	{checker.MachineFails, "another program damages the network of %s", damageNetwork},
	{checker.MachineFails, "%s loses power", func(_ *world, h *netns.Host) func() {
		h.PowerOff()
		return h.PowerOn
	}},
	{checker.MachineFails, "the clock of %s is five years ahead", stepClock(5 * 365 * 24 * time.Hour)},
	{checker.MachineFails, "the clock of %s is eight hours behind", stepClock(-8 * time.Hour)},
}

// stepClock returns the fault that makes a machine's clock wrong by d.
func stepClock(d time.Duration) func(*world, *netns.Host) func() {
	return func(_ *world, h *netns.Host) func() {
		h.StepClock(d)
		return func() { h.StepClock(-d) }
	}
}

// injectFaults injects random faults, one after the other, and returns when the cluster has recovered from the last one. Half of the
// faults hit the leader, and some last long enough for the leader to give the machine up.
func (w *world) injectFaults(r *rand.Rand, count int) {
	for range count {
		<-time.After(between(r, 4*time.Second, 12*time.Second))
		f, h, lasts := pick(r, allFaults...), pick(r, w.Agents...), pick(r, time.Second, 3*time.Second, 6*time.Second, 25*time.Second)
		if r.IntN(4) == 0 {
			h = w.Leader()
		}
		w.record(checker.Event{Kind: f.kind, Text: fmt.Sprintf(f.text, h)})
		end := f.inject(w, h)
		<-time.After(lasts)
		end()
		w.Until("the cluster has recovered", w.isWell)
		w.record(checker.Event{Kind: checker.Recovered, Text: "the cluster has recovered"})
	}
}

// isWell reports whether all masters vote, and all agents are active.
func (w *world) isWell() bool {
	status := w.SpawnMezzo("admin", "replog", "status")
	return status.Wait() == 0 && netns.ThreeVoters(status.Output()) && w.Active(w.Agents...)
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// sample returns a few of the choices. A user who knows only a few operations makes rare combinations of them likely.
func sample[T any](r *rand.Rand, least, most int, choices ...T) (chosen []T) {
	for _, i := range r.Perm(len(choices))[:least+r.IntN(most-least+1)] {
		chosen = append(chosen, choices[i])
	}
	return chosen
}

func between(r *rand.Rand, least, most time.Duration) time.Duration {
	return least + time.Duration(r.Int64N(int64(most-least)))
}
