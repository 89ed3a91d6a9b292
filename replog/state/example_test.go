package state_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"

	"mezzo/replog"
	"mezzo/replog/state"
)

// This example fetches a variable once and stores two changes that are both based on that version,
// as two competing programs would. The second Store is rejected, and returns what the first one
// stored.
func Example() {
	dir, err := os.MkdirTemp("", "state")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	log, err := replog.Open(
		replog.Config{Dir: dir, Addr: "127.0.0.1:5050", Bootstrap: true},
		replog.Deps{Log: slog.New(slog.DiscardHandler), Fatal: func(err error) { panic(err) }})
	if err != nil {
		panic(err)
	}
	defer log.Close()
	s := state.Open(log, state.Config{})
	defer s.Close()

	ctx := context.Background()
	logTerm, err := log.Elect(ctx)
	if err != nil {
		panic(err)
	}
	term, err := s.Lead(ctx, logTerm)
	if err != nil {
		panic(err)
	}
	job, err := term.Fetch(ctx, "jobs/1")
	if err != nil {
		panic(err)
	}
	for _, value := range []string{"running", "canceled"} {
		current, ok, err := term.Store(ctx, job.Mutate([]byte(value)))
		if err != nil {
			panic(err)
		}
		fmt.Printf("%s: stored %t, now %s\n", value, ok, current.Value())
	}
	// Output:
	// running: stored true, now running
	// canceled: stored false, now running
}
