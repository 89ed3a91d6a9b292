// Package clockwatch lets the leader compare the clocks of all machines as the doctor does, for webhooks.
package clockwatch

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"mezzo/api/mezzo/webhooks"
	"mezzo/api/readable"
	"mezzo/doctor"
	"mezzo/internal/clock"
	"mezzo/internal/pause"
)

const (
	// A round reads at most perRound clocks, so a large cluster takes several rounds.
	interval = 10 * time.Second
	perRound = 64
	// leastSkew is the smallest difference that is worth a message.
	leastSkew = 10 * time.Second
)

// Watcher compares clocks, but only while somebody asks for its alerts. Set its exported fields before Run.
type Watcher struct {
	// Machines returns the role, name and address of one daemon on each machine.
	Machines func() ([]doctor.Daemon, error)
	// Read returns the offset of the clock at an address, or nil.
	Read func(ctx context.Context, addr string) *doctor.Offset

	mu     sync.Mutex
	wanted bool             // Alerts was called since the last round
	alerts []webhooks.Alert // of the last round; nil before the first one of a term
}

// Alerts returns the alerts about the machines whose clocks differ from the others, or can't be read.
func (w *Watcher) Alerts() []webhooks.Alert {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.wanted = true
	if w.alerts == nil {
		return []webhooks.Alert{{Topic: webhooks.Clock, Verdict: webhooks.Unknown}}
	}
	return w.alerts
}

// Run reads the clocks until ctx ends.
func (w *Watcher) Run(ctx context.Context) {
	defer w.publish(nil)
	readings := map[string]reading{} // by address
	for pause.For(ctx, interval) == nil {
		if !w.takeWish() {
			continue
		}
		if machines, err := w.Machines(); err == nil {
			readings = w.read(ctx, machines, readings)
			w.publish(judge(time.Now(), machines, readings))
		}
	}
}

func (w *Watcher) takeWish() (wanted bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	wanted, w.wanted = w.wanted, false
	return wanted
}

func (w *Watcher) publish(alerts []webhooks.Alert) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.alerts = alerts
}

// reading is the result of one Watcher.Read.
type reading struct {
	began  time.Time
	offset *doctor.Offset
}

// read returns the readings of machines, after it has renewed the oldest ones.
func (w *Watcher) read(ctx context.Context, machines []doctor.Daemon, earlier map[string]reading) map[string]reading {
	readings := map[string]reading{}
	for _, m := range machines {
		readings[m.Addr] = earlier[m.Addr]
	}
	due := slices.SortedFunc(maps.Keys(readings), func(a, b string) int { return readings[a].began.Compare(readings[b].began) })
	fresh := make([]reading, min(len(due), perRound))
	var group sync.WaitGroup
	for i := range fresh {
		group.Go(func() {
			fresh[i].began = time.Now()
			fresh[i].offset = w.Read(ctx, due[i])
		})
	}
	group.Wait()
	for i, r := range fresh {
		readings[due[i]] = r
	}
	return readings
}

// judge returns the alerts, which are never nil.
func judge(now time.Time, machines []doctor.Daemon, readings map[string]reading) []webhooks.Alert {
	alerts := []webhooks.Alert{}
	subject := func(name string) string { return "The clock of " + name }
	for i, m := range machines {
		if r := readings[m.Addr]; r.offset != nil && clock.StepBetween(r.began, now) == 0 { // an offset counts from this machine's clock
			machines[i].Offset = r.offset
		} else {
			alerts = append(alerts, webhooks.Alert{Topic: webhooks.Clock, Subject: subject(m.Name), Verdict: webhooks.Unknown})
		}
	}
	for _, s := range doctor.Skews(machines) {
		a := webhooks.Alert{Topic: webhooks.Clock, Subject: subject(s.Name), Verdict: webhooks.Good}
		a.Title = a.Subject + " agrees with the others again"
		if least, direction := s.Offset.Least(); least >= leastSkew {
			a.Verdict, a.Title = webhooks.Bad, a.Subject+" is wrong"
			a.Cause = fmt.Sprintf("it is %s %s that of %s", readable.Age(now, now.Add(-least)), direction, s.Reference)
			a.Next = "check its time service with `timedatectl`"
		}
		alerts = append(alerts, a)
	}
	return alerts
}
