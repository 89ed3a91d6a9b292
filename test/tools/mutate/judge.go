package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// judge decides the outcomes of mutants.
type judge struct {
	tests []*test

	mu    sync.Mutex
	kills map[killsKey]int
}

// killsKey selects the mutants that a test has noticed in a function, or in a whole file if function is empty.
type killsKey struct {
	test           *test
	file, function string
}

// decideAll sets the outcome of each mutant, and prints its progress.
func (j *judge) decideAll(ctx context.Context, w io.Writer, mutants []*mutant, jobs int) error {
	group, running := errgroup.WithContext(ctx)
	group.SetLimit(jobs)
	printed := time.Now()
	for i, m := range mutants {
		if running.Err() != nil {
			break
		}
		if time.Since(printed) > 30*time.Second {
			printed = time.Now()
			fmt.Fprintf(w, "mutant %d of %d\n", i+1, len(mutants))
		}
		group.Go(func() error { return j.decide(running, m) })
	}
	return cmp.Or(group.Wait(), ctx.Err())
}

// decide runs the tests that the mutant infects, until one fails.
func (j *judge) decide(ctx context.Context, m *mutant) error {
	result := unreached
	var infected []*test
	for _, t := range j.tests {
		infects, reached := t.infected[m.id]
		if reached {
			result = uninfected
		}
		if infects {
			infected = append(infected, t)
		}
	}
	j.sort(infected, m)
	for _, t := range infected {
		var err error
		result, err = t.try(ctx, m)
		if err != nil {
			return err
		}
		if result.noticed() {
			m.killer = t.String()
			j.countKill(t, m)
			break
		}
	}
	m.outcome = result
	return nil
}

// sort puts the cheapest tests first. A test counts as cheaper if it has noticed the mutant's neighbours.
func (j *judge) sort(tests []*test, m *mutant) {
	j.mu.Lock()
	defer j.mu.Unlock()
	cost := func(t *test) float64 {
		return t.cpu.Seconds() / float64(1+j.kills[killsKey{t, m.file, ""}]+10*j.kills[killsKey{t, m.file, m.function}])
	}
	slices.SortFunc(tests, func(a, b *test) int { return cmp.Compare(cost(a), cost(b)) })
}

func (j *judge) countKill(t *test, m *mutant) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.kills[killsKey{t, m.file, ""}]++
	j.kills[killsKey{t, m.file, m.function}]++
}
