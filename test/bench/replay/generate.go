package main

import (
	"math"
	"math/rand/v2"
)

// The generator aims at a few summary figures of two published traces, and takes nothing else from them.
//
// Services: Shen, van Beek and Iosup, "Statistical Characterization of Business-Critical Workloads Hosted in Cloud Datacenters",
// CCGrid 2015. Jobs: Bader et al., "Sizey", IEEE Cluster 2024.
const (
	serviceCPUUsage = 0.11 // the mean, as a fraction of the reserved CPUs
	serviceMemUsage = 0.27 // the daily peak, as a fraction of the reserved memory
	jobCPUUsage     = 0.66 // the mean, as a fraction of the stated CPUs
	jobMemUsage     = 0.35 // the peak, as a fraction of the stated memory
)

// jobIO is the mean I/O of a job, as a multiple of its stated memory. It is a guess with which most jobs fill that memory with page cache.
const jobIO = 2

// generate returns the workload of a seed.
func generate(seed uint64) *workload {
	random := rand.New(rand.NewPCG(seed, 0))
	w := &workload{source: "the generator"}
	for range 200 {
		w.services = append(w.services, generateService(random))
	}
	for range 4 {
		w.workflows = append(w.workflows, generateWorkflow(random))
	}
	return w
}

// around returns a positive random number with the given mean. spread is the standard deviation of its logarithm.
func around(random *rand.Rand, mean, spread float64) float64 {
	return mean * math.Exp(spread*random.NormFloat64()-spread*spread/2)
}

func oneOf(random *rand.Rand, values ...float64) float64 { return values[random.IntN(len(values))] }

// generateService returns a week of a service with a daily cycle, noise, and a burst of half an hour about every three days.
func generateService(random *rand.Rand) *service {
	cpus := oneOf(random, 1, 1, 1, 2, 2, 4, 4, 8)
	s := &service{request: amount{cpus, cpus * 1024 * oneOf(random, 1, 2, 4, 4)}}
	cpu, mem := around(random, serviceCPUUsage, 0.9), around(random, serviceMemUsage, 0.6)
	phase, burstEnd := random.Float64()/2, 0
	for i := range 7 * samplesPerDay {
		cycle := math.Sin(2 * math.Pi * (float64(i)/float64(samplesPerDay) + phase))
		load := amount{around(random, cpu*(1+cycle/2), 0.3), mem * (0.7 + 0.2*cycle)}
		if random.IntN(3*samplesPerDay) == 0 {
			burstEnd = i + 6
		}
		if i < burstEnd {
			load = amount{4 * load.cpus, 2 * load.mem}
		}
		s.usage = append(s.usage, amount{min(load.cpus, 1) * s.request.cpus, min(load.mem, 1) * s.request.mem})
	}
	s.keepMemory()
	return s
}

// generateWorkflow returns the jobs of a pipeline, one step after the other. Most jobs are small and take minutes, but a few
// steps with large jobs that take about an hour make up most of the work.
func generateWorkflow(random *rand.Rand) (jobs []*job) {
	for step := range 24 {
		cpus, seconds, count := oneOf(random, 1, 1, 2, 2, 4, 8), around(random, 200, 1), 20+random.IntN(150)
		if step%6 == 0 {
			cpus, seconds, count = oneOf(random, 6, 8, 12), around(random, 3600, 0.5), 20+random.IntN(60)
		}
		request := amount{cpus, cpus * 1024 * oneOf(random, 2, 4, 6, 6)}
		usage := amount{request.cpus * around(random, jobCPUUsage, 0.25), request.mem * around(random, jobMemUsage, 0.5)}
		for range count {
			used := amount{around(random, usage.cpus, 0.1), around(random, usage.mem, 0.25)}
			j := newJob(step, request, used, around(random, seconds, 0.7))
			j.ioMiB = jobIO * request.mem * j.seconds / seconds
			jobs = append(jobs, j)
		}
	}
	return jobs
}
