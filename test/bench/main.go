// Command bench measures a real master and agent end to end: the time from ACCEPT until the
// framework receives TASK_RUNNING, and the memory used by the master, the agent and each task.
// Absolute times depend on the machine, so it also times `ctr run` on the same containerd and prints
// the ratios.
//
// With -waves it measures the agent under many simultaneous launches instead (agent.go), with
// -security the overhead of the security features (security.go), and with -history what full histories cost (history.go).
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"mezzo/containerizer/daemon"
	"mezzo/containerizer/daemon/daemontest"
	"mezzo/images/imagetest"
)

func main() {
	bin := flag.String("bin", "bin/mezzo", "the binary to measure")
	rounds := flag.Int("n", 30, "number of launches to time for each row of the result")
	tasks := flag.Int("tasks", 10, "tasks running while memory is read")
	waves := flag.String("waves", "", "comma-separated numbers of containers to launch at once; measures the agent instead")
	updates := flag.Int("updates", 3000, "number of tasks, with two updates each, for measuring status updates")
	security := flag.Bool("security", false, "compare launches in open and closed clusters instead")
	runtime := flag.String("runtime", "runc", "the agent's --oci_runtime; ctr always uses runc")
	asExecutor := flag.Bool("executor", false, "run as the executor that sends the status updates (internal)")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	sizes, err := parseWaveSizes(*waves)
	switch {
	case *asExecutor:
		err = runExecutor(ctx)
	case err == nil:
		err = run(ctx, *bin, *runtime, *rounds, *tasks, sizes, *updates, *security)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func parseWaveSizes(list string) (all []int, err error) {
	for _, s := range strings.FieldsFunc(list, func(r rune) bool { return r == ',' }) {
		n, err := strconv.Atoi(s)
		if err != nil || n < 1 {
			return nil, fmt.Errorf("-waves %q: %q is not a number of containers", list, s)
		}
		all = append(all, n)
	}
	return all, nil
}

// run starts a private containerd and performs one of three benchmarks: the security comparison if
// security is set, else status updates and simultaneous launches if there are waves, else launch
// time and memory. The parameters are the values of the flags.
func run(ctx context.Context, bin, runtime string, rounds, tasks int, waves []int, updates int, security bool) error {
	bin, err := filepath.Abs(bin)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "mezzobench")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	archive := filepath.Join(dir, "busybox.tar")
	if err := imagetest.WriteBusybox(archive, imagetest.Options{}); err != nil {
		return err
	}
	d, err := daemon.Connect(ctx, daemon.Config{Address: daemon.Private, Dir: filepath.Join(dir, "ctrd")}, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	defer stopDaemon(d)
	if *withHistory {
		return compareHistory(ctx, bin, dir, d.Address(), "file://"+archive)
	}
	if security {
		return compareSecurity(ctx, bin, dir, d.Address(), "file://"+archive, rounds)
	}
	c, err := startCluster(ctx, bin, dir, d.Address(), nil, "--oci_runtime="+runtime) // nil: no TLS or logins
	if err != nil {
		return err
	}
	defer c.stop()

	baseline := ctr{socket: d.Address(), image: "docker.io/library/busybox:latest"}
	if err := baseline.importImage(ctx, archive); err != nil {
		return err
	}
	fw, err := subscribe(ctx, c, "file://"+archive)
	if err != nil {
		return err
	}
	if len(waves) > 0 {
		updatesTook, err := measureUpdates(ctx, fw, updates)
		if err != nil {
			return err
		}
		measured, err := measureWaves(ctx, c, fw, baseline, waves)
		if err != nil {
			return err
		}
		return printWaves(os.Stdout, measured, updates, updatesTook)
	}
	launches, ctrLaunches, err := measureLaunch(ctx, fw, baseline, rounds)
	if err != nil {
		return err
	}
	mem, err := measureMemory(ctx, c, fw, tasks)
	if err != nil {
		return err
	}
	return printAll(os.Stdout, launches, ctrLaunches, mem)
}

// stopDaemon stops the benchmark's containerd after removing the remaining containers: the executor
// of measureUpdates, and any that a failed run left behind.
func stopDaemon(d *daemon.Daemon) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := daemontest.Sweep(ctx, d.Client()); err != nil {
		fmt.Fprintln(os.Stderr, "bench: remove containers:", err)
	}
	if err := d.Stop(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "bench: stop containerd:", err)
	}
}

// measureLaunch alternates between mezzo and ctr, so that both run under the same load. The
// first launch of each warms caches and is not counted.
func measureLaunch(ctx context.Context, fw *framework, baseline ctr, rounds int) (mezzoTimes, ctrTimes []time.Duration, err error) {
	for i := range rounds + 1 {
		a, err := fw.launch(ctx)
		if err != nil {
			return nil, nil, err
		}
		if err := fw.killAll(ctx); err != nil {
			return nil, nil, err
		}
		b, err := baseline.run(ctx, fmt.Sprintf("bench%d", i))
		if err != nil {
			return nil, nil, err
		}
		if i > 0 {
			mezzoTimes, ctrTimes = append(mezzoTimes, a), append(ctrTimes, b)
		}
	}
	return mezzoTimes, ctrTimes, nil
}

func percentile(d []time.Duration, p int) time.Duration {
	s := slices.Sorted(slices.Values(d))
	return s[min(len(s)-1, len(s)*p/100)]
}

func printAll(out io.Writer, mezzoTimes, ctrTimes []time.Duration, m memory) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintf(w, "launch, %d each\tp50\tp99\tmin\t\n", len(mezzoTimes))
	for _, row := range []struct {
		name string
		d    []time.Duration
	}{{"mezzo: ACCEPT to TASK_RUNNING", mezzoTimes}, {"ctr run -d: start to return", ctrTimes}} {
		fmt.Fprintf(w, "%s\t%v\t%v\t%v\t\n",
			row.name, percentile(row.d, 50).Round(time.Millisecond), percentile(row.d, 99).Round(time.Millisecond),
			slices.Min(row.d).Round(time.Millisecond))
	}
	ratio := func(p int) float64 { return float64(percentile(mezzoTimes, p)) / float64(percentile(ctrTimes, p)) }
	fmt.Fprintf(w, "ratio\t%.2f\t%.2f\t%.2f\t\n\n", ratio(50), ratio(99), float64(slices.Min(mezzoTimes))/float64(slices.Min(ctrTimes)))
	fmt.Fprintf(w, "memory (PSS)\tat rest\twith %d tasks\tper task\t\n", m.tasks)
	for _, row := range m.rows {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t\n", row.name, mib(row.idle), mib(row.busy), mib((row.busy-row.idle)/int64(m.tasks)))
	}
	return w.Flush()
}

func mib(bytes int64) string { return fmt.Sprintf("%.1f MiB", float64(bytes)/(1<<20)) }
