// Command mutate makes small changes to packages, and lists those that no test notices. CONTRIBUTING.md describes `make mutate`.
//
// It compiles all mutants into one test binary, in which a variable of the environment activates one ("mutant schemata").
// The checkout stays unchanged. A baseline records which tests each mutant infects, and only those run with it.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

// options are the flags.
type options struct {
	packages, tests, run, skip string
	files, operators           string
	retry, out                 string
	n, jobs                    int
	seed                       uint64
}

func main() {
	var o options
	flag.StringVar(&o.packages, "pkg", "", "patterns of the packages to mutate")
	flag.StringVar(&o.tests, "tests", "", "patterns of the packages whose tests run (default: -pkg)")
	flag.StringVar(&o.run, "run", "", "run only these tests, as in go test")
	flag.StringVar(&o.skip, "skip", "", "skip these tests, as in go test")
	flag.StringVar(&o.files, "files", "", "mutate only the files with these names, or ends of paths")
	flag.StringVar(&o.operators, "ops", "", "use only some of the operators "+strings.Join(operators, ","))
	flag.StringVar(&o.retry, "retry", "", "try only the survivors in this results file")
	flag.StringVar(&o.out, "out", "bin/mutants.tsv", "results file to write")
	flag.IntVar(&o.n, "n", 0, "number of mutants to draw (default: all)")
	flag.Uint64Var(&o.seed, "seed", 1, "seed of the draw")
	flag.IntVar(&o.jobs, "jobs", runtime.GOMAXPROCS(0), "number of mutants that run at once")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Stdout, o)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "mutate:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, w io.Writer, o options) error {
	if o.packages == "" {
		return errors.New("name the packages to mutate, as in: make mutate PKG=./allocator")
	}
	dir, err := os.MkdirTemp("", "mutate")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	overlay := filepath.Join(dir, "overlay")
	all, err := writeOverlay(ctx, overlay, o.packages)
	if err != nil {
		return err
	}
	mutants, err := o.draw(w, all)
	if err != nil {
		return err
	}
	fmt.Fprintf(w, "%d of %d mutants, seed %d, results in %s\n", len(mutants), len(all), o.seed, o.out)
	tests, err := o.findTests(ctx, overlay)
	if err != nil {
		return err
	}
	printCosts(w, tests)
	j := judge{tests: tests, kills: map[killsKey]int{}}
	err = j.decideAll(ctx, w, mutants, max(1, o.jobs))
	slices.SortFunc(mutants, bySource)
	report(w, mutants)
	return errors.Join(err, writeResults(o.out, mutants))
}

// draw returns the selected mutants. Their order is random, so an interrupted run is a sample too.
func (o options) draw(w io.Writer, all []*mutant) ([]*mutant, error) {
	mutants, err := filter(all, o.files, func(m *mutant, file string) bool { return strings.HasSuffix("/"+m.file, "/"+file) })
	if err != nil {
		return nil, err
	}
	mutants, err = filter(mutants, o.operators, func(m *mutant, operator string) bool { return m.operator == operator })
	if err != nil {
		return nil, err
	}
	if o.retry != "" {
		survivors, err := readSurvivors(o.retry)
		if err != nil {
			return nil, err
		}
		mutants = slices.DeleteFunc(mutants, func(m *mutant) bool { return !survivors[m.identity] })
		for _, m := range all {
			delete(survivors, m.identity)
		}
		if len(survivors) > 0 {
			fmt.Fprintf(w, "%d survivors of %s are left out, because their code has changed or moved\n", len(survivors), o.retry)
		}
	}
	rand.New(rand.NewPCG(o.seed, 0)).Shuffle(len(mutants), func(i, j int) { mutants[i], mutants[j] = mutants[j], mutants[i] })
	if o.n > 0 {
		mutants = mutants[:min(o.n, len(mutants))]
	}
	return mutants, nil
}

// filter returns a new slice of the mutants that match a word of the list. An empty list selects all.
func filter(mutants []*mutant, list string, matches func(*mutant, string) bool) ([]*mutant, error) {
	words := strings.Fields(strings.ReplaceAll(list, ",", " "))
	for _, word := range words {
		if !slices.ContainsFunc(mutants, func(m *mutant) bool { return matches(m, word) }) {
			return nil, fmt.Errorf("%q selects no mutant: correct it or leave it out", word)
		}
	}
	return slices.DeleteFunc(slices.Clone(mutants), func(m *mutant) bool {
		return len(words) > 0 && !slices.ContainsFunc(words, func(word string) bool { return matches(m, word) })
	}), nil
}

// findTests builds the selected tests, and runs their baseline.
func (o options) findTests(ctx context.Context, overlay string) ([]*test, error) {
	suites, err := buildSuites(ctx, overlay, cmp.Or(o.tests, o.packages))
	if err != nil {
		return nil, err
	}
	var all []*test
	for _, s := range suites {
		s.skip = o.skip
		tests, err := s.baseline(ctx, o.run)
		if err != nil {
			return nil, err
		}
		all = append(all, tests...)
	}
	if len(all) == 0 {
		return nil, errors.New("no test ran: check TESTS, RUN and SKIP")
	}
	return all, nil
}

// printCosts prints the CPU time of all tests, which is the most that a survivor costs, and of the slowest.
func printCosts(w io.Writer, tests []*test) {
	var total time.Duration
	for _, t := range tests {
		total += t.cpu
	}
	fmt.Fprintf(w, "%d tests take %.2f s of CPU time. The slowest:\n", len(tests), total.Seconds())
	slowest := slices.SortedFunc(slices.Values(tests), func(a, b *test) int { return cmp.Compare(b.cpu, a.cpu) })
	for _, t := range slowest[:min(5, len(slowest))] {
		fmt.Fprintf(w, "%7.2f s  %s\n", t.cpu.Seconds(), t)
	}
}
