package quiesce

import (
	"context"
	"encoding/json"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"mezzo/internal/reexec"
	"mezzo/isolator/freezer"
)

// Watchdog is the process that thaws the containers if the agent does not.
var Watchdog = reexec.Helper{Name: "mezzo-watchdog", Lifetime: reexec.Detached, Procs: 1}

const (
	// grace lets the agent thaw first.
	grace = 500 * time.Millisecond
	// startTimeout limits the start of a watchdog, and its last work.
	startTimeout = 30 * time.Second
)

// watch is what a watchdog reads from its stdin.
type watch struct {
	Cgroups []freezer.Cgroup
	After   time.Duration
}

// init turns this process into a watchdog if Begin has started it as one; it then does not return.
func init() {
	if Watchdog.IsThisProcess() {
		runWatchdog()
		os.Exit(0)
	}
}

func runWatchdog() {
	signal.Ignore(syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte("-1000"), 0) // only a hint
	var w watch
	if json.NewDecoder(os.Stdin).Decode(&w) != nil {
		return
	}
	closed := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		close(closed)
	}()
	_, _ = os.Stdout.Write([]byte{'\n'}) // if the agent is gone, stdin ends
	// The watchdog keeps thawing after the limit, because a suspended agent may freeze the containers only later.
	for wait := w.After; ; wait = grace {
		select {
		case <-time.After(wait):
			resumeAll(w.Cgroups)
		case <-closed:
			resumeAll(w.Cgroups)
			return
		}
	}
}

// startWatchdog returns a watchdog that is ready. When its input ends, it thaws the containers and exits.
func startWatchdog(ctx context.Context, cfg Config) (*reexec.Process, error) {
	p, err := Watchdog.Start(reexec.Options{Place: cfg.Place})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	keep := context.AfterFunc(ctx, p.Kill)
	err = json.NewEncoder(p.Stdin).Encode(watch{cfg.Cgroups, cfg.Limit + grace})
	if err == nil {
		_, err = p.Stdout.Read(make([]byte, 1))
	}
	if !keep() {
		err = context.Cause(ctx)
	}
	if err != nil {
		p.Stop(0)
		return nil, err
	}
	return p, nil
}
