package main

import (
	"fmt"
	"runtime"
	"strings"

	"mezzo/test/bench/oversubscription/phase"
)

// report prints the conditions, a table with a column for each system, and the ratio of the first two systems.
func (b *bench) report(results []result) {
	if len(results) == 0 {
		return
	}
	b.printConditions(results)
	row := func(title string, cell func(result) string) {
		fmt.Printf("| %s |", title)
		for _, r := range results {
			fmt.Printf(" %s |", cell(r))
		}
		fmt.Println()
	}
	row("", func(r result) string { return r.name })
	fmt.Printf("|---|%s\n", strings.Repeat("---:|", len(results)))
	row("jobs done in the period, with parts of jobs", func(r result) string { return fmt.Sprintf("%.1f", r.period.Work) })
	row("jobs that ended in it with the right result", func(r result) string { return fmt.Sprint(r.period.Finished) })
	row("jobs done in the warm-up, with parts of jobs", func(r result) string { return fmt.Sprintf("%.1f", r.warmup.Work) })
	row("preempted or killed, also in the warm-up", func(r result) string { return fmt.Sprint(r.warmup.Interrupted + r.period.Interrupted) })
	row("wrong results", func(r result) string { return fmt.Sprint(r.warmup.Wrong + r.period.Wrong) })
	row("running jobs, mean", func(r result) string { return fmt.Sprintf("%.1f", r.period.Running) })
	row("CPU seconds per job", func(r result) string { return fmt.Sprintf("%.1f", r.period.JobCPUs*b.period.Seconds()/r.period.Work) })
	row("the machine's CPU use: alone, in the period", func(r result) string {
		return fmt.Sprintf("%.0f %%, %.0f %%", 100*r.alone.MachineCPUs/machineCPUs, 100*r.period.MachineCPUs/machineCPUs)
	})
	row("CPUs of the jobs, the services, their client, the rest", func(r result) string {
		f := r.period
		return fmt.Sprintf("%.2f, %.2f, %.2f, %.2f", f.JobCPUs, f.ServiceCPUs, f.ClientCPUs, f.MachineCPUs-f.JobCPUs-f.ServiceCPUs-f.ClientCPUs)
	})
	row("memory of the services, MiB", func(r result) string { return fmt.Sprintf("%.0f", r.period.ServiceMiB) })
	row("PostgreSQL alone: median / p99, ms", func(r result) string { return milliseconds(r.alone.Postgres) })
	row("PostgreSQL beside the jobs", func(r result) string { return compared(r.period.Postgres, r.alone.Postgres) })
	row("web service alone", func(r result) string { return milliseconds(r.alone.Web) })
	row("web service beside the jobs", func(r result) string { return compared(r.period.Web, r.alone.Web) })
	row("failed requests", func(r result) string {
		failed, requests := 0, 0
		for _, f := range []phase.Figures{r.alone, r.warmup, r.period} {
			failed, requests = failed+f.Postgres.Failed+f.Web.Failed, requests+f.Postgres.Requests+f.Web.Requests
		}
		return fmt.Sprint(failed, " of ", requests)
	})
	row("load average of the VM's host", func(r result) string { return r.hostLoad })
	if len(results) > 1 {
		first, second := results[0], results[1]
		fmt.Printf("\n%s did %.2f times the jobs of %s, and gave its jobs %.2f times the CPU time.\n",
			first.name, first.period.Work/second.period.Work, second.name, first.period.JobCPUs/second.period.JobCPUs)
	}
	fmt.Println("\nThe aims for mezzo: twice Nomad's jobs, medians within 1.5 times those alone, and p99 within 3 times.")
}

func (b *bench) printConditions(results []result) {
	fmt.Println()
	for _, r := range results {
		fmt.Printf("- %s\n", r.version)
	}
	kind := "KVM"
	if b.Factor > 1 {
		kind = "emulated"
	}
	fmt.Printf("- The VM has %d CPUs (%s) and %d MiB, of which tasks may reserve %d. Its host has %d CPUs. "+
		"All tasks use the VM's own network.\n",
		machineCPUs, kind, machineMiB, capacityMiB, runtime.NumCPU())
	fmt.Printf("- Each of two services reserves %g CPUs and %d MiB. It gets %d to %d requests per second, with a peak every %v.\n",
		serviceMilli/1000.0, serviceMiB, lowRate, highRate, rateCycle)
	fmt.Printf("- %d jobs with %d retries state %g CPUs and %d MiB, and use two thirds and a third of that, for about %v. "+
		"Each writes, syncs and reads a file of %d MiB: `%s`.\n",
		b.jobCount(), jobRetries, jobMilli/1000.0, b.jobMiB, b.jobTime, b.fileMiB, strings.Join(b.jobCommand(), " "))
	fmt.Printf("- mezzo has its default settings, and its jobs are preemptible. "+
		"Under Nomad, a job reserves %d MiB, and its stated memory is its memory_max.\n", b.jobMiB/3)
	fmt.Printf("- The services are measured alone for %v. Under mezzo, they are then %v old. "+
		"The jobs then get a warm-up of %v, and the measured period is %v.\n\n",
		b.alone, max(b.alone, b.learn), b.warmup, b.period)
}

func milliseconds(l phase.Latency) string {
	return fmt.Sprintf("%.1f / %.0f", 1000*l.Median.Seconds(), 1000*l.P99.Seconds())
}

// compared formats a latency with its ratios to the latency alone.
func compared(l, alone phase.Latency) string {
	return fmt.Sprintf("%s (%.2f× / %.1f×)", milliseconds(l), l.Median.Seconds()/alone.Median.Seconds(), l.P99.Seconds()/alone.P99.Seconds())
}
