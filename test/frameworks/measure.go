package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

const (
	// runTimeout bounds one run of all jobs.
	runTimeout = 4 * time.Minute
	// sampleInterval is the time between two samples of the allocation.
	sampleInterval = 250 * time.Millisecond
	// reportInterval is the time between two lines of progress.
	reportInterval = 5 * time.Second
)

// result describes one run of all jobs.
type result struct {
	total     time.Duration   // time until the last job was done
	perJob    []time.Duration // time until each job was done, in the jobs' order
	allocated float64         // CPU-seconds allocated to tasks and executors
	available float64         // capacity of all agents during the run, in CPU-seconds
}

// measure starts all jobs at once, waits for the last one, and stops the clusters. There is either
// one cluster that all jobs share, or one cluster per job. measure fails if a job fails or has a
// wrong result.
func measure(ctx context.Context, jobs []job, clusters []*cluster) (*result, error) {
	defer stopAll(clusters)
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	type jobResult struct {
		job int
		err error
	}
	results := make(chan jobResult)
	began := time.Now()
	for i, j := range jobs {
		go func() { results <- jobResult{i, j.run(ctx, clusters[min(i, len(clusters)-1)].master)} }()
	}
	cpus := 0
	for _, c := range clusters {
		cpus += c.agents * agentCPUs
	}
	r := &result{perJob: make([]time.Duration, len(jobs))}
	var failed error
	sample := time.NewTicker(sampleInterval)
	report := time.NewTicker(reportInterval)
	defer sample.Stop()
	defer report.Stop()
	lastSampleAt, latest := began, usage{}
	for left := len(jobs); left > 0; {
		select {
		case e := <-results:
			left--
			r.perJob[e.job] = time.Since(began)
			if e.err != nil {
				failed = errors.Join(failed, fmt.Errorf("%s: %w", jobs[e.job].name, e.err))
				cancel() // ends the other jobs
				continue
			}
			fmt.Printf("%4.0f s  %s is done, its result is correct\n", r.perJob[e.job].Seconds(), jobs[e.job].name)
		case t := <-sample.C:
			if u, err := usageOf(ctx, jobs, clusters); err == nil { // after an error, the next sample covers this interval too
				latest = u
				r.allocated += u.cpus * t.Sub(lastSampleAt).Seconds()
				lastSampleAt = t
			}
		case <-report.C:
			fmt.Printf("%4.0f s  %2.0f of %d CPUs allocated; tasks: %s\n", time.Since(began).Seconds(), latest.cpus, cpus, latest.tasksText(jobs))
		}
	}
	r.total = time.Since(began)
	r.available = float64(cpus) * r.total.Seconds()
	if failed != nil {
		return nil, failed
	}
	fmt.Printf("%4.0f s  all jobs are done; %.0f CPU-seconds were allocated, %.0f %% of those available\n",
		r.total.Seconds(), r.allocated, 100*r.allocated/r.available)
	return r, nil
}

// usage is the jobs' allocation at one moment.
type usage struct {
	cpus  float64 // CPUs allocated to tasks and executors
	tasks []int   // number of tasks of each job
}

func usageOf(ctx context.Context, jobs []job, clusters []*cluster) (usage, error) {
	u := usage{tasks: make([]int, len(jobs))}
	for _, c := range clusters {
		s, err := c.state(ctx)
		if err != nil {
			return usage{}, err
		}
		u.cpus += s.allocated()
		for _, f := range s.Frameworks {
			if i := slices.IndexFunc(jobs, func(j job) bool { return strings.Contains(strings.ToLower(f.Name), j.name) }); i >= 0 {
				u.tasks[i] += len(f.Tasks)
			}
		}
	}
	return u, nil
}

// tasksText returns the jobs that have tasks, as in "spark 2, java 4".
func (u usage) tasksText(jobs []job) string {
	var busy []string
	for i, n := range u.tasks {
		if n > 0 {
			busy = append(busy, fmt.Sprintf("%s %d", jobs[i].name, n))
		}
	}
	return cmp.Or(strings.Join(busy, ", "), "none")
}

// topJobs is how many jobs must have tasks before showTop prints.
const topJobs = 3

// showTop waits until at least topJobs jobs have tasks, and then prints the output of `mezzo top`
// once.
func showTop(ctx context.Context, jobs []job, c *cluster) {
	tick := time.NewTicker(sampleInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		u, err := usageOf(ctx, jobs, []*cluster{c})
		if err != nil {
			continue
		}
		// tasksText separates the jobs that have tasks with commas.
		if strings.Count(u.tasksText(jobs), ",")+1 < topJobs {
			continue
		}
		out, _ := exec.CommandContext(ctx, c.bin, "top", "--once", "--master="+c.master).CombinedOutput()
		fmt.Fprintf(os.Stdout, "\n$ mezzo top --once\n%s\n", out)
		return
	}
}

// compare prints two runs side by side: one on a shared cluster, and one with a separate cluster for
// each job. Both have as many agents as jobs.
func compare(out io.Writer, jobs []job, shared, partitioned *result) {
	heading("The same jobs on the same %d agents of %d CPUs each", len(jobs), agentCPUs)
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "\tshared\tpartitioned")
	for i, j := range jobs {
		fmt.Fprintf(w, "%s, %s\t%.0f s\t%.0f s\n", j.name, j.description, shared.perJob[i].Seconds(), partitioned.perJob[i].Seconds())
	}
	fmt.Fprintf(w, "all done after\t%.0f s\t%.0f s\n", shared.total.Seconds(), partitioned.total.Seconds())
	fmt.Fprintf(w, "CPU-seconds allocated\t%.0f\t%.0f\n", shared.allocated, partitioned.allocated)
	fmt.Fprintf(w, "of those available\t%.0f %%\t%.0f %%\n",
		100*shared.allocated/shared.available, 100*partitioned.allocated/partitioned.available)
	_ = w.Flush()
	fmt.Fprint(out, "\nCPUs are counted as allocated, not as used: the agents offer more CPUs than this machine has,\n"+
		"because most of the jobs' time is waiting, as if for a disk or a network.\n")
}
