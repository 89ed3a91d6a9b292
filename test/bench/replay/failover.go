package main

import (
	"fmt"
	"slices"
	"time"

	mastercore "mezzo/master/core"
)

const (
	// longestFailover is how long a replay waits for the services of a lost machine.
	longestFailover = 2 * time.Hour
	// noticeTime is how long a real master needs to miss the heartbeats of an agent. The modelled agents send none, to save time.
	noticeTime = 4 * time.Second
	// closeWatch is how long after the loss the master's timers fire on time, and the orchestrator lists the agents every
	// observeInterval, as the real one does in a small cluster. The master has given the machine up by then.
	closeWatch, observeInterval = 90 * time.Second, 2 * time.Second
)

// failover describes what has happened to the services of a lost machine.
type failover struct {
	lost, waiting int           // services: all, and those that had not started again after longestFailover
	slowest       time.Duration // from the loss to the last start; it includes the time that the master needs to notice the loss
}

func (f failover) String() string {
	if f.waiting > 0 {
		return fmt.Sprintf("%d of %d wait over %.0f h", f.waiting, f.lost, longestFailover.Hours())
	}
	return f.slowest.Round(time.Second).String()
}

func (m *machine) countServices() (n int) {
	for _, t := range m.tasks {
		if t.service != nil {
			n++
		}
	}
	return n
}

// loseMachine turns off the machine with the most services, and keeps the queue full until they run elsewhere.
func (r *replay) loseMachine() failover {
	victim := slices.MaxFunc(r.machines, func(a, b *machine) int { return a.countServices() - b.countServices() })
	f := failover{lost: victim.countServices()}
	victim.change(func() { victim.tasks, victim.off = nil, true })
	r.after(noticeTime, func() { r.step(mastercore.AgentDisconnected{Conn: victim.conn}) })
	began, exact := r.now, r.exact
	for f.waiting = f.lost; f.waiting > 0 && r.now.Sub(began) < longestFailover && r.err == nil; {
		r.fillQueue()
		if r.now.Sub(began) < closeWatch {
			r.exact = true
			r.pass(observeInterval)
			r.owners.observe()
			r.batch.observe()
		} else {
			r.exact = exact
			r.pass(sampleInterval)
		}
		f.waiting = r.result.services
		for _, m := range r.machines {
			f.waiting -= m.countServices()
		}
	}
	f.slowest = max(r.serviceStarted.Sub(began), 0)
	return f
}
