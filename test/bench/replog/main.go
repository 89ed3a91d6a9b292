// Command replog compares mezzo's replicated log with hashicorp/raft, Dragonboat, etcd and
// ZooKeeper. It measures the throughput, latency and write amplification of appends that are durable
// on a quorum. It is a separate module, so that mezzo does not depend on the other systems. See
// `make bench BENCH=replog`.
package main

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// system is a log or a store, with all its replicas.
type system interface {
	// append returns once data is durable on a quorum. Writers are numbered from 0.
	append(writer int, data []byte) error
	close()
}

// contestant is a system to measure, with the function that starts it.
type contestant struct {
	name     string
	replicas []int // cluster sizes to measure
	open     func(dir string, replicas int) (system, error)
}

var contestants = []contestant{
	{"bare", []int{1, 3}, openBare}, // the baseline: only writes and syncs one file per replica
	{"mezzo", []int{1, 3, 5}, openMezzo},
	{"hashicorp/raft", []int{1, 3, 5}, openRaft},
	{"dragonboat", []int{1, 3, 5}, openDragonboat},
	{"etcd", []int{1, 3}, openEtcd},
	{"zookeeper", []int{1, 3}, openZooKeeper},
}

// workload describes one measurement: the size of a value and the number of writers.
type workload struct{ bytes, writers int }

type result struct {
	rate, p50, p99 float64 // appends per second; latency percentiles in milliseconds
	written        float64 // bytes that each replica writes to disk per byte appended
}

func main() {
	if line := os.Getenv("MEZZO_BENCH_REPLICA"); line != "" { // the failover benchmark started this process as a replica
		runReplica(strings.Fields(line))
		return
	}
	quick := flag.Bool("quick", false, "one short round")
	only := flag.String("only", "", "systems to measure, separated by commas")
	dir := flag.String("dir", "", "directory on the disk to measure; default: a temporary one")
	flag.Parse()
	rounds, duration := 3, 1500*time.Millisecond
	workloads := []workload{{100, 1}, {100, 16}, {100, 256}, {4 << 10, 1}, {4 << 10, 16}, {4 << 10, 256}, {1 << 20, 1}, {1 << 20, 16}}
	if *quick {
		rounds, duration = 1, 700*time.Millisecond
		workloads = []workload{{100, 1}, {100, 256}, {4 << 10, 16}}
	}
	base, err := os.MkdirTemp(*dir, "bench")
	if err != nil {
		fatal(err)
	}
	defer os.RemoveAll(base)
	wanted := func(name string) bool { return *only == "" || slices.Contains(strings.Split(*only, ","), name) }
	results := map[string]map[workload][]result{} // by row label and workload; one result per round
	var order, failed []string                    // row labels in print order; error messages
	for round := range rounds {                   // interleave the systems, because the disk's speed varies over time
		for _, c := range contestants {
			for _, n := range c.replicas {
				if !wanted(c.name) {
					continue
				}
				label := fmt.Sprintf("%s ×%d", c.name, n)
				fmt.Fprintf(os.Stderr, "round %d: %s\n", round+1, label)
				measured, err := measure(c, n, filepath.Join(base, fmt.Sprint(round, len(order), n)), workloads, duration)
				if err != nil {
					failed = append(failed, fmt.Sprintf("%s: %v", label, err))
				}
				if results[label] == nil {
					results[label] = map[workload][]result{}
					order = append(order, label)
				}
				for k, v := range measured {
					results[label][k] = append(results[label][k], v)
				}
			}
		}
	}
	printTables(order, workloads, results)
	for _, f := range failed {
		fmt.Printf("\nNot measured: %s\n", f)
	}
	if wanted("mezzo") {
		fmt.Println()
		kills := 10
		if *quick {
			kills = 3
		}
		failover(base, kills)
		recovery(base)
	}
}

func fatal(err error) {
	fmt.Fprintln(os.Stderr, "bench:", err)
	os.Exit(1)
}

