package agent

import (
	"errors"
	"log/slog"
	"maps"
	"testing"
	"time"

	"mezzo/agent/qos/iocap"
	"mezzo/agent/qos/meter"
	"mezzo/api/mesos/ids"
	"mezzo/isolator"
	"mezzo/isolator/disks"
)

// flakyCapper keeps the caps that a kernel would have, and fails while err is set.
type flakyCapper struct {
	IOCapper
	caps map[ids.ContainerID]int64
	err  error
}

func (c *flakyCapper) CapIO(id ids.ContainerID, _ string, bytes, _ int64) error {
	if c.err == nil {
		c.caps[id] = bytes
	}
	return c.err
}

func (*flakyCapper) DiskIO(ids.ContainerID, string) (isolator.DiskIO, error) {
	return isolator.DiskIO{Calls: 1}, nil
}

// TestPostponedSampleCausesNoIOCap has a task that waits for a slow disk for 3 % of the time, which is too little for a cap. It gets a
// whole sample only in every twentieth round.
func TestPostponedSampleCausesNoIOCap(t *testing.T) {
	g := newIOGuard(slog.New(slog.DiscardHandler), Deps{Protection: Protection{IOCapper: &flakyCapper{}, Disks: []disks.Disk{{}}}})
	var policy iocap.Policy
	for second := range uint64(60) {
		taken, elapsed := second-second%20, time.Duration(second)*time.Second
		s := samples{
			containers: map[ids.ContainerID]isolator.Usage{
				"db": {IOPressure: &isolator.Pressure{SomeTotal: time.Duration(taken) * 30 * time.Millisecond}},
			},
			pool: &poolSample{reservations: map[ids.ContainerID]isolator.Limits{"db": {CPURequestMilli: 1000}}},
		}
		if taken != second {
			s.reused = map[ids.ContainerID]meter.Reuse{"db": meter.Postponed}
		}
		tasks, written := maps.Clone(g.readTasks(g.disks[0], s)), iocap.Counters{Bytes: second * 100 << 20, Calls: second * 50}
		if db, ok := tasks["db"]; ok {
			db.Calls = taken
			tasks["db"] = db
		}
		tasks["backup"] = iocap.Task{Counters: written, Weight: isolator.Limits{CPURequestMilli: 1000}.IOWeight()}
		written.Waited = elapsed
		if caps := policy.Add(iocap.Sample{At: time.Unix(1, 0).Add(elapsed), Disk: written, Busy: elapsed, Tasks: tasks}); caps != nil {
			t.Fatalf("second %d: got the caps %v, want none", second, caps)
		}
	}
}

// TestNoIOCapStays checks that the agent lifts a cap when it gets no samples, also if its first attempt fails.
func TestNoIOCapStays(t *testing.T) {
	kernel := &flakyCapper{caps: map[ids.ContainerID]int64{}}
	g := newIOGuard(slog.New(slog.DiscardHandler), Deps{Protection: Protection{IOCapper: kernel, Disks: []disks.Disk{{Name: "none"}}}})
	g.write(g.disks[0], map[string]iocap.Cap{"hog": {Bytes: 1 << 20}})
	kernel.err = errors.New("out of memory")
	g.add(samples{})
	if kernel.caps["hog"] == 0 {
		t.Fatal("the task has no cap to lift")
	}
	kernel.err = nil
	g.add(samples{})
	if bytes := kernel.caps["hog"]; bytes != 0 {
		t.Errorf("the task still has a cap of %d bytes per second", bytes)
	}
}
