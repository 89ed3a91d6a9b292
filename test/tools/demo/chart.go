package main

import (
	"context"
	"fmt"
	"math"
	"strings"
	"time"

	v1 "mezzo/api/mesos/v1"
)

// measurement is the usage of the machine, as the agent has last reported it to the master.
type measurement struct {
	totalCPUs   float64
	site, array share   // of the running tasks with a reservation, and of the borrowers
	otherCPUs   float64 // used by everything else on the machine
}

// share is the sum of some tasks.
type share struct {
	tasks           int
	allocated, used float64 // CPUs
}

// isOversubscribed reports whether the array has borrowed CPUs that the site has reserved.
func (m measurement) isOversubscribed() bool {
	const rounding = 0.001
	return m.site.allocated+m.array.allocated > m.totalCPUs+rounding
}

// percent formats a number of CPUs as a share of the machine.
func (m measurement) percent(cpus float64) string {
	return fmt.Sprintf("%.0f %%", 100*cpus/m.totalCPUs)
}

// measure asks the master for the latest usage.
func measure(ctx context.Context, env *environment) (m measurement, err error) {
	c, err := getUsage(ctx, env)
	if err != nil {
		return m, err
	}
	for _, a := range c.GetAgents() {
		regular, _ := cpusOf(a.GetTotal())
		m.totalCPUs += regular
		m.otherCPUs += a.GetUsed().GetCpu().GetRateCpus()
	}
	for _, t := range c.GetTasks() {
		if t.GetState() != v1.TaskState_TASK_RUNNING {
			continue
		}
		sum := &m.site
		regular, revocable := cpusOf(t.GetAllocated())
		if revocable > 0 {
			sum = &m.array
		}
		sum.tasks++
		sum.allocated += regular + revocable
		sum.used += t.GetUsed().GetCpu().GetRateCpus()
	}
	m.otherCPUs -= m.site.used + m.array.used
	return m, nil
}

// cpusOf sums the CPUs among some resources.
func cpusOf(resources []*v1.Resource) (regular, revocable float64) {
	for _, r := range resources {
		switch {
		case r.GetName() != "cpus":
		case r.GetRevocable() == nil:
			regular += r.GetScalar().GetValue()
		default:
			revocable += r.GetScalar().GetValue()
		}
	}
	return regular, revocable
}

// chart prints a row with the machine's usage every two seconds, until shows has been true for that many rows. It returns the
// measurement of the last row. The error for a timeout contains goal, which describes shows in words.
func (s *scenario) chart(ctx context.Context, rows int, goal string, shows func(measurement) bool) (m measurement, err error) {
	const width, format = 30, "%-30s  %5s  %5s  %16s  %s\n"
	ctx, cancel := context.WithTimeoutCause(ctx, commandTimeout, fmt.Errorf("gave up waiting until %s", goal))
	defer cancel()
	tick := time.NewTicker(2 * time.Second)
	defer tick.Stop()
	fmt.Printf(format, "CPUS: █ site, ▒ array", "SITE", "ARRAY", "RUNNING ELEMENTS", "HOME PAGE")
	s.visitor.latency() // the first row covers only its own two seconds
	for rows > 0 {
		select {
		case <-ctx.Done():
			return m, context.Cause(ctx)
		case <-tick.C:
		}
		if m, err = measure(ctx, s.environment); err != nil {
			return m, err
		}
		if _, err := s.visitor.result(); err != nil {
			return m, err
		}
		if _, err := s.array(ctx); err != nil {
			return m, err
		}
		site := min(width, int(math.Round(width*m.site.used/m.totalCPUs)))
		array := min(width-site, int(math.Round(width*m.array.used/m.totalCPUs)))
		bar := strings.Repeat("█", site) + strings.Repeat("▒", array) + strings.Repeat("·", width-site-array)
		running := fmt.Sprint(m.array.tasks, " of ", len(products))
		fmt.Printf(format, bar, m.percent(m.site.used), m.percent(m.array.used), running, s.visitor.latency())
		if shows(m) {
			rows--
		}
	}
	return m, nil
}
