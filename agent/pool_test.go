package agent

import (
	"context"
	"log/slog"
	"slices"
	"syscall"
	"testing"
	"time"

	"mezzo/agent/core"
	"mezzo/agent/httpapi"
	"mezzo/agent/inbox"
	"mezzo/agent/qos/disk"
	"mezzo/agent/qos/eviction"
	"mezzo/agent/qos/meter"
	"mezzo/agent/runner"
	"mezzo/agent/tally"
	"mezzo/agent/volume"
	"mezzo/api/mesos/ids"
	"mezzo/isolator"
	"mezzo/isolator/node"
)

// TestExitDuringSample checks that no borrower is evicted for a hog that has exited since the kernel's counters were read.
func TestExitDuringSample(t *testing.T) {
	const mib = 1 << 20
	using := func(n uint64) isolator.Usage {
		return isolator.Usage{MemCurrentBytes: n * mib, MemNeededBytes: n * mib, Pids: n}
	}
	small := isolator.Limits{MemRequestBytes: 32 * mib, MemLimitBytes: isolator.Unlimited}
	s := samples{
		containers: map[ids.ContainerID]isolator.Usage{"hog": using(900), "web": using(100)},
		pool:       &poolSample{used: using(1000), reservations: map[ids.ContainerID]isolator.Limits{"hog": small, "web": small}},
	}
	g := &poolGuard{containers: map[ids.ContainerID]*runner.Container{"hog": {}, "web": {Running: true}}}
	sample := g.describe(samples{}, s, map[ids.ContainerID][]ids.ContainerID{"web": {"web"}})
	if got := eviction.NewPolicy(eviction.Caps{MemBytes: 1000 * mib, Pids: 1000}).Add(sample); len(got) != 0 {
		t.Errorf("got %v, want no eviction", got)
	}
}

// TestWorkerIsEvictedFirst has a snapshot's worker that takes the memory of a task which borrows far more.
func TestWorkerIsEvictedFirst(t *testing.T) {
	const mib = 1 << 20
	using := func(n uint64) isolator.Usage {
		return isolator.Usage{MemCurrentBytes: n * mib, MemNeededBytes: n * mib}
	}
	small := isolator.Limits{MemRequestBytes: 32 * mib, MemLimitBytes: isolator.Unlimited}
	s := samples{
		containers: map[ids.ContainerID]isolator.Usage{"db": using(800), "worker": using(200)},
		pool:       &poolSample{used: using(1000), reservations: map[ids.ContainerID]isolator.Limits{"db": small, "worker": small}},
	}
	g := &poolGuard{containers: map[ids.ContainerID]*runner.Container{"db": {Running: true}}}
	sample := g.describe(samples{}, s, map[ids.ContainerID][]ids.ContainerID{"db": {"db"}, "worker": {"worker"}})
	if got := eviction.NewPolicy(eviction.Caps{MemBytes: 1000 * mib, Pids: 1000}).Add(sample); len(got) != 1 || got[0].ID != "worker" {
		t.Errorf("got %v, want the worker's eviction", got)
	}
}

// fixedPool is a kernel whose containers use so many MiB, and have each reserved 32 MiB.
type fixedPool struct {
	Containers
	Pool
	mib map[ids.ContainerID]uint64
}

func (p fixedPool) Usage(_ context.Context, id ids.ContainerID) (isolator.Usage, error) {
	return isolator.Usage{At: time.Now(), MemCurrentBytes: p.mib[id] << 20, MemNeededBytes: p.mib[id] << 20}, nil
}

func (p fixedPool) PoolUsage(u *isolator.Usage) error {
	for _, n := range p.mib {
		u.MemCurrentBytes += n << 20
		u.MemNeededBytes += n << 20
	}
	return nil
}

func (p fixedPool) Reservations() map[ids.ContainerID]isolator.Limits {
	all := map[ids.ContainerID]isolator.Limits{}
	for id := range p.mib {
		all[id] = isolator.Limits{MemRequestBytes: 32 << 20, MemLimitBytes: isolator.Unlimited}
	}
	return all
}

func (fixedPool) Score(ids.ContainerID, uint64) error { return nil }

// TestNoEvictionByAPostponedSample has a task that has grown since its last whole sample, in which its neighbour was the larger one.
func TestNoEvictionByAPostponedSample(t *testing.T) {
	var killed []ids.ContainerID
	kernel := fixedPool{mib: map[ids.ContainerID]uint64{"leak": 700, "web": 300}}
	loop, log, step := inbox.New(httpapi.AccountOf), slog.New(slog.DiscardHandler), func(core.Event) {}
	r := runner.New(runner.Config{Inbox: loop, Volumes: &volume.Store{}})
	for id := range kernel.mib {
		r.Containers()[id] = &runner.Container{Running: true}
	}
	m := &usageMeter{
		Inbox: loop, log: log, daemon: kernel, runner: r, master: &uplink{}, tally: &usageTally{Tally: &tally.Tally{}}, step: step,
		disk: func() *disk.Status { return &disk.Status{} }, proc: node.NewOpenFiles("/proc"), window: time.Minute,
		pool: &poolGuard{
			Inbox: loop, log: log, pool: kernel, containers: r.Containers(), step: step,
			policy: eviction.NewPolicy(eviction.Caps{MemBytes: 1000 << 20, Pids: 1000}),
			signal: func(id ids.ContainerID, _ syscall.Signal) { killed = append(killed, id) },
		},
	}
	s := m.read([]sampled{{id: "leak"}, {id: "web"}})
	s.containers["leak"] = isolator.Usage{MemCurrentBytes: 40 << 20, MemNeededBytes: 40 << 20}
	s.reused["leak"], s.postponed = meter.Postponed, true
	if m.handleSamples(s); m.busy {
		(<-loop.Jobs())() // the next round
	}
	if !slices.Equal(killed, []ids.ContainerID{"leak"}) {
		t.Errorf("evicted %v, want only the task that has grown", killed)
	}
}
