// Command frameworks demonstrates the benefit of sharing a cluster. It runs several frameworks at
// once (Spark, MPI, DPark, a Java framework and `mezzo run` commands) and checks their results. It
// does so twice: on one shared cluster, and statically partitioned with one agent per framework.
// Then it compares the completion times and the CPU allocation of both runs.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"golang.org/x/sync/errgroup"
)

func main() {
	bin := flag.String("bin", "bin/mezzo", "path of the mezzo binary")
	lib := flag.String("libmesos", "bin/libmesos.so", "the library for frameworks on the JVM")
	only := flag.String("only", "", "shared or partitioned: run that half alone, without a comparison")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, *bin, *lib, *only); err != nil {
		fmt.Fprintln(os.Stderr, "frameworks:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, bin, lib, only string) error {
	bin, err := filepath.Abs(bin)
	if err != nil {
		return err
	}
	if lib, err = filepath.Abs(lib); err != nil {
		return err
	}
	// Avoid /tmp, because even tasks that use the host's file system get a private /tmp.
	dir, err := os.MkdirTemp("/var/tmp", "mezzo-frameworks")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := os.Chmod(dir, 0o755); err != nil { // tasks of other users read it
		return err
	}
	heading("Getting the frameworks ready (the first time downloads them)")
	jobs, err := prepare(ctx, bin, lib, dir)
	if err != nil {
		return err
	}

	var shared, partitioned *result
	if only != "partitioned" {
		if shared, err = runShared(ctx, bin, dir, jobs); err != nil {
			return err
		}
	}
	if only != "shared" {
		heading("Partitioned: the same jobs on the same agents, one agent for each framework")
		parts, err := startPartitions(ctx, bin, dir, jobs)
		if err != nil {
			return err
		}
		if partitioned, err = measure(ctx, jobs, parts); err != nil {
			return err
		}
	}
	if shared != nil && partitioned != nil {
		compare(os.Stdout, jobs, shared, partitioned)
	}
	return nil
}

// runShared runs all jobs, one per framework, on one cluster.
func runShared(ctx context.Context, bin, dir string, jobs []job) (*result, error) {
	heading("Shared: %d frameworks at once on one cluster of %d agents", len(jobs), len(jobs))
	c, err := startCluster(ctx, bin, filepath.Join(dir, "shared"), len(jobs))
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	go showTop(ctx, jobs, c)                 // prints `mezzo top` once, while the jobs run
	return measure(ctx, jobs, []*cluster{c}) // also stops the cluster
}

// startPartitions starts a separate single-agent cluster for each job.
func startPartitions(ctx context.Context, bin, dir string, jobs []job) ([]*cluster, error) {
	clusters := make([]*cluster, len(jobs))
	var all errgroup.Group
	for i, j := range jobs {
		all.Go(func() (err error) {
			clusters[i], err = startCluster(ctx, bin, filepath.Join(dir, j.name), 1)
			return err
		})
	}
	if err := all.Wait(); err != nil {
		stopAll(clusters)
		return nil, err
	}
	return clusters, nil
}

// heading prints a line in bold.
func heading(format string, args ...any) {
	fmt.Printf("\n\x1b[1m# "+format+"\x1b[0m\n", args...)
}
