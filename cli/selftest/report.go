package selftest

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"mezzo/api/readable"
	"mezzo/cli/internal/output"
	"mezzo/internal/tasktool/workload"
)

// report is what the command prints. People publish it, so it contains no names, addresses, or messages of the cluster.
type report struct {
	Version  string     `json:"version"` // of the leader
	Agents   int        `json:"agents"`  // in the whole cluster
	Busy     bool       `json:"busy"`    // the cluster had other work at the start, or may have had
	Seconds  float64    `json:"seconds"` // how long the run took
	Machines []*machine `json:"machines"`
}

// machine has the measurements of one agent. A figure is zero if it was not measured.
type machine struct {
	Hardware workload.Hardware `json:"hardware,omitzero"`
	Platform string            `json:"platform"`
	Version  string            `json:"version"`           // of the agent
	Runtime  string            `json:"runtime,omitempty"` // containerd and the OCI runtime; only an admin may read them

	FirstStart time.Duration `json:"first_start_ns,omitempty"` // includes the download of the image
	Starts     spread        `json:"starts,omitzero"`          // of the later tasks
	// LimitedCPUs is what a busy task has used under cpuLimit, and ControlCPUs what it has used under a limit of one CPU.
	LimitedCPUs float64 `json:"limited_cpus,omitempty"`
	ControlCPUs float64 `json:"control_cpus,omitempty"`
	Memory      outcome `json:"memory,omitempty"` // what became of a task that exceeded its memory limit

	// The sizes of the service, of the ordinary job, and of the preemptible job.
	ServiceCPUs  float64 `json:"service_cpus,omitempty"`
	OrdinaryCPUs float64 `json:"ordinary_cpus,omitempty"`
	BorrowedCPUs float64 `json:"borrowed_cpus,omitempty"`
	// The service runs alone, then beside the ordinary job, and then beside both jobs.
	Alone     period `json:"alone,omitzero"`
	Ordinary  period `json:"ordinary,omitzero"`
	Borrowing period `json:"borrowing,omitzero"`

	Stopped string  `json:"stopped,omitempty"` // why the measurements ended early
	Checks  []check `json:"checks"`            // the result of judge
}

// period has the measurements of one load.
type period struct {
	Latency      spread  `json:"latency"`
	MiBPerSecond float64 `json:"mib_per_second"` // hashed by all jobs together
	ServiceUsed  float64 `json:"service_used_cpus"`
}

// minRequests is the smallest number of times that have a 99th percentile.
const minRequests = 100

// spread summarizes times. P99 is zero for fewer than minRequests of them.
type spread struct {
	Count  int           `json:"count"`
	Median time.Duration `json:"median_ns"`
	P99    time.Duration `json:"p99_ns,omitempty"`
	Max    time.Duration `json:"max_ns"`
}

func spreadOf(times []time.Duration) spread {
	s := spread{Count: len(times)}
	if s.Count == 0 {
		return s
	}
	sorted := slices.Sorted(slices.Values(times))
	s.Median, s.Max = sorted[(s.Count-1)/2], sorted[s.Count-1]
	if s.Count >= minRequests {
		s.P99 = sorted[(s.Count*99+99)/100-1]
	}
	return s
}

// outcome is the result of a check.
type outcome string

const (
	passed   outcome = "ok"
	measured outcome = "measured" // a figure, for which there is no right value
	failed   outcome = "FAILED"
	unknown  outcome = "UNKNOWN"
)

// The exit codes are those of `mezzo doctor`.
const codeFailed, codeUnknown = 2, 3

// check is a row of the report.
type check struct {
	Name   string  `json:"name"`
	Result outcome `json:"result"`
	Seen   string  `json:"seen"`
}

// judge turns the measurements into the rows of the report. A row is unknown unless its measurement is complete.
func (m *machine) judge() []check {
	rows := []check{
		m.judgeStarts(), m.judgeCPU(), m.judgeMemory(),
		judgeLatency("service alone", m.Alone), judgeLatency("beside an ordinary job", m.Ordinary),
		judgeLatency("beside a borrower too", m.Borrowing), m.judgeWork(),
	}
	for i := range rows {
		rows[i].Result = cmp.Or(rows[i].Result, unknown)
		rows[i].Seen = cmp.Or(rows[i].Seen, "not measured")
	}
	return rows
}

func (m *machine) judgeStarts() check {
	c := check{Name: "task start"}
	if s := m.Starts; s.Count > 0 {
		c.Result = measured
		c.Seen = fmt.Sprintf("median %s, slowest %s (%s); the first took %s", ms(s.Median), ms(s.Max),
			output.Counted(s.Count, "task"), ms(m.FirstStart))
	}
	return c
}

