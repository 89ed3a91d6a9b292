// Command api measures the API of one master in a large cluster: the time for /state and
// GET_STATE, how much polling clients delay offers, calls and status updates per second, and
// memory per task. The master is real; the agents are simulated.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"mezzo/internal/pause"
	"mezzo/internal/testenv"
)

func main() {
	bin := flag.String("bin", "bin/mezzo", "the binary to measure")
	sizes := flag.String("agents", "1000,10000,40000", "comma-separated numbers of agents, each with 5 frameworks × 2 tasks")
	pollers := flag.Int("pollers", 100, "clients that read /state each second")
	documents := flag.Bool("documents", false, "measure only how long /state and GET_STATE take")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, *bin, *sizes, *pollers, *documents); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, bin, sizes string, pollers int, onlyDocuments bool) error {
	var rows []row
	for text := range strings.SplitSeq(sizes, ",") {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 {
			return fmt.Errorf("-agents %q: %q is not a number of agents", sizes, text)
		}
		fmt.Fprintf(os.Stderr, "bench: %d agents\n", n)
		r, err := measure(ctx, bin, n, pollers, onlyDocuments)
		if err != nil {
			return fmt.Errorf("%d agents: %w", n, err)
		}
		rows = append(rows, r)
	}
	if onlyDocuments {
		printDocuments(rows)
		return nil
	}
	fmt.Fprintln(os.Stderr, "bench: calls and updates")
	calls, updates, err := measureRates(ctx, bin)
	if err != nil {
		return err
	}
	// The table has two header lines. After the cluster size come the time and size of each document,
	// the offer latencies without and with polling, and the rate of answered polls. The next three
	// columns are measured while all agents report usage, and the last two are the master's memory.
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "agents\ttasks\t/state\t\tGET_STATE JSON\t\tprotobuf\t\toffers, no polling\t\t\t"+
		"polled by "+strconv.Itoa(pollers)+"\t\t\tdocuments/s\tusage, samples/s\tCPUs\t/state\tmemory\tper task\t")
	fmt.Fprintln(w, "\t\t\tMB\t\tMB\t\tMB\tp50\tp99\tmax\tp50\tp99\tmax\t\t\t\t\t\t\t")
	for _, r := range rows {
		fmt.Fprintf(w, "%d\t%d\t", r.agents, r.tasks)
		for _, d := range r.documents {
			fmt.Fprintf(w, "%v\t%.1f\t", round(d.took), float64(d.bytes)/1e6)
		}
		for _, l := range []latencies{r.unpolled, r.polled} {
			fmt.Fprintf(w, "%v\t%v\t%v\t", round(l.quantile(0.5)), round(l.quantile(0.99)), round(l.quantile(1)))
		}
		fmt.Fprintf(w, "%.1f\t%.0f\t%.2f\t%v\t%d MB\t%d B\t\n",
			r.pollRate, r.reporting.rate, r.reporting.cpu, round(r.reporting.state), r.memory/1e6, (r.memory-r.baseMemory)/int64(r.tasks))
	}
	fmt.Fprintf(w, "\n%.0f calls/s by %d schedulers\t\n%.0f updates/s, acknowledged, to one framework\t\n", calls, callers, updates)
	return w.Flush()
}

func printDocuments(rows []row) {
	for _, r := range rows {
		for i, name := range []string{"/state", "GET_STATE as JSON", "GET_STATE as protobuf"} {
			d := r.documents[i]
			fmt.Printf("%d agents, %s: %v, %.1f MB\n", r.agents, name, round(d.took), float64(d.bytes)/1e6)
		}
	}
}

// round rounds d to a precision that suits its magnitude, for display.
func round(d time.Duration) time.Duration {
	switch {
	case d > time.Second:
		return d.Round(10 * time.Millisecond)
	case d > 10*time.Millisecond:
		return d.Round(100 * time.Microsecond)
	}
	return d.Round(time.Microsecond)
}

// startMaster starts a master on a free port with a temporary work_dir, and waits until it serves
// requests. stop terminates it and removes the directory.
func startMaster(ctx context.Context, bin string) (addr string, cmd *exec.Cmd, stop func(), err error) {
	bin, err = filepath.Abs(bin)
	if err != nil {
		return "", nil, nil, err
	}
	port := testenv.FreePort()
	dir, err := os.MkdirTemp("", "mezzobench")
	if err != nil {
		return "", nil, nil, err
	}
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		return "", nil, nil, err
	}
	defer log.Close()
	cmd = exec.Command(bin, "master", "--insecure", "--ip=127.0.0.1", "--port="+port, "--work_dir="+dir+"/work", "--logging_level=warning")
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		return "", nil, nil, err
	}
	stop = func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		_ = cmd.Wait()
		_ = os.RemoveAll(dir)
	}
	addr = "127.0.0.1:" + port
	starting, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if err := pause.Until(starting, 20*time.Millisecond, func() bool { return fetch(ctx, addr, "/state", nil) == nil }); err != nil {
		stop()
		return "", nil, nil, fmt.Errorf("the master did not start serving: %w", err)
	}
	return addr, cmd, stop, nil
}
