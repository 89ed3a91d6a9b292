package main

import (
	"fmt"
	"slices"
	"strings"

	"mezzo/test/bench/frameworks/record"
)

// scenario is a workload that runs both shared and partitioned. All its times are seconds since its start.
type scenario struct {
	name, title string
	jobs        []record.Job
	loss        *loss // nil if all agents survive
	inTeams     bool  // its jobs run from images, each in a team of a closed cluster; see teams.go
}

// job is a job in one run.
type job struct {
	record.Job
	role  string
	retry bool // a program that fails is started again, as its user would after the loss of a task
}

// loss is the death of the agent on which a job has the most CPUs.
type loss struct {
	victim   string // the job's name
	at       int    // when the agent and its tasks are killed
	gone     int    // when an operator marks it as gone
	replaced int    // when a new agent joins
}

// The names of the jobs.
const (
	sparkName    = "spark"
	mpiName      = "mpirun"
	javaName     = "java"
	commandsName = "mezzo run"
	dparkName    = "dpark"
)

var allAtOnce = []record.Job{
	{Name: sparkName, Tasks: 32, Seconds: 5, MaxCPUs: 8},
	{Name: mpiName, Tasks: 2, Seconds: 20},
	{Name: javaName, Tasks: 8, Seconds: 6},
	{Name: commandsName, Tasks: 32, Seconds: 5},
	{Name: dparkName, Tasks: 6, Seconds: 4},
}

var scenarios = []*scenario{
	{name: "together", title: "All jobs at once", jobs: allAtOnce},
	{name: "bursts", title: "Bursts at different times", jobs: []record.Job{
		{Name: sparkName, Arrival: 10, Tasks: 48, Seconds: 5, MaxCPUs: 12},
		{Name: mpiName, Arrival: 25, Tasks: 2, Seconds: 20},
		{Name: javaName, Arrival: 35, Tasks: 60, Seconds: 5},
		{Name: commandsName, Tasks: 40, Seconds: 5},
		{Name: dparkName, Arrival: 20, Tasks: 30, Seconds: 4},
	}},
	{name: "loss", title: "An agent is lost", jobs: allAtOnce, loss: &loss{victim: commandsName, at: 10, gone: 15, replaced: 55}},
	{name: "teams", title: "Teams with today's frameworks", inTeams: true, jobs: []record.Job{
		{Name: "spark", Tasks: 48, Seconds: 10, MaxCPUs: 12},
		{Name: "pytorch", Arrival: 20, Tasks: 2, Seconds: 40},
		{Name: "dask", Arrival: 40, Tasks: 48, Seconds: 10, MaxCPUs: 12},
		{Name: "ray", Arrival: 80, Tasks: 48, Seconds: 10, MaxCPUs: 12},
	}},
}

// selectScenarios returns the scenarios with the given names, which are separated by commas.
func selectScenarios(names string) ([]*scenario, error) {
	var selected []*scenario
	for name := range strings.SplitSeq(names, ",") {
		i := slices.IndexFunc(scenarios, func(s *scenario) bool { return s.name == name })
		if i < 0 {
			return nil, fmt.Errorf("-scenario=%s: want together, bursts, loss or teams", name)
		}
		selected = append(selected, scenarios[i])
	}
	return selected, nil
}

// idealJob returns how long a job takes if it has the given CPUs to itself, and nothing needs time to start.
func idealJob(j record.Job, cpus int) int {
	if j.MaxCPUs > 0 {
		cpus = min(cpus, j.MaxCPUs)
	}
	return (j.Tasks + cpus - 1) / cpus * j.Seconds
}

// idealPartitioned returns how long a job of s takes on its own agent, if nothing needs time to start.
func (s *scenario) idealPartitioned(j record.Job) int {
	t := idealJob(j, agentCPUs)
	if l := s.loss; l != nil && l.victim == j.Name && j.Arrival+t > l.at {
		saved := (l.at - j.Arrival) / j.Seconds * j.Seconds // the tasks that ended in time
		return l.replaced - j.Arrival + t - saved
	}
	return t
}

// ideal returns a lower bound for the time until all jobs are done.
func (s *scenario) ideal(setup string) float64 {
	cpus, end := len(s.jobs)*agentCPUs, 0.0
	for _, j := range s.jobs {
		if setup == partitioned {
			end = max(end, float64(j.Arrival+s.idealPartitioned(j)))
			continue
		}
		// Neither can j be faster than alone, nor can the work that arrives from then on exceed the CPUs.
		work := 0
		for _, later := range s.jobs {
			if later.Arrival >= j.Arrival {
				work += later.Tasks * later.Seconds
			}
		}
		end = max(end, float64(j.Arrival+idealJob(j, cpus)), s.timeToWork(j.Arrival, work, cpus))
	}
	return end
}

// timeToWork returns when a cluster with the given CPUs has provided this many CPU-seconds since from.
func (s *scenario) timeToWork(from, work, cpus int) float64 {
	for t := from; ; t++ {
		working := cpus
		if s.loss != nil && t >= s.loss.at && t < s.loss.replaced {
			working -= agentCPUs
		}
		if work <= working {
			return float64(t) + float64(work)/float64(working)
		}
		work -= working
	}
}
