// Command scale measures masters under a whole cluster: how many tasks are launched in a
// second, how long agents and frameworks are without a master after a failover, and what a
// cluster at rest costs. Masters are the real ones. Agents are simulated, each with a separate
// connection, and send the same messages as real ones.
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
	bin        string
	agents     int
	frameworks int
	masters    int
	rounds     int
	window     time.Duration
	closed     bool

	plainReader bool // not a flag: /state is read without TLS, to measure its filter alone
}

func main() {
	o := options{}
	flag.StringVar(&o.bin, "bin", "bin/mezzo", "the binary to measure")
	flag.IntVar(&o.agents, "agents", 10000, "number of agents")
	flag.IntVar(&o.frameworks, "frameworks", 100, "number of frameworks; for launches a fifth of them")
	flag.IntVar(&o.masters, "masters", 3, "number of masters, for failovers")
	flag.IntVar(&o.rounds, "rounds", 3, "how often each is measured")
	flag.DurationVar(&o.window, "window", 8*time.Second, "how long launches and rest are measured in a round")
	flag.BoolVar(&o.closed, "closed", false, "measure a closed cluster: with TLS, logins and rules")
	only := flag.String("only", "launch,failover,rest", "comma-separated measurements")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	debug.SetGCPercent(400) // this program's memory matters less than the processors that it shares with masters
	for name := range strings.SplitSeq(*only, ",") {
		measure := map[string]func(context.Context, options, *tabwriter.Writer) error{
			"launch": launches, "failover": failovers, "rest": rests, "security": security,
		}[name]
		if measure == nil {
			fmt.Fprintf(os.Stderr, "scale: -only %q is none of launch, failover, rest, security\n", name)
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

// say reports progress, beside the tables.
func say(format string, args ...any) { fmt.Fprintf(os.Stderr, "scale: "+format+"\n", args...) }

// until waits until ok returns true, for at most the given time.
func until(ctx context.Context, what string, most time.Duration, ok func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	if err := pause.Until(ctx, 5*time.Millisecond, ok); err != nil {
		return fmt.Errorf("waited %v for %s: %w", most, what, err)
	}
	return nil
}
