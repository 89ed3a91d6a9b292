package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"mezzo/internal/pause"
	"mezzo/test/bench/frameworks/record"
)

const (
	// runTimeout bounds one run of all jobs.
	runTimeout = 6 * time.Minute
	// sampleInterval is the time between two samples of the allocation.
	sampleInterval = 500 * time.Millisecond
	// samplesPerLine is the number of samples between two lines of progress.
	samplesPerLine = 10
	// resultSuffix ends the name of a file with a result.
	resultSuffix = ".run.json"
)

// measure submits each job at its time, and waits for the last one. It fails if a job fails or has a
// wrong result, or if the service fails to answer.
func measure(ctx context.Context, k *kit, s *scenario, jobs []job, site *site) (*record.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	r, began := &record.Result{Scenario: s.name, Done: map[string]float64{}}, time.Now()
	helpers, ctx := errgroup.WithContext(ctx)
	helpers.Go(func() (err error) {
		r.Visits, err = site.watchService(ctx)
		return err
	})
	helpers.Go(func() error {
		r.Samples = takeSamples(ctx, jobs, site, began)
		return nil
	})
	work, workCtx := errgroup.WithContext(ctx)
	done := make([]float64, len(jobs))
	for i, j := range jobs {
		if s.loss != nil && s.loss.victim == j.Name {
			helpers.Go(func() error { return loseAgent(ctx, site.clusterOf(i), s.loss, began) })
		}
		work.Go(func() error {
			sleepUntil(workCtx, began, j.Arrival) // if the context has ended, the job fails
			if err := k.run(workCtx, j, site.clusterOf(i).master); err != nil {
				return fmt.Errorf("%s: %w", j.Name, err)
			}
			done[i] = time.Since(began).Seconds()
			progress(began, "%s is done, its result is correct", j.Name)
			return nil
		})
	}
	failed := work.Wait()
	cancel()
	for i, j := range jobs {
		r.Done[j.Name] = done[i]
	}
	return r, cmp.Or(helpers.Wait(), failed) // a helper's failure cancels the jobs
}

// takeSamples samples the jobs' allocations until ctx is canceled, and prints some of them.
func takeSamples(ctx context.Context, jobs []job, site *site, began time.Time) []record.Sample {
	var all []record.Sample
	for pause.For(ctx, sampleInterval) == nil {
		cpus, err := allocations(ctx, jobs, site)
		if err != nil {
			continue // the next sample covers this interval too
		}
		all = append(all, record.Sample{At: time.Since(began).Seconds(), CPUs: cpus})
		if len(all)%samplesPerLine != 0 {
			continue
		}
		var busy []string
		for _, j := range jobs {
			if cpus[j.Name] > 0 {
				busy = append(busy, fmt.Sprintf("%s %.0f", j.Name, cpus[j.Name]))
			}
		}
		progress(began, "CPUs: %s", cmp.Or(strings.Join(busy, ", "), "none"))
	}
	return all
}

// allocations returns the CPUs of each job.
func allocations(ctx context.Context, jobs []job, site *site) (map[string]float64, error) {
	cpus := map[string]float64{}
	for _, c := range site.clusters {
		s, err := c.state(ctx)
		if err != nil {
			return nil, err
		}
		for _, f := range s.Frameworks {
			if i := slices.IndexFunc(jobs, func(j job) bool { return f.runs(j.Name) }); i >= 0 {
				cpus[jobs[i].Name] += f.Used.CPUs
			}
		}
	}
	return cpus, nil
}

// progress prints a line with the time since began.
func progress(began time.Time, format string, args ...any) {
	fmt.Printf("%4.0f s  %s\n", time.Since(began).Seconds(), fmt.Sprintf(format, args...))
}

// loadResults reads the results that earlier runs saved in dir.
func loadResults(dir string) ([]*record.Result, error) {
	files, err := filepath.Glob(filepath.Join(dir, "*"+resultSuffix))
	if err != nil {
		return nil, err
	}
	var all []*record.Result
	for _, file := range files {
		r, err := record.Load(file)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		all = append(all, r)
	}
	return all, nil
}

// removeResults removes the results that earlier runs saved in dir.
func removeResults(dir string) error {
	files, err := filepath.Glob(filepath.Join(dir, "*"+resultSuffix))
	for _, file := range files {
		err = cmp.Or(err, os.Remove(file))
	}
	return err
}
