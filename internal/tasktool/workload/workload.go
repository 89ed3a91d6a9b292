// Package workload is the program that the tasks of `mezzo selftest` run. It is part of the agent's own binary, which the agent
// puts into a container at tasktool.Path. So it always fits the machine's architecture, and the image can be empty.
//
//	PATH selftest describe         prints the machine's Hardware
//	PATH selftest compute THREADS  keeps that many threads busy, and prints the work of each second
//	PATH selftest allocate MIB     fills that much memory, and exits with 0
//	PATH selftest serve            sends requests to an HTTP server of its own, and prints the latencies of each second
//
// Each line of the output is a Line in JSON.
package workload

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/internal/liveness"
)

// Verb is the first argument of the program.
const Verb = "selftest"

// The service gets a request every minGap. On a slow machine it gets fewer, so that it uses about serviceCPUs and leaves the rest idle.
// With a round minGap, all requests would arrive at the same points of the kernel's ticks, and of a neighbour's CPU limit period.
const minGap, serviceCPUs = 38197 * time.Microsecond, 0.1

// Line is one line of the output.
type Line struct {
	Hardware   Hardware `json:"hardware,omitzero"`
	Seconds    float64  `json:"seconds,omitempty"`     // the time since the previous line
	CPUSeconds float64  `json:"cpu_seconds,omitempty"` // the CPU time that the process has used in that time
	MiB        float64  `json:"mib,omitempty"`         // the data that it has hashed in that time
	// Latencies has the time from when each request was due until its answer was read, in nanoseconds.
	Latencies []time.Duration `json:"latencies,omitempty"`
}

// Hardware describes a machine. It contains nothing that identifies the machine.
type Hardware struct {
	CPUModel string `json:"cpu_model"`
	CPUs     int    `json:"cpus"`    // hardware threads
	Cores    int    `json:"cores"`   // physical cores; 0 if the kernel does not list them
	Virtual  bool   `json:"virtual"` // the CPU reports a hypervisor; only x86 does that
	MemBytes int64  `json:"mem_bytes"`
	Kernel   string `json:"kernel"`
}

// Main runs the program with the arguments after Verb, and returns the exit code.
func Main(args []string, stdout, stderr io.Writer) int {
	var mode string
	var n int
	_, _ = fmt.Sscan(strings.Join(args, " "), &mode, &n) // not every mode has a number
	out := json.NewEncoder(stdout)
	var err error
	switch mode {
	case "describe":
		err = describe(out)
	case "compute":
		err = compute(out, n)
	case "allocate":
		memory := make([]byte, n<<20)
		for i := 0; i < len(memory); i += os.Getpagesize() {
			memory[i] = 1
		}
		runtime.KeepAlive(memory)
	case "serve":
		err = serve(out)
	default:
		err = fmt.Errorf("unknown arguments %q: use the same release of mezzo as the agent", args)
	}
	if err != nil {
		fmt.Fprintln(stderr, err)
		return 1
	}
	return 0
}

func describe(out *json.Encoder) error {
	var text []string
	for _, name := range []string{"cpuinfo", "meminfo", "sys/kernel/osrelease"} {
		data, err := os.ReadFile("/proc/" + name)
		if err != nil {
			return err
		}
		text = append(text, string(data))
	}
	h := parseHardware(text[0] + text[1])
	h.Kernel = strings.TrimSpace(text[2])
	return out.Encode(Line{Hardware: h})
}

// parseHardware reads the lines of /proc/cpuinfo and /proc/meminfo.
func parseHardware(text string) (h Hardware) {
	last, cores := map[string]string{}, map[[2]string]bool{}
	for line := range strings.Lines(text) {
		key, value, _ := strings.Cut(line, ":")
		key = strings.TrimSpace(key)
		last[key] = strings.TrimSpace(value)
		switch key {
		case "processor":
			h.CPUs++
		case "core id":
			cores[[2]string{last["physical id"], last[key]}] = true
		}
	}
	// The kernel of arm64 has numbers in place of a name.
	h.CPUModel = cmp.Or(last["model name"], "implementer "+last["CPU implementer"]+", part "+last["CPU part"])
	h.Cores = len(cores)
	h.Virtual = strings.Contains(last["flags"], "hypervisor")
	kib, _ := strconv.ParseInt(strings.TrimSuffix(last["MemTotal"], " kB"), 10, 64) // 0 stands for unknown
	h.MemBytes = kib << 10
	return h
}

// block is the data of one unit of work, and of one request.
var block [64 << 10]byte

func compute(out *json.Encoder, threads int) error {
	runtime.GOMAXPROCS(threads + 1)
	var blocks atomic.Int64
	for range threads {
		go func() {
			for {
				_ = sha256.Sum256(block[:])
				blocks.Add(1)
			}
		}()
	}
	return repeat(out, func() (Line, error) {
		time.Sleep(time.Second)
		return Line{MiB: float64(blocks.Swap(0)) * float64(len(block)) / (1 << 20)}, nil
	})
}

// repeat calls step until it fails. It prints each result, with the time and the CPU time that the step took.
func repeat(out *json.Encoder, step func() (Line, error)) error {
	for began, used := time.Now(), cpuSeconds(); ; {
		line, err := step()
		if err != nil {
			return err
		}
		now, total := time.Now(), cpuSeconds()
		line.Seconds, line.CPUSeconds = now.Sub(began).Seconds(), total-used
		if err := out.Encode(line); err != nil {
			return err
		}
		began, used = now, total
	}
}

func cpuSeconds() float64 {
	var u unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &u) // it fails only for wrong arguments
	return time.Duration(u.Utime.Nano() + u.Stime.Nano()).Seconds()
}

// serve measures each request from the time at which it was due, so a stall counts for all the requests that it delays.
func serve(out *json.Encoder) error {
	runtime.GOMAXPROCS(2)
	listener, err := liveness.Listen(context.Background(), "127.0.0.1:0")
	if err != nil {
		return err
	}
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, "%x", sha256.Sum256(block[:]))
	})}
	go func() { _ = server.Serve(listener) }() // after an error, the next request fails
	client := &http.Client{Transport: liveness.Transport(nil), Timeout: time.Minute}
	due, gap := time.Now(), minGap
	send := func(n int) (line Line, err error) {
		for range n {
			due = due.Add(gap)
			sleepUntil(due)
			resp, err := client.Get("http://" + listener.Addr().String())
			if err != nil {
				return line, err
			}
			_, err = io.Copy(io.Discard, resp.Body)
			if err = cmp.Or(err, resp.Body.Close()); err != nil {
				return line, err
			}
			line.Latencies = append(line.Latencies, time.Since(due))
		}
		return line, nil
	}
	const trial = 20       // requests
	var perRequest float64 // in CPU seconds
	for range 2 {          // the first round only warms up
		before := cpuSeconds()
		if _, err := send(trial); err != nil {
			return err
		}
		perRequest = (cpuSeconds() - before) / trial
	}
	due, gap = time.Now(), max(minGap, time.Duration(perRequest/serviceCPUs*float64(time.Second)))
	return repeat(out, func() (Line, error) { return send(max(1, int(time.Second/gap))) })
}

// sleepUntil waits in the kernel. Go's timers can be a millisecond late, which is more than a request takes. The kernel may
// lengthen a wait by a thousandth, so a last short wait follows the long one.
func sleepUntil(t time.Time) {
	for left := time.Until(t); left > 0; left = time.Until(t) {
		timeout := unix.NsecToTimeval(int64(left - left/500))
		_, _ = unix.Select(0, nil, nil, nil, &timeout) // a signal only ends the wait early
	}
}
