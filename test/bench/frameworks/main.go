// Command frameworks measures the benefit of sharing a cluster. It runs several frameworks (Spark, MPI,
// DPark, a Java framework and `mezzo run` commands) beside a service, and checks their results. It
// runs each scenario on one shared cluster, with and without guarantees, and statically partitioned with
// one agent per framework. One scenario has Spark 4, Ray, Dask and a gang of PyTorch instead.
// Then it compares the completion times, and draws each framework's CPUs over time.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"mezzo/test/bench/frameworks/record"
)

// The ways to set up the agents.
const (
	shared      = "shared"      // one cluster with the default settings
	partitioned = "partitioned" // a cluster of one agent for each job
)

var setups = []string{shared, partitioned}

// options are the program's flags.
type options struct {
	bin, lib    string
	scenarios   string
	only        string
	rounds      int
	keep        bool
	out         string
	masterFlags string
	sparkModes  bool
}

func main() {
	var o options
	flag.StringVar(&o.bin, "bin", "bin/mezzo", "path of the mezzo binary")
	flag.StringVar(&o.lib, "libmesos", "bin/libmesos.so", "the library for frameworks on the JVM")
	flag.StringVar(&o.scenarios, "scenario", "together,bursts,loss,teams", "the scenarios to run, separated by commas")
	flag.StringVar(&o.only, "only", "", "shared or partitioned: run that setup alone")
	flag.IntVar(&o.rounds, "rounds", 1, "how often to run each scenario; the report shows medians")
	flag.BoolVar(&o.keep, "keep", false, "report on the earlier runs in -out too; with -rounds=0, only on those")
	flag.StringVar(&o.out, "out", "bin/frameworks", "directory for the results, the charts and the masters' logs")
	flag.StringVar(&o.masterFlags, "master-flags", "", "further flags for the masters, separated by spaces")
	flag.BoolVar(&o.sparkModes, "spark-modes", false, "instead of the scenarios, check Spark's dynamic allocation and cluster mode")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, &o); err != nil {
		fmt.Fprintln(os.Stderr, "frameworks:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, o *options) error {
	selected, err := selectScenarios(o.scenarios)
	if err != nil {
		return err
	}
	if o.only != "" && !slices.Contains(setups, o.only) {
		return fmt.Errorf("-only=%s: want shared or partitioned", o.only)
	}
	if err := os.MkdirAll(o.out, 0o755); err != nil {
		return err
	}
	var results []*record.Result
	if o.keep || o.sparkModes {
		if results, err = loadResults(o.out); err != nil {
			return err
		}
	} else if err := removeResults(o.out); err != nil {
		return err
	}
	if o.rounds > 0 {
		more, err := runAll(ctx, o, selected)
		if err != nil || o.sparkModes {
			return err
		}
		results = append(results, more...)
	}
	for _, s := range selected {
		if err := report(os.Stdout, o.out, s, results); err != nil {
			return err
		}
	}
	return nil
}

// runAll prepares the frameworks, and runs all rounds of the scenarios.
func runAll(ctx context.Context, o *options, selected []*scenario) ([]*record.Result, error) {
	// Avoid /tmp, because even tasks that use the host's file system get a private /tmp.
	dir, err := os.MkdirTemp("/var/tmp", "mezzo-frameworks")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	if err := os.Chmod(dir, 0o755); err != nil { // tasks of other users read it
		return nil, err
	}
	heading("Getting the frameworks ready (the first time downloads them)")
	var k *kit
	if o.sparkModes || slices.ContainsFunc(selected, func(s *scenario) bool { return !s.inTeams }) {
		k, err = prepare(ctx, o, dir)
		if err != nil {
			return nil, err
		}
	}
	if o.sparkModes {
		return nil, checkSparkModes(ctx, k)
	}
	var results []*record.Result
	for round := range o.rounds {
		for _, s := range selected {
			for _, setup := range setups {
				if o.only != "" && o.only != setup {
					continue
				}
				heading("%s: %s, round %d of %d", s.title, setup, round+1, o.rounds)
				var r *record.Result
				if s.inTeams {
					r, err = runInTeams(ctx, o, s, setup)
				} else {
					r, err = runOnce(ctx, k, s, setup, o.out)
				}
				if err != nil {
					return nil, err
				}
				results = append(results, r)
			}
		}
	}
	return results, nil
}

// runOnce sets up new clusters, runs a scenario on them, and saves its result and a master's log in out.
func runOnce(ctx context.Context, k *kit, s *scenario, setup, out string) (*record.Result, error) {
	var jobs []job
	for _, planned := range s.jobs {
		j := job{Job: planned, role: "*", retry: s.loss != nil}
		if j.Name != dparkName || k.dpark != nil {
			jobs = append(jobs, j)
		}
	}
	site, err := startSite(ctx, k, jobs, setup)
	if err != nil {
		return nil, err
	}
	defer site.stop(ctx)
	name := filepath.Join(out, strings.Join([]string{s.name, setup, filepath.Base(site.clusters[0].dir)}, "-"))
	r, failed := measure(ctx, k, s, jobs, site)
	if err := site.clusters[0].copyLog(name + ".log"); err != nil {
		return nil, err
	}
	if failed != nil {
		return nil, fmt.Errorf("%w\nthe master's log is %s.log", failed, name)
	}
	r.Setup = setup
	return r, r.Save(name + resultSuffix)
}

// heading prints a line in bold.
func heading(format string, args ...any) {
	fmt.Printf("\n\x1b[1m# "+format+"\x1b[0m\n", args...)
}
