// Command scale measures masters under the load of a large cluster: task launches per second, the
// time that agents and frameworks need to recover from a failover, and the cost of an idle cluster.
// The masters are real processes. The agents are simulated, but each has its own connection and
// sends the same messages as a real agent.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime/debug"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"mezzo/internal/pause"
)

// options are the flags.
type options struct {
	bin        string        // the path of mezzo
	agents     int           // the number of simulated agents
	frameworks int           // the number of frameworks that own their tasks
	masters    int           // the number of masters in failovers
	tasks      int           // for network: the tasks on each agent
	rounds     int           // how often each measurement is repeated
	window     time.Duration // the duration of one round
	closed     bool          // the cluster has TLS, logins and rules
	noStandby  bool          // agents open no standby connections
	perNetwork string        // for services: numbers of services per network, separated by commas
	stay       bool          // for page: keep the cluster running
	profiles   string        // the directory for profiles of the masters; empty: take none

	plainReader bool // not a flag: read /state without TLS, to isolate the cost of ACL filtering
}

var lend = flag.Bool("lend", true, "agents report idle capacity once, as real agents of an idle machine do")

func main() {
	o := options{}
	flag.StringVar(&o.bin, "bin", "bin/mezzo", "the binary to measure")
	flag.IntVar(&o.agents, "agents", 10000, "number of agents")
	flag.IntVar(&o.frameworks, "frameworks", 100, "number of frameworks; the launch measurement uses a fifth of them")
	flag.IntVar(&o.masters, "masters", 3, "number of masters, for failovers")
	flag.IntVar(&o.tasks, "tasks", 3, "for network: number of tasks on each agent, from 3 to 10")
	flag.IntVar(&o.rounds, "rounds", 3, "number of rounds of each measurement")
	flag.DurationVar(&o.window, "window", 8*time.Second, "duration of one round of the launch and rest measurements")
	flag.BoolVar(&o.closed, "closed", false, "measure a closed cluster: with TLS, logins and rules; failover compares it with an open one")
	flag.BoolVar(&o.noStandby, "no_standby", false, "in failovers, agents have no standby connections")
	isWorker := flag.Bool("worker", false, "run simulated agents for the parent process (internal)")
	flag.StringVar(&o.perNetwork, "per_network", "0,5", "how many services share a network, for each row of services; 0: no network")
	flag.BoolVar(&o.stay, "stay", false, "for page: measure nothing, and keep the cluster running for a browser")
	flag.StringVar(&o.profiles, "profiles", "", "directory in which launch, failover, network, page and services save profiles of the masters")
	only := flag.String("only", "launch,failover,rest",
		"comma-separated measurements: launch, failover, rest (idle cluster), security, services, network, page, queue, cost")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	debug.SetGCPercent(400) // trade memory for CPU time, which this program shares with the masters
	if *isWorker {
		if err := work(ctx, os.Stdin, os.Stdout); err != nil {
			logf("worker: %v", err)
			os.Exit(1)
		}
		return
	}
	for name := range strings.SplitSeq(*only, ",") {
		measure := map[string]func(context.Context, options, *tabwriter.Writer) error{
			"launch": measureLaunches, "failover": measureFailovers, "rest": measureIdle, "security": measureSecurity,
			"services": measureServices, "network": measureNetwork, "page": measurePages, "queue": measureQueue,
			"cost": measureCosts,
		}[name]
		if measure == nil {
			fmt.Fprintf(os.Stderr, "scale: -only %q: must be launch, failover, rest, security, services, network, page, queue or cost\n", name)
			os.Exit(2)
		}
		w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', tabwriter.AlignRight)
		err := measure(ctx, o, w)
		_ = w.Flush()
		fmt.Println()
		if err != nil {
			fmt.Fprintf(os.Stderr, "scale: %s: %v\n", name, err)
			os.Exit(1)
		}
	}
}

// logf prints progress to stderr. The result tables go to stdout.
func logf(format string, args ...any) { fmt.Fprintf(os.Stderr, "scale: "+format+"\n", args...) }

// waitFor polls ok until it returns true or the timeout expires. what describes the condition in the
// error.
func waitFor(ctx context.Context, what string, timeout time.Duration, ok func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := pause.Until(ctx, 5*time.Millisecond, ok); err != nil {
		return fmt.Errorf("waited %v for %s: %w", timeout, what, err)
	}
	return nil
}
