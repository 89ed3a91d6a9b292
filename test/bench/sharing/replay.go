package main

import (
	"cmp"
	"slices"
	"time"
)

// shape is a workload.
type shape struct {
	name string
	jobs []job
	// victim names the job that loses as many agents as its partition has, or is empty. In a shared cluster, those
	// agents die that run most of its tasks.
	victim string
}

// The times of the loss.
const (
	lossAt        = 10 * time.Second
	goneAfter     = 5 * time.Second
	replacedAfter = 45 * time.Second
)

// maxTime ends a simulation that makes no progress.
const maxTime = 2 * time.Hour

// setup is how a shared cluster is configured.
type setup struct {
	seed uint64
	// prepare, if set, is called before the simulation starts.
	prepare func(*cluster)
}

// partitioned runs each job on a cluster of its own, and returns the frameworks in the order of the jobs.
func (s *shape) partitioned() (all []*framework, err error) {
	for _, j := range s.jobs {
		own := shape{jobs: []job{j}}
		if j.name == s.victim {
			own.victim = s.victim
		}
		one, err := own.shared(setup{})
		if err != nil {
			return nil, err
		}
		all = append(all, one...)
	}
	return all, nil
}

// shared runs all jobs on one cluster, and returns the frameworks in the order of the jobs.
func (s *shape) shared(how setup) (all []*framework, err error) {
	c, err := newCluster(s.agents(), agentCPUs, how.seed)
	if err != nil {
		return nil, err
	}
	for _, j := range s.jobs {
		f := c.submit(j)
		all = append(all, f)
		if j.name == s.victim {
			c.after(lossAt, func() { loseAgentsOf(f) })
		}
	}
	if how.prepare != nil {
		how.prepare(c)
	}
	return all, c.run(maxTime)
}

func (s *shape) agents() (n int) {
	for _, j := range s.jobs {
		n += j.agents
	}
	return n
}

// loseAgentsOf lets the agents die that run most tasks of f, and replaces them later.
func loseAgentsOf(f *framework) {
	c := f.cluster
	tasks := map[*agent]int{}
	for _, t := range f.tasks {
		tasks[t.agent]++
	}
	agents := slices.Clone(c.agents)
	slices.SortStableFunc(agents, func(a, b *agent) int { return cmp.Compare(tasks[b], tasks[a]) })
	for _, a := range agents[:f.agents] {
		c.lose(a, goneAfter)
		c.after(replacedAfter, c.addAgent)
	}
}

// ideal returns a time before which no scheduler could finish. It ignores the loss of agents.
func (s *shape) ideal() (t time.Duration) {
	capacity := s.agents() * agentCPUs
	for _, j := range s.jobs {
		start := j.bursts[0].at
		var later time.Duration // the CPU time of the jobs that arrive with this one or after it
		for _, other := range s.jobs {
			if other.bursts[0].at >= start {
				later += time.Duration(other.total()*other.cpusPerPart()) * other.length
			}
		}
		parallel := capacity / j.cpusPerPart()
		if j.executors > 0 {
			parallel = min(parallel, j.executors*j.cpus)
		}
		rounds := (j.total() + parallel - 1) / parallel
		t = max(t, start+time.Duration(rounds)*j.length, start+later/time.Duration(capacity))
	}
	return t
}

func (j *job) cpusPerPart() int {
	if j.executors > 0 {
		return 1
	}
	return j.cpus
}
