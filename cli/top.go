package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"mezzo/api/mesos/v1/master"
	"mezzo/api/usage"
)

// topCommand returns `mezzo top`, which shows measured usage next to allocated resources. It polls
// GET_USAGE, a mezzo extension of the operator API.
func topCommand(d Deps) *cobra.Command {
	var once, all bool
	var interval time.Duration
	cmd := &cobra.Command{
		Use:     "top",
		Short:   "Show allocated and used CPU and memory, by agent and by task",
		Example: "  mezzo top\n  mezzo top --once -o json",
		Args:    noArgs,
	}
	cmd.Flags().BoolVar(&once, "once", false, "print once and exit (default if stdout is not a terminal)")
	cmd.Flags().BoolVarP(&all, "all", "a", false, "include tasks that have ended")
	cmd.Flags().DurationVar(&interval, "interval", 2*time.Second, "time between refreshes")
	cmd.Long = cmd.Short + ".\n\n" +
		"In a terminal, the table refreshes until you press q or Ctrl-C. Any other key refreshes it\n" +
		"at once.\n\n" +
		"LIMIT is the most that a task may use. THROTTLED is the part of the time in which a task\n" +
		"wanted CPU time but was at its limit. OOM counts processes killed because the task used\n" +
		"all its memory. PRESSURE is the part of the last 10 s in which processes waited for CPU\n" +
		"or memory."
	return operatorCommand(d, cmd, func(ctx context.Context, op *operator, o *options, _ []string) error {
		if interval < 100*time.Millisecond {
			return fmt.Errorf("--interval %v: want at least 100ms", interval)
		}
		show := func(w io.Writer) error {
			resp, err := op.get(ctx, master.Call_GET_USAGE)
			if err != nil {
				return err
			}
			if o.json() {
				return op.print(resp.GetGetUsage())
			}
			return topTables(w, resp.GetGetUsage(), all)
		}
		if d.Terminal == nil || once || o.json() {
			return show(d.Stdout)
		}
		shown := false // once the table is on the screen, the command waits for a master that is away
		return watch(ctx, d.Terminal, d.Stdout, interval, func(w io.Writer) error {
			if shown {
				return op.outlast(ctx, func() error { return show(w) })
			}
			shown = true
			return show(w)
		})
	})
}

