package main

import (
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	callPause = 100 * time.Millisecond // between two calls of one victim
	rampUp    = 4 * time.Second        // the hogs get their order and start their workers
)

// timings are the results of calling one victim beside one kind of hog.
type timings struct {
	sorted []time.Duration // also those of failed calls
	failed int
}

func (t timings) percentile(p int) time.Duration { return t.sorted[(len(t.sorted)-1)*p/100] }

// probe prints a table with a row for each kind of hog. The first row is the victims alone.
func probe(args []string) error {
	flags := flag.NewFlagSet("probe", flag.ExitOnError)
	kinds := flags.String("hogs", "", "kinds of hogs, with commas")
	window := flags.Duration("window", 0, "time beside each kind; four times that beside the memory hog")
	socket := flags.String("master", "", "the master's socket; empty if there is none")
	agent := flags.String("agent", "", "the cgroup of the daemon whose CPU time is printed")
	_ = flags.Parse(args) // exits on error
	// The probe stands for clients on other machines, so no hog may slow it down.
	if err := errors.Join(syscall.Mlockall(syscall.MCL_CURRENT), os.WriteFile("/proc/self/oom_score_adj", []byte("-1000"), 0)); err != nil {
		return err
	}
	var order atomic.Value
	order.Store("")
	l, err := net.Listen("tcp", probeAddress)
	if err != nil {
		return err
	}
	go func() {
		_ = http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, order.Load()) }))
	}()
	if err := acceptUploads(); err != nil {
		return err
	}
	victims := []victim{postgres(), requestServer(), downloads()}
	if *socket != "" {
		victims = append(victims, master(*socket))
	}
	fmt.Print("| hog | CPU | memory | disk | link | sockets | thrashes | daemon's CPU |")
	for _, v := range victims {
		fmt.Printf(" %s, p50 / p99 ms | failed |", v.name)
	}
	fmt.Printf("\n|%s\n", strings.Repeat("---|", 8+2*len(victims)))
	var alone []timings
	for kind := range strings.SplitSeq("none,"+*kinds, ",") {
		if err := awaitCalm(victims); err != nil {
			return err
		}
		end := time.Now().Add(rampUp + *window)
		if kind == "memory" {
			end = end.Add(3 * *window)
		}
		order.Store(fmt.Sprint(kind, " ", end.Unix()+1))
		time.Sleep(rampUp)
		results := make([]timings, len(victims))
		var all sync.WaitGroup
		for i, v := range victims {
			all.Go(func() { results[i] = measure(v, end) })
		}
		machine := watchMachine(end, *agent)
		all.Wait()
		if alone == nil {
			alone = results
		}
		fmt.Printf("| %s | %s |%s\n", kind, machine, cells(results, alone))
	}
	return nil
}

// awaitCalm waits until the last hog has cleaned up, and all victims have answered many times in a row.
func awaitCalm(victims []victim) error {
	time.Sleep(rampUp)
	deadline := time.Now().Add(5 * time.Minute)
	for _, v := range victims {
		for answered := 0; answered < 50; answered++ {
			if err := v.call(); err != nil && time.Now().After(deadline) {
				return fmt.Errorf("%s does not answer: %w", v.name, err)
			} else if err != nil {
				answered = 0
				time.Sleep(time.Second)
			}
		}
	}
	return nil
}

// measure calls a victim until the end, at least once.
func measure(v victim, end time.Time) (t timings) {
	for ; len(t.sorted) == 0 || time.Now().Before(end); time.Sleep(callPause) {
		start := time.Now()
		if err := v.call(); err != nil {
			if t.failed++; t.failed == 1 {
				fmt.Fprintf(os.Stderr, "  %s failed: %v\n", v.name, err)
			}
		}
		t.sorted = append(t.sorted, time.Since(start))
	}
	slices.Sort(t.sorted)
	return t
}

// cells formats each victim's times, their ratio to those alone, and its failed calls.
func cells(results, alone []timings) (row string) {
	for i, t := range results {
		p50, p99 := t.percentile(50).Seconds(), t.percentile(99).Seconds()
		row += fmt.Sprintf(" %.1f / %.0f (%.1f× / %.1f×) | %d of %d |",
			1000*p50, 1000*p99, p50/alone[i].percentile(50).Seconds(), p99/alone[i].percentile(99).Seconds(), t.failed, len(t.sorted))
	}
	return row
}
