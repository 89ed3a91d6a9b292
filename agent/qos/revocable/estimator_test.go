package revocable

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

const gib = 1 << 30

func size(cpus, gibs float64) Amount { return Amount{int64(cpus * 1000), int64(gibs * gib)} }

func borrower(a Amount) Task { return Task{Size: a, Borrowed: a} }

// machine drives an Estimator with 10 CPUs and 10 GiB, of which the margin is 1.
type machine struct {
	*Estimator
	now      time.Time
	interval time.Duration
	messages int
}

func newMachine(interval time.Duration) *machine {
	m := &machine{Estimator: NewEstimator(DefaultConfig()), now: time.Unix(1000, 0), interval: interval}
	m.SetCapacity(Capacity{Unreserved: size(10, 10), System: size(1, 1)})
	m.Report(m.now)
	return m
}

func (m *machine) report() {
	if _, send := m.Report(m.now); send {
		m.messages++
	}
}

// run adds the same sample for a while.
func (m *machine) run(d time.Duration, s Sample) {
	for range d / m.interval {
		m.now = m.now.Add(m.interval)
		m.Add(m.now, s)
		m.report()
	}
}

func uses(u Usage) Sample { return Sample{Tasks: map[string]Usage{"t": u}} }

func TestIdle(t *testing.T) {
	owner, light := Task{Size: size(4, 4)}, Usage{CPUMilli: 1000, MemBytes: gib}
	const long = 7 * time.Minute
	for _, tc := range []struct {
		name string
		task Task
		s    Sample
		age  time.Duration
		want Amount
	}{
		{"a task that has not started", owner, Sample{}, time.Hour, size(6, 6)},
		{"a new task", owner, uses(light), 30 * time.Second, size(6, 6)},
		{"CPUs are lent before memory", owner, uses(light), 2 * time.Minute, size(8, 6)},
		{"an old task", owner, uses(light), long, size(8, 8)},
		{"an old borrower", borrower(size(4, 4)), uses(light), long, size(8, 8)},
		{"a learned size", Task{Size: size(4, 4), Borrowed: size(4, 4), Learned: size(4, 4)}, uses(light), long, size(6, 6)},
		{"a new task above its size", owner, uses(Usage{CPUMilli: 6000, MemBytes: 7 * gib}), time.Minute, size(4, 3)},
		{"a slowed borrower", borrower(size(4, 4)), uses(Usage{CPUMilli: 1000, CPUWaits: 0.5}), long, size(7, 9)},
		{"a starved borrower", borrower(size(4, 4)), uses(Usage{CPUWaits: 1}), long, size(6, 9)},
		{"exclusive cores", Task{Size: size(4, 4), ExclusiveMilli: 4000}, uses(light), long, size(6, 8)},
		{"within a role's reservation", Task{Size: size(4, 4), ForRole: size(4, 4)}, uses(light), 0, size(10, 10)},
		{"above a role's reservation", Task{Size: size(1, 1), ForRole: size(1, 1)},
			uses(Usage{CPUMilli: 3000, MemBytes: 2 * gib}), long, size(8, 9)},
		{"other programs within the system's share", Task{}, Sample{Outside: size(1, 1)}, time.Hour, size(10, 10)},
		{"other programs beyond it", Task{}, Sample{Outside: size(3, 4)}, time.Hour, size(10, 7)},
		{"the same beside an owner", owner, Sample{Tasks: map[string]Usage{"t": {}}, Outside: size(3, 4)}, time.Hour, size(7, 6)},
	} {
		for _, interval := range []time.Duration{time.Second, 30 * time.Second} {
			m := newMachine(interval)
			m.Set("t", tc.task)
			m.run(tc.age, tc.s)
			if got := m.Idle(); got != tc.want {
				t.Errorf("%s, sampled every %v: %+v is idle, want %+v", tc.name, interval, got, tc.want)
			}
		}
	}
}

func TestPeaksAndGrowth(t *testing.T) {
	m, light := newMachine(time.Second), uses(Usage{CPUMilli: 1000, MemBytes: gib})
	m.Set("t", Task{Size: size(4, 4)})
	m.run(10*time.Minute, light)
	m.run(time.Second, uses(Usage{CPUMilli: 4000, MemBytes: 3 * gib}))
	m.run(time.Second, Sample{Outside: size(0, 5)}) // a task has exited between two readings
	m.run(4*time.Minute, light)
	if got := m.Idle(); got.CPUMilli < 7950 || got.MemBytes != 6*gib {
		t.Errorf("after one busy second, %+v is idle; want nearly 8 CPUs, and 6 GiB", got)
	}
	m.run(2*time.Minute, light)
	m.Set("t", Task{Size: size(5, 3)})
	if got := m.Idle(); got != size(5, 8) {
		t.Errorf("after the CPUs grew and the memory shrank, %+v is idle", got)
	}
}

