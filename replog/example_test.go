package replog_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"

	"mezzo/replog"
)

// A log with a single replica: it leads at once. With more replicas, each has the others
// in Peers and serves Log.Server on its address.
func Example() {
	dir, err := os.MkdirTemp("", "replog")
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

	ctx := context.Background()
	term, err := log.Elect(ctx)
	if err != nil {
		panic(err)
	}
	var lastPosition uint64
	for _, text := range []string{"first", "second"} {
		if lastPosition, err = term.AppendWait(ctx, []byte(text)); err != nil {
			panic(err)
		}
	}
	// The entries are stored, but may not be readable yet. Wait blocks until they are, and returns
	// the position after the last readable entry.
	end, err := log.Wait(ctx, lastPosition)
	if err != nil {
		panic(err)
	}
	for entry, err := range log.Read(term.Start(), end) {
		if err != nil {
			panic(err)
		}
		fmt.Println(string(entry.Data))
	}
	// Output:
	// first
	// second
}