// judgeCPU needs the control, because a task on an overloaded machine stays below its limit even if nothing enforces it.
func (m *machine) judgeCPU() check {
	c := check{Name: "CPU limit"}
	if m.LimitedCPUs == 0 || m.ControlCPUs == 0 {
		return c
	}
	c.Seen = fmt.Sprintf("a busy task used %.2f CPUs with a limit of %g, and %.2f with a limit of 1", m.LimitedCPUs, cpuLimit, m.ControlCPUs)
	switch {
	case m.LimitedCPUs > 1.25*cpuLimit:
		c.Result = failed
	case m.ControlCPUs > 2.5*cpuLimit:
		c.Result = passed
	default:
		c.Seen += ": the machine is too busy to tell"
	}
	return c
}

func (m *machine) judgeMemory() check {
	c := check{Name: "memory limit", Result: m.Memory}
	switch m.Memory {
	case passed:
		c.Seen = fmt.Sprintf("a task was killed when it exceeded its %d MiB", taskMiB)
	case failed:
		c.Seen = fmt.Sprintf("a task with a limit of %d MiB filled %d MiB", taskMiB, excessMiB)
	default: // nothing was seen
	}
	return c
}

func judgeLatency(name string, p period) check {
	c := check{Name: name}
	if l := p.Latency; l.P99 > 0 {
		c.Result = measured
		c.Seen = fmt.Sprintf("median %s, p99 %s (%d requests, %.2f CPUs used)", ms(l.Median), ms(l.P99), l.Count, p.ServiceUsed)
	} else if l.Count > 0 {
		c.Seen = fmt.Sprintf("only %d requests were answered", l.Count)
	}
	return c
}

func (m *machine) judgeWork() check {
	c := check{Name: "batch work"}
	if without, with := m.Ordinary.MiBPerSecond, m.Borrowing.MiBPerSecond; without > 0 && with > 0 {
		c.Result = measured
		c.Seen = fmt.Sprintf("%.1f MiB/s hashed without borrowing, %.1f with it: %+.0f%%", without, with, 100*(with/without-1))
	}
	return c
}

// ms returns a time in milliseconds, with at least two significant digits.
func ms(d time.Duration) string {
	if d >= 10*time.Millisecond {
		return fmt.Sprintf("%d ms", d.Round(time.Millisecond).Milliseconds())
	}
	return fmt.Sprintf("%.2f ms", d.Seconds()*1000)
}

// count returns the number of checks with a result.
func (r *report) count(result outcome) (n int) {
	for _, m := range r.Machines {
		for _, c := range m.Checks {
			if c.Result == result {
				n++
			}
		}
	}
	return n
}

func (r *report) exitCode() int {
	switch {
	case r.count(failed) > 0:
		return codeFailed
	case r.count(unknown) > 0:
		return codeUnknown
	}
	return 0
}

func (r *report) print(w io.Writer) error {
	load := "no other work"
	if r.Busy {
		load = "other work may have changed the figures"
	}
	fmt.Fprintf(w, "mezzo selftest: leader %s, %d of %s measured in %v, %s\n", output.OneLine(r.Version), len(r.Machines),
		output.Counted(r.Agents, "agent"), time.Duration(math.Round(r.Seconds))*time.Second, load)
	for i, m := range r.Machines {
		fmt.Fprintf(w, "\nMachine %d\n%s\n", i+1, output.Indented(m.description()))
		table := output.NewTable(w, "CHECK", "RESULT", "SEEN")
		for _, c := range m.Checks {
			table.Row(c.Name, string(c.Result), c.Seen)
		}
		if err := table.Flush(); err != nil {
			return err
		}
		if m.Stopped != "" {
			fmt.Fprintf(w, "Stopped early: %s.\n", output.OneLine(m.Stopped))
		}
	}
	fmt.Fprintf(w, "\n%d failed, %d unknown.", r.count(failed), r.count(unknown))
	_, err := fmt.Fprintln(w, output.OrEmpty(r.exitCode() != 0, " An admin can look for the cause with `mezzo doctor`."))
	return err
}

func (m *machine) description() [][2]string {
	hardware, kernel := "unknown", "unknown"
	if h := m.Hardware; h.CPUs > 0 {
		hardware = fmt.Sprintf("%s, %s%s, %s of memory%s", h.CPUModel, output.Counted(h.CPUs, "CPU"),
			output.OrEmpty(h.Cores > 0, " on "+output.Counted(h.Cores, "core")), readable.Bytes(float64(h.MemBytes)),
			output.OrEmpty(h.Virtual, ", virtual"))
		kernel = h.Kernel
	}
	rows := [][2]string{
		{"hardware", output.OneLine(hardware)},
		{"kernel", output.OneLine(kernel + ", " + m.Platform)},
		{"software", output.OneLine("mezzo " + m.Version + ", " + cmp.Or(m.Runtime, "runtime unknown"))},
	}
	if m.ServiceCPUs > 0 {
		rows = append(rows, [2]string{"CPUs", fmt.Sprintf("%.2f reserved by the service, %.2f by the ordinary job, %.2f borrowed",
			m.ServiceCPUs, m.OrdinaryCPUs, m.BorrowedCPUs)})
	}
	return rows
}