func TestAdmission(t *testing.T) {
	m := newMachine(time.Second)
	m.Set("t", borrower(size(8, 8)))
	if m.report(); m.messages != 0 {
		t.Error("the start of a borrower changed the amount")
	}
	if !m.Fits(size(2, 2)) || m.Fits(size(2.01, 2)) || m.Fits(size(2, 2.01)) {
		t.Error("exactly 2 CPUs and 2 GiB should fit")
	}
	m.run(7*time.Minute, uses(Usage{CPUMilli: 1000, MemBytes: gib}))
	if got := m.Reported(); got != size(16, 16) || !m.Fits(size(8, 8)) {
		t.Errorf("beside a borrower that uses little, the amount is %+v", got)
	}
	m.Remove("t")
	if got, send := m.Correct(); got != size(10, 10) || !send {
		t.Errorf("after the borrower's end: %+v, %v", got, send)
	}
	m.Set("small", Task{Size: size(0.1, 0.1)})
	if _, send := m.Correct(); send || !m.Fits(size(10, 10)) {
		t.Error("a decrease within one step should neither be reported nor drop a launch")
	}
	m.Set("large", Task{Size: size(10, 1)})
	if m.Fits(size(0.1, 1)) || !m.Fits(size(0, 1)) {
		t.Error("without idle CPUs, only memory should be lent")
	}
}

func TestReportsAreSteady(t *testing.T) {
	m, rnd := newMachine(time.Second), rand.New(rand.NewPCG(1, 2))
	m.run(time.Hour, Sample{})
	if m.messages != 0 {
		t.Errorf("an empty machine sent %d messages", m.messages)
	}
	m.Set("t", Task{Size: size(4, 4)})
	for range 3600 {
		m.run(time.Second, uses(Usage{CPUMilli: rnd.Int64N(2000), MemBytes: gib + rnd.Int64N(gib/10)}))
	}
	if m.messages > 10 {
		t.Errorf("a noisy but steady task caused %d messages in an hour", m.messages)
	}
	m.Remove("t")
	m.messages = 0
	for range 60_000 { // ten minutes, with 100 starts and ends a second
		m.now = m.now.Add(10 * time.Millisecond)
		if id := fmt.Sprint(rnd.IntN(20)); m.tasks[id] == nil {
			m.Set(id, Task{Size: size(0.4, 0.4)})
		} else {
			m.Remove(id)
		}
		m.report()
	}
	if m.messages > 6000 {
		t.Errorf("30,000 short jobs caused %d messages", m.messages)
	}
	for id := range m.tasks {
		m.Remove(id)
	}
	m.report()
	if got := m.Reported(); got != size(10, 10) {
		t.Errorf("after the jobs, the amount is %+v", got)
	}
	m.Set("t", Task{Size: size(4, 4)})
	if got, send := m.Report(m.now.Add(time.Second)); got != size(6, 6) || !send {
		t.Errorf("after an owner's arrival: %+v, %v", got, send)
	}
	m.Reconnect()
	if _, send := m.Report(m.now); !send {
		t.Error("a new master got no amount")
	}
}

// TestMargin follows docs/operation/oversubscription.md.
func TestMargin(t *testing.T) {
	for gibs, want := range map[float64]float64{10: 1, 160: 16, 200: 16, 256: 16, 1024: 64} {
		if got := Margin(size(100, gibs)); got != size(10, want) {
			t.Errorf("%v GiB have the margin %+v; want 10 CPUs and %v GiB", gibs, got, want)
		}
	}
}

// However little a task took, and whatever it used, a job of the agent's whole size fits right after its end.
func TestWholeAgentIsLent(t *testing.T) {
	for _, task := range []Task{{Size: size(0.01, 0.01)}, {Size: size(0.2, 0.2)}, {Size: size(10, 10)}, borrower(size(1, 1))} {
		m := newMachine(time.Second)
		m.SetCapacity(Capacity{Unreserved: size(10, 10), AboveCapBytes: gib})
		m.Set("t", task)
		m.run(time.Hour, uses(Usage{CPUMilli: 2000, MemBytes: 2 * gib}))
		m.Remove("t")
		if got, _ := m.Report(m.now); got != size(10, 10) || !m.Fits(got) {
			t.Errorf("after %+v, the amount is %+v", task, got)
		}
	}
}

func TestStatedSizes(t *testing.T) {
	m := newMachine(time.Second)
	m.cfg.StatedSizesOnly = true
	m.Set("t", Task{Size: size(4, 4)})
	m.Set("borrower", borrower(size(5, 5)))
	m.run(time.Hour, uses(Usage{}))
	m.Set("small", Task{Size: size(0.01, 0)})
	if !m.Fits(size(0.99, 1)) || m.Fits(size(1, 1)) || m.Missing() != (Amount{}) {
		t.Errorf("%+v is idle, and %+v is missing", m.Idle(), m.Missing())
	}
	m.Set("large", Task{Size: size(0.5, 3)})
	if got := m.Missing(); got != size(0, 2) {
		t.Errorf("%+v is missing, want 2 GiB", got)
	}
	sizes := []Amount{size(1, 0), size(1, 1), size(1, 4), size(1, 1)}
	for missing, want := range map[Amount][]int{size(0, 0): nil, size(0, 1): {1}, size(0, 2): {2}, size(2, 1): {0, 1}, size(0, 9): {1, 2, 3}} {
		if got := Choose(sizes, missing); !slices.Equal(got, want) {
			t.Errorf("for %+v, got the borrowers %v, want %v", missing, got, want)
		}
	}
}
