package meter

import (
	"testing"
	"time"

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
		var container, machine isolator.Usage
		got := 0
		for elapsed := time.Duration(0); elapsed < time.Minute; elapsed += time.Second {
			machine.At = time.Unix(0, 0).Add(elapsed)
			container.At = machine.At
			row.change(&container, &machine, elapsed)
			s.Begin(machine)
			if last, ok := s.Asleep("c"); !ok || last.CPU != container.CPU {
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
