package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"text/tabwriter"

	"mezzo/test/bench/frameworks/record"
)

// report prints the median times of a scenario in each setup that has results, and writes its chart to dir.
func report(out io.Writer, dir string, s *scenario, results []*record.Result) error {
	var columns [][]*record.Result // the runs of each setup
	var typical []*record.Result   // the median run of each setup
	for _, setup := range setups {
		if runs := runsOf(results, s, setup); len(runs) > 0 {
			columns, typical = append(columns, runs), append(typical, runs[len(runs)/2])
		}
	}
	if len(columns) == 0 {
		return nil
	}
	heading("%s: median seconds from submission until done (until the first task)", s.title)
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, r := range typical {
		fmt.Fprintf(w, "\t%s", r.Setup)
	}
	fmt.Fprint(w, "\tideal shared\tideal partitioned\n")
	for _, j := range s.jobs {
		if typical[0].Done[j.Name] == 0 {
			continue // it is not installed
		}
		fmt.Fprintf(w, "%s, %d tasks of %d s, at %d s", j.Name, j.Tasks, j.Seconds, j.Arrival)
		for _, runs := range columns {
			fmt.Fprintf(w, "\t%.0f (%.0f)", median(runs, func(r *record.Result) float64 { return r.Done[j.Name] - float64(j.Arrival) }),
				median(runs, func(r *record.Result) float64 { return r.FirstTask(j.Name) - float64(j.Arrival) }))
		}
		fmt.Fprintf(w, "\t%d\t%d\n", idealJob(j, len(s.jobs)*agentCPUs), s.idealPartitioned(j))
	}
	fmt.Fprint(w, "all done after")
	for _, runs := range columns {
		fmt.Fprintf(w, "\t%.0f", median(runs, (*record.Result).Total))
	}
	fmt.Fprintf(w, "\t%.0f\t%.0f\n", s.ideal(shared), s.ideal(partitioned))
	if typical[0].CPUSeconds > 0 {
		fmt.Fprintf(w, "real CPU time, on %d CPUs", runtime.NumCPU())
		for _, runs := range columns {
			fmt.Fprintf(w, "\t%.0f", median(runs, func(r *record.Result) float64 { return r.CPUSeconds }))
		}
		fmt.Fprint(w, "\t\t\n")
	}
	fmt.Fprintln(w)
	if err := w.Flush(); err != nil {
		return err
	}
	for _, runs := range columns {
		summarize(out, runs, runsOf(results, s, partitioned))
	}
	chart := filepath.Join(dir, s.name+".svg")
	fmt.Fprintf(out, "An ideal job has the whole cluster or partition, and nothing needs time to start. Chart: %s\n", chart)
	return os.WriteFile(chart, draw(s, typical), 0o644)
}

// summarize prints a line about the runs of one setup, and compares them with the partitioned ones if there are any.
func summarize(out io.Writer, runs, apart []*record.Result) {
	visits := 0
	for _, r := range runs {
		visits += r.Visits
	}
	fmt.Fprintf(out, "%s: the rounds took %s s", runs[0].Setup, totals(runs))
	if len(apart) > 0 && runs[0].Setup != partitioned {
		fmt.Fprintf(out, ", a speed-up of %.2f", median(apart, (*record.Result).Total)/median(runs, (*record.Result).Total))
	}
	fmt.Fprintf(out, "; the service answered all %d requests\n", visits)
}

// runsOf returns the results of a scenario in one setup, the fastest first.
func runsOf(results []*record.Result, s *scenario, setup string) []*record.Result {
	runs := slices.DeleteFunc(slices.Clone(results), func(r *record.Result) bool { return r.Scenario != s.name || r.Setup != setup })
	slices.SortFunc(runs, func(a, b *record.Result) int { return cmp.Compare(a.Total(), b.Total()) })
	return runs
}

func median(runs []*record.Result, figure func(*record.Result) float64) float64 {
	var all []float64
	for _, r := range runs {
		all = append(all, figure(r))
	}
	slices.Sort(all)
	return (all[(len(all)-1)/2] + all[len(all)/2]) / 2
}

// totals lists how long each run took.
func totals(runs []*record.Result) string {
	var all []string
	for _, r := range runs {
		all = append(all, fmt.Sprintf("%.0f", r.Total()))
	}
	return strings.Join(all, ", ")
}