// measure starts one system and runs each workload on it for the given duration, after a warm-up.
func measure(c contestant, replicas int, dir string, workloads []workload, duration time.Duration) (map[workload]result, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	s, err := c.open(dir, replicas)
	if err != nil {
		return nil, err
	}
	defer s.close()
	out := map[workload]result{}
	for _, k := range workloads {
		if c.name == "bare" && k.writers > 1 { // the raw-disk baseline supports only one writer
			continue
		}
		if _, err := run(s, k, duration/5); err != nil { // warm up
			return out, err
		}
		before := writtenBytes(dir)
		r, err := run(s, k, duration)
		if err != nil {
			return out, err
		}
		r.written = float64(writtenBytes(dir)-before) / (r.rate * duration.Seconds() * float64(k.bytes) * float64(replicas))
		out[k] = r
	}
	return out, nil
}

// run measures concurrent writers. Each starts its next append when the previous one is done.
func run(s system, k workload, duration time.Duration) (result, error) {
	data := make([]byte, k.bytes)
	for i := range data {
		data[i] = byte(i * 7)
	}
	var mu sync.Mutex
	var times []time.Duration
	var failure error
	var writers sync.WaitGroup
	start := time.Now()
	for w := range k.writers {
		writers.Go(func() {
			var own []time.Duration // latencies of this writer
			for begun := start; begun.Sub(start) < duration; {
				if err := s.append(w, data); err != nil {
					mu.Lock()
					failure = err
					mu.Unlock()
					return
				}
				now := time.Now()
				own = append(own, now.Sub(begun))
				begun = now
			}
			mu.Lock()
			times = append(times, own...)
			mu.Unlock()
		})
	}
	writers.Wait()
	took := time.Since(start)
	if failure != nil || len(times) == 0 {
		return result{}, fmt.Errorf("%d bytes, %d writers: %w", k.bytes, k.writers, failure)
	}
	slices.Sort(times)
	quantile := func(part float64) float64 { return times[int(part*float64(len(times)-1))].Seconds() * 1000 }
	return result{rate: float64(len(times)) / took.Seconds(), p50: quantile(0.5), p99: quantile(0.99)}, nil
}

// writtenBytes returns how many bytes all processes have written to the disk that dir is on.
// Per-process counters would be too high: they count whole pages, even if only a part is
// written.
func writtenBytes(dir string) int64 {
	var st syscall.Stat_t
	if err := syscall.Stat(dir, &st); err != nil {
		return 0
	}
	// The bit operations extract the major and minor device numbers.
	b, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", st.Dev>>8&0xfff, st.Dev&0xff|st.Dev>>12&0xfff00))
	if err != nil {
		return 0
	}
	const sectors = 6 // index of "write sectors"; see the kernel's Documentation/block/stat.rst
	if f := strings.Fields(string(b)); len(f) > sectors {
		n, _ := strconv.ParseInt(f[sectors], 10, 64)
		return n * 512
	}
	return 0
}

// printTables prints one Markdown table for each value size, with the medians over all rounds.
func printTables(order []string, workloads []workload, results map[string]map[workload][]result) {
	sizes := map[int]string{100: "100 B", 4 << 10: "4 KiB", 1 << 20: "1 MiB"}
	for _, size := range []int{100, 4 << 10, 1 << 20} {
		var columns []workload
		for _, k := range workloads {
			if k.bytes == size {
				columns = append(columns, k)
			}
		}
		if len(columns) == 0 {
			continue
		}
		fmt.Printf("\n| %s |", sizes[size])
		for _, k := range columns {
			fmt.Printf(" %d: appends/s | p50 ms | p99 ms | written |", k.writers)
		}
		fmt.Printf("\n|---|%s\n", strings.Repeat("---:|", 4*len(columns)))
		for _, label := range order {
			fmt.Printf("| %s |", label)
			for _, k := range columns {
				r, ok := median(results[label][k])
				if !ok {
					fmt.Print(" – | – | – | – |")
					continue
				}
				fmt.Printf(" %.0f | %.2f | %.2f | %.1f |", r.rate, r.p50, r.p99, r.written)
			}
			fmt.Println()
		}
	}
}

// median returns the median of each field separately, or false if there are no results.
func median(all []result) (result, bool) {
	if len(all) == 0 {
		return result{}, false
	}
	pick := func(field func(result) float64) float64 {
		var v []float64
		for _, r := range all {
			v = append(v, field(r))
		}
		slices.Sort(v)
		return v[len(v)/2]
	}
	return result{
		pick(func(r result) float64 { return r.rate }), pick(func(r result) float64 { return r.p50 }),
		pick(func(r result) float64 { return r.p99 }), pick(func(r result) float64 { return r.written }),
	}, true
}