// topTables prints one table each for agents, tasks and, if there are any, executors. It includes
// ended tasks only if all is true.
func topTables(w io.Writer, c *usage.Cluster, all bool) error {
	hosts := make(map[string]string)
	agents := newTable(w, "AGENT", "CPUS", "ALLOCATED", "USED", "MEM", "ALLOCATED", "USED", "CPU PRESSURE", "MEM PRESSURE")
	for _, a := range c.GetAgents() {
		hosts[a.GetAgentId().GetValue()] = a.GetHostname()
	}
	disambiguateHosts(hosts) // appends part of the agent ID to host names that occur more than once
	for _, a := range c.GetAgents() {
		u := a.GetUsed()
		agents.row(hosts[a.GetAgentId().GetValue()],
			cpus(sumScalar(a.GetTotal(), "cpus")), cpus(sumScalar(a.GetAllocated(), "cpus")),
			orEmpty(u.GetCpu() != nil && u.Cpu.RateCpus != nil, cpus(u.GetCpu().GetRateCpus())),
			mib(sumScalar(a.GetTotal(), "mem")), mib(sumScalar(a.GetAllocated(), "mem")),
			orEmpty(u.GetMemory() != nil, size(float64(u.GetMemory().GetWorkingSetBytes()))),
			pressure(u.GetCpu().GetPressure()), pressure(u.GetMemory().GetPressure()))
	}
	if err := agents.flush(); err != nil {
		return err
	}
	fmt.Fprintln(w)

	list := slices.Clone(c.GetTasks())
	slices.SortStableFunc(list, func(a, b *usage.TaskUsage) int {
		return cmp.Compare(sortKey(a), sortKey(b)) // equal ones keep the master's order
	})
	tasks := newTable(w, "TASK", "STATE", "CPUS", "LIMIT", "USED", "THROTTLED", "MEM", "LIMIT", "USED", "PEAK", "OOM", "AGENT")
	for _, t := range list {
		cpu, mem := t.GetUsed().GetCpu(), t.GetUsed().GetMemory()
		running := !isTerminal(t.GetState())
		if !running && !all {
			continue
		}
		tasks.row(t.GetTaskId().GetValue(), stateName(t.GetState()),
			cpus(sumScalar(t.GetAllocated(), "cpus")),                                                            // CPUS
			orEmpty(cpu != nil, orNone(cpu != nil && cpu.LimitCpus != nil, cpus(cpu.GetLimitCpus()))),            // LIMIT
			orEmpty(running && cpu != nil && cpu.RateCpus != nil, cpus(cpu.GetRateCpus())),                       // USED
			orEmpty(running && cpu != nil && cpu.ThrottledShare != nil, percent(cpu.GetThrottledShare())),        // THROTTLED
			mib(sumScalar(t.GetAllocated(), "mem")),                                                              // MEM
			orEmpty(mem != nil, orNone(mem != nil && mem.LimitBytes != nil, size(float64(mem.GetLimitBytes())))), // LIMIT
			orEmpty(running && mem != nil, size(float64(mem.GetWorkingSetBytes()))),                              // USED
			orEmpty(mem.GetPeakBytes() > 0, size(float64(mem.GetPeakBytes()))),                                   // PEAK
			orEmpty(mem != nil, fmt.Sprint(mem.GetOomKills())),                                                   // OOM
			cmp.Or(hosts[t.GetAgentId().GetValue()], t.GetAgentId().GetValue()))
	}
	if err := tasks.flush(); err != nil || len(c.GetExecutors()) == 0 {
		return err
	}
	fmt.Fprintln(w)
	executors := newTable(w, "EXECUTOR, WITH ITS TASKS", "CPUS", "LIMIT", "USED", "MEM", "LIMIT", "USED", "PEAK", "OOM", "AGENT")
	for _, x := range c.GetExecutors() {
		cpu, mem := x.GetUsed().GetCpu(), x.GetUsed().GetMemory()
		executors.row(x.GetExecutorId().GetValue(),
			cpus(sumScalar(x.GetAllocated(), "cpus")),                           // CPUS
			orNone(cpu.GetLimitCpus() > 0, cpus(cpu.GetLimitCpus())),            // LIMIT
			orEmpty(cpu != nil && cpu.RateCpus != nil, cpus(cpu.GetRateCpus())), // USED
			mib(sumScalar(x.GetAllocated(), "mem")),                             // MEM
			orNone(mem.GetLimitBytes() > 0, size(float64(mem.GetLimitBytes()))), // LIMIT
			size(float64(mem.GetWorkingSetBytes())),                             // USED
			orEmpty(mem.GetPeakBytes() > 0, size(float64(mem.GetPeakBytes()))),  // PEAK
			fmt.Sprint(mem.GetOomKills()),                                       // OOM
			cmp.Or(hosts[x.GetAgentId().GetValue()], x.GetAgentId().GetValue()))
	}
	return executors.flush()
}

// sortKey sorts running tasks before ended ones.
func sortKey(t *usage.TaskUsage) int {
	if isTerminal(t.GetState()) {
		return 1
	}
	return 0
}

// orEmpty returns s if a measurement is available (ok), and otherwise "", which a table shows as
// "-".
func orEmpty(ok bool, s string) string {
	if !ok {
		return ""
	}
	return s
}

// orNone returns s if a limit is set (ok), and otherwise "none".
func orNone(ok bool, s string) string {
	if !ok {
		return "none"
	}
	return s
}

// pressure formats the percentage of the last 10 s in which at least one process waited for the
// resource. Linux calls it "some avg10" in its pressure stall information (PSI).
func pressure(p *usage.Pressure) string {
	return orEmpty(p != nil, percent(p.GetSomeAvg10()/100))
}
