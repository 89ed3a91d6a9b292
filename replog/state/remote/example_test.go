package remote_test

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"mezzo/replog/state/remote"
)

// A framework adds a line to its list of jobs. If another program changed the list in between,
// Store writes nothing and returns the newest version and false. The framework then tries again.
func Example() {
	client, err := remote.New(remote.Config{
		Masters: []string{"h1:5050", "h2:5050", "h3:5050"},
		Token:   os.Getenv("STATE_TOKEN"),
	})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer client.Close()

	// While no master leads, calls wait until the context ends.
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	jobs, err := client.Fetch(ctx, "frameworks/cron/jobs")
	for stored := false; err == nil && !stored; {
		value := slices.Concat(jobs.Value(), []byte("backup\n"))
		jobs, stored, err = client.Store(ctx, jobs.Mutate(value))
	}
	if err != nil {
		fmt.Println(err) // The line may have been stored: fetch and compare before another try.
		return
	}
	fmt.Println("stored as version", jobs.Version())
}
