package sim

import (
	"maps"
	"slices"
	"time"

	"mezzo/agent/core"
)

// strike increments some fault counters for a time.
func (w *world) strike(d time.Duration, counters ...*int) {
	if len(counters) == 0 {
		return
	}
	w.result.Faults++
	add := func(n int) {
		for _, c := range counters {
			*c += n
		}
		w.followFaults()
	}
	add(1)
	w.until(d, func() { add(-1) })
}

// until calls end once: after a time, or when the story ends.
func (w *world) until(d time.Duration, end func()) {
	since, ended := w.elapsed, false
	once := func() {
		if !ended {
			ended = true
			w.logf("> what began at %.3f ends", since.Seconds())
			end()
		}
	}
	if w.healed { // the story has ended before this step
		d = 0
	}
	w.after(d, once)
	w.undo = append(w.undo, once)
}

// onHosts returns the operation that raises one counter of the hosts.
func onHosts(counter func(*faults) *int) func(*world, arguments) {
	return func(w *world, a arguments) {
		var counters []*int
		for _, m := range a.hosts(0) {
			counters = append(counters, counter(&m.faults))
		}
		w.strike(a.duration(1), counters...)
	}
}

// stopMasters kills all masters for a time. The entries that they have not committed are lost.
func (w *world) stopMasters(d time.Duration) {
	var counters []*int
	for _, m := range w.machines {
		counters = append(counters, &m.faults.masterDown)
	}
	w.strike(d, counters...)
	w.log.pending = nil
}

// powerOff stops machines without a packet to their peers. They boot again after the duration.
func powerOff(w *world, a arguments) {
	hosts := a.hosts(0)
	if len(hosts) == 1 {
		w.checks.expectRepair(hosts[0])
	}
	for _, m := range hosts {
		m.losePower()
	}
	onHosts(func(f *faults) *int { return &f.off })(w, a)
}

// shutDown has agents stop their tasks. Each machine is then off for the duration. If its agent dies first, it stays on.
func shutDown(w *world, a arguments) {
	d := a.duration(1)
	for _, m := range a.hosts(0) {
		if m.agent != nil && !m.agent.frozen {
			w.user.drains++
			w.gangs.excused = true
			m.agent.shutDown(func() {
				m.losePower()
				w.strike(d, &m.faults.off)
			})
		}
	}
}

// restartAgent stops an agent as systemd does, and starts it again after the duration.
func restartAgent(w *world, a arguments) {
	d := a.duration(1)
	for _, m := range a.hosts(0) {
		if m.agent != nil && !m.agent.frozen {
			m.agent.stop(func() { w.strike(d, &m.faults.agentDown) })
		}
	}
}

// renewAgent kills an agent, and removes its ID as an operator may. It starts again after the duration, with the same volumes.
func renewAgent(w *world, a arguments) {
	for _, m := range a.hosts(0) {
		if w.user.draining == nil || w.user.draining.host != m {
			w.strike(a.duration(1), &m.faults.agentDown)
			m.disk.forgetID()
		}
	}
}

// forgetID removes the agent's ID and its tasks, and keeps its volumes and reservations.
func (d *disk) forgetID() {
	d.agentID, d.routes, d.olderRoutes = nil, nil, nil
	maps.DeleteFunc(d.records, func(key core.Key, _ []byte) bool { return key.Kind != core.ConvertedRecord })
}

// paths returns the counters of the paths from some machines to others, and back if both is set.
func paths(from, to []*machine, both bool) (counters []*int) {
	for _, a := range from {
		for _, b := range to {
			if a != b {
				counters = append(counters, &a.faults.cut[b.index])
			}
		}
	}
	if both {
		counters = append(counters, paths(to, from, false)...)
	}
	return counters
}

// isolate drops all packets between a machine and the others.
func isolate(w *world, a arguments) { w.strike(a.duration(1), paths(a.hosts(0), w.machines, true)...) }

// cut returns the operation that drops the packets from one machine to another, and perhaps those that go back.
func cut(both bool) func(*world, arguments) {
	return func(w *world, a arguments) { w.strike(a.duration(2), paths(a.hosts(0), a.hosts(1), both)...) }
}

// flap isolates a machine for the first duration, and connects it for the second, a number of times.
func flap(w *world, a arguments) {
	counters, off, on, left := paths(a.hosts(0), w.machines, true), a.duration(1), a.duration(2), a.number(3)
	var next func()
	next = func() {
		if left--; left >= 0 {
			w.strike(off, counters...)
			w.after(off+on, next)
		}
	}
	w.undo = append(w.undo, func() { left = 0 })
	next()
}

// crash makes one program of a service exit with 1.
func crash(w *world, a arguments) {
	name := a.word(0)
	running := slices.DeleteFunc(w.running(), func(c *container) bool { return c.task.service != name })
	if len(running) > 0 {
		w.result.Faults++
		w.user.crashed[name] = true
		pick(w.chance, running...).exit(1)
	}
}

// running returns the containers whose programs run.
func (w *world) running() (all []*container) {
	for _, m := range w.machines {
		for _, c := range m.containers {
			if c.running {
				all = append(all, c)
			}
		}
	}
	return all
}
