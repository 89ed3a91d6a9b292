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
	site, batch used // by the running tasks with a reservation, and by the borrowers
	oomKills    uint64
}

// used is the usage of some tasks together.
type used struct {
	tasks int
	cpus  float64
}

// measure asks the master for the latest usage.
func measure(ctx context.Context, env *environment) (m measurement, err error) {
	c, err := getUsage(ctx, env)
	if err != nil {
		return m, err
	}
	for _, a := range c.GetAgents() {
		for _, r := range a.GetTotal() {
			if r.GetName() == "cpus" && r.GetRevocable() == nil {
				m.totalCPUs += r.GetScalar().GetValue()
			}
		}
	}
	for _, t := range c.GetTasks() {
		m.oomKills += t.GetUsed().GetMemory().GetOomKills()
		if t.GetState() != v1.TaskState_TASK_RUNNING {
			continue
		}
		sum := &m.site
		for _, r := range t.GetAllocated() {
			if r.GetRevocable() != nil {
				sum = &m.batch
			}
		}
		sum.tasks++
		sum.cpus += t.GetUsed().GetCpu().GetRateCpus()
	}
	return m, nil
}

// chart prints a row with the machine's usage every two seconds, until shows has been true for that many rows.
// The error for a timeout contains goal, which describes shows in words.
func (s *scenario) chart(ctx context.Context, rows int, goal string, shows func(measurement) bool) error {
	const width, format = 30, "%-30s  %5s  %5s  %11s  %s\n"
	ctx, cancel := context.WithTimeoutCause(ctx, commandTimeout, fmt.Errorf("gave up waiting until %s", goal))
	defer cancel()
	tick := time.NewTicker(2 * time.Second)
	defer tick.Stop()
	fmt.Printf(format, "CPUS: █ site, ▒ batch", "SITE", "BATCH", "BATCH TASKS", "HOME PAGE")
	for {
		m, err := measure(ctx, s.environment)
		if err != nil {
			return err
		}
		if _, err := s.visitor.result(); err != nil {
			return err
		}
		site := min(width, int(math.Round(width*m.site.cpus/m.totalCPUs)))
		batch := min(width-site, int(math.Round(width*m.batch.cpus/m.totalCPUs)))
		bar := strings.Repeat("█", site) + strings.Repeat("▒", batch) + strings.Repeat("·", width-site-batch)
		percent := func(u used) string { return fmt.Sprintf("%.0f %%", 100*u.cpus/m.totalCPUs) }
		fmt.Printf(format, bar, percent(m.site), percent(m.batch), fmt.Sprint(m.batch.tasks), s.visitor.latency())
		if shows(m) {
			rows--
		}
		if rows == 0 {
			return nil
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-tick.C:
		}
	}
}
