package meter

import (
	"strconv"
	"testing"
	"time"

	"mezzo/api/mesos/ids"
	"mezzo/isolator"
)

// TestSleepers counts the whole samples that one container needs in a minute, as the agent takes them.
func TestSleepers(t *testing.T) {
	waits := func(d time.Duration) *isolator.Pressure { return &isolator.Pressure{SomeTotal: d} }
	for _, row := range []struct {
		name   string
		change func(container, machine *isolator.Usage, elapsed time.Duration)
		want   int
	}{
		{"it sleeps", func(_, _ *isolator.Usage, _ time.Duration) {}, 2 + int(58*time.Second/maxRepeat)},
		{"it runs", func(c, _ *isolator.Usage, _ time.Duration) { c.CPU++ }, 60},
		{"it waits for a CPU", func(c, _ *isolator.Usage, d time.Duration) { c.CPUPressure = waits(d) }, 60},
		{"it waits for memory", func(c, _ *isolator.Usage, d time.Duration) { c.MemPressure = waits(d) }, 60},
		{"it waits for a disk", func(c, _ *isolator.Usage, d time.Duration) { c.IOPressure = waits(d) }, 60},
		{"the kernel writes its pages", func(c, _ *isolator.Usage, _ time.Duration) { c.IO.Calls++ }, 60},
		{"it gets packets", func(c, _ *isolator.Usage, _ time.Duration) { c.Network.InBytes++ }, 60},
		{"the machine lacks memory", func(_, m *isolator.Usage, d time.Duration) { m.MemPressure = waits(d / 10) }, 60},
		{"the machine's disk is busy", func(_, m *isolator.Usage, d time.Duration) { m.IOPressure = waits(d / 10) }, 60},
	} {
		var s Sleepers
		container, machine := isolator.Usage{MemPressure: waits(0)}, isolator.Usage{}
		got := 0
		for elapsed := time.Duration(0); elapsed < time.Minute; elapsed += time.Second {
			machine.At = time.Unix(0, 0).Add(elapsed)
			container.At = machine.At
			row.change(&container, &machine, elapsed)
			s.Begin(machine)
			if _, how := s.Reuse("c", true, func() (time.Duration, error) { return container.CPU, nil }); how == Outdated {
				s.Record("c", container)
				got++
			}
		}
		if got != row.want {
			t.Errorf("%s: %d whole samples, want %d", row.name, got, row.want)
		}
		if s.Begin(isolator.Usage{At: machine.At.Add(time.Hour)}); len(s.last) > 0 {
			t.Errorf("%s: the container is remembered an hour after its end", row.name)
		}
	}
}

// TestLightContainersTakeTurns runs 1,000 containers that each use a millisecond of CPU time in each second.
func TestLightContainersTakeTurns(t *testing.T) {
	const containers, seconds, burstAt, burster, borrower = 1000, 120, 50, 1, 2
	var s Sleepers
	cpu, taken, whole := make([]time.Duration, containers), make([]int, containers), 0
	for second := range seconds {
		now := time.Unix(int64(second), 0)
		s.Begin(isolator.Usage{At: now})
		if second == burstAt {
			cpu[burster] += 20 * time.Millisecond
		}
		for i := range cpu {
			cpu[i] += time.Millisecond
			id := ids.ContainerID(strconv.Itoa(i))
			u, how := s.Reuse(id, i != borrower, func() (time.Duration, error) { return cpu[i], nil })
			switch {
			case how == Outdated:
				s.Record(id, isolator.Usage{At: now, CPU: cpu[i]})
				taken[i], whole = second, whole+1
			case how != Postponed || u.At.Unix() != int64(taken[i]) || now.Sub(u.At) >= maxRepeat:
				t.Fatalf("second %d: got %v with the time %d, want the young sample of second %d", second, how, u.At.Unix(), taken[i])
			case i == borrower || i == burster && second == burstAt:
				t.Fatalf("second %d: the sample of container %d is postponed", second, i)
			}
		}
	}
	if most := 2*containers + seconds*(lightsPerSecond+2); whole > most {
		t.Errorf("took %d whole samples, want at most %d", whole, most)
	}
}
