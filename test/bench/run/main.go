// Command run compares how long `mezzo run` takes with two binaries, in one run: `make bench BENCH=run BASE=/path/to/mezzo`.
//
// Each binary gets a `mezzo local` in a network namespace of its own. Their commands take turns, so that both meet the same load.
package main

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"mezzo/images/imagetest"
	"mezzo/internal/pause"
	"mezzo/test/bench/local"
)

// allowed is how much longer than with the base a run with equal work may take.
const allowed = 1.10

func main() {
	base := flag.String("base", "", "the binary to compare with")
	bin := flag.String("bin", "bin/mezzo", "the binary to measure")
	n := flag.Int("n", 60, "runs of each kind with each binary")
	flag.Parse()
	if err := compare(context.Background(), *base, *bin, *n); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// kind is one command line.
type kind struct {
	name  string
	equal bool // both binaries give the task the same network and size
	args  []string
}

func kinds(image string) []kind {
	equal := []string{"--network=host", "--cpus=0.1", "--mem=32"}
	// The foreground prints once the task runs, and then ends with it. --detach returns once the task runs.
	foreground, detached := []string{"-q", image, "echo", "hello"}, []string{"-q", "-d", "--wait=1m", image, "true"}
	return []kind{
		{"equal work, foreground", true, slices.Concat(equal, foreground)}, {"equal work, detached", true, slices.Concat(equal, detached)},
		{"own defaults, foreground", false, foreground}, {"own defaults, detached", false, detached},
	}
}

func compare(ctx context.Context, base, bin string, n int) (err error) {
	if base == "" || n < 1 {
		return errors.New("name the binary to compare with, as in `make bench BENCH=run BASE=/usr/bin/mezzo`")
	}
	dir, err := os.MkdirTemp("/var/tmp", "bench")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	archive := filepath.Join(dir, "busybox.tar")
	if err := imagetest.WriteBusybox(archive, imagetest.Options{}); err != nil {
		return err
	}
	var both [2]*local.Cluster
	for i, path := range []string{base, bin} {
		if both[i], err = local.Start(ctx, path, filepath.Join(dir, fmt.Sprint(i)), 5050+10*i, 4); err != nil {
			return err
		}
		defer both[i].Stop()
	}
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "MEDIAN OF\tUNTIL\tBASE\tNEW\tRATIO")
	var slow error
	for _, k := range kinds("file://" + archive) {
		line, exit, err := measure(ctx, both, k, n)
		if err != nil {
			return err
		}
		for i, times := range [][2]time.Duration{line, exit} {
			ratio := float64(times[1]) / float64(times[0])
			fmt.Fprintf(w, "%s\t%s\t%v\t%v\t%.2f\n", k.name, []string{"first line", "exit"}[i], times[0], times[1], ratio)
			if k.equal && ratio > allowed {
				slow = fmt.Errorf("%s: the ratio is above %.2f", k.name, allowed)
			}
		}
	}
	return errors.Join(w.Flush(), slow)
}

// measure returns, for each cluster, the median times until the first line of output and until the exit.
func measure(ctx context.Context, both [2]*local.Cluster, k kind, n int) (line, exit [2]time.Duration, err error) {
	const warmUp = 2 // rounds that import the image, and build the network
	var lines, exits [2][]time.Duration
	for round := range warmUp + n {
		for turn := range both {
			i := (round + turn) % 2
			first, last, err := timeRun(ctx, both[i], k.args)
			if err == nil {
				err = awaitIdle(ctx, both[i])
			}
			if err != nil {
				return line, exit, err
			}
			if round >= warmUp {
				lines[i], exits[i] = append(lines[i], first), append(exits[i], last)
			}
		}
	}
	median := func(all []time.Duration) time.Duration {
		slices.Sort(all)
		return all[len(all)/2].Round(100 * time.Microsecond)
	}
	return [2]time.Duration{median(lines[0]), median(lines[1])}, [2]time.Duration{median(exits[0]), median(exits[1])}, nil
}

// awaitIdle returns when the last task has ended, and its agent has had a moment to remove it.
func awaitIdle(ctx context.Context, c *local.Cluster) error {
	isIdle := func(out string) bool { return !strings.Contains(out, "busybox-") }
	return errors.Join(c.Await(ctx, isIdle, "ps"), pause.For(ctx, 150*time.Millisecond))
}

// timeRun runs `mezzo run args…`, and returns the times until its first line of output and until its exit.
func timeRun(ctx context.Context, c *local.Cluster, args []string) (line, exit time.Duration, err error) {
	var stderr strings.Builder
	cmd := c.Command(ctx, "run", args...)
	cmd.Stderr = &stderr
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return 0, 0, err
	}
	began := time.Now()
	if err := c.Inside(cmd.Start); err != nil {
		return 0, 0, err
	}
	_, readErr := bufio.NewReader(stdout).ReadString('\n')
	line = time.Since(began)
	if err := errors.Join(readErr, cmd.Wait()); err != nil || stderr.Len() > 0 {
		return 0, 0, fmt.Errorf("%s run %s: %w", cmd.Path, args, errors.Join(err, errors.New(stderr.String())))
	}
	return line, time.Since(began), nil
}
