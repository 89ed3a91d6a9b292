// Command oversubscription measures how many jobs mezzo and Nomad finish beside two services, and what the jobs do to the services'
// latency. Each system gets a fresh VM, the same image, and the same work. It prints its conditions and a Markdown table.
//
// PostgreSQL and a web service reserve 60 % of the machine. They first run alone. Then more jobs are submitted than can finish, and
// the measured period follows after a warm-up. In the VM, `load traffic` (see test/bench/isolation/load) sends the requests,
// checks the results of the jobs, and counts their work.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"mezzo/test/bench/guest"
	"mezzo/test/bench/isolation/image"
	"mezzo/test/bench/oversubscription/phase"
	"mezzo/test/e2e/cluster"
)

// nodeDir is the benchmark's directory in the VM.
const nodeDir = "/srv/oversubscription"

// The machine, and the sizes that both systems get.
const (
	machineCPUs, machineMiB = 2, 4096
	capacityMiB             = 2903 // what mezzo's agent offers on that machine, and so what Nomad's client gets

	serviceMilli = machineCPUs * 1000 * 3 / 10 // thousandths of a CPU, for each of the two services
	serviceMiB   = capacityMiB * 3 / 10

	// Exactly four jobs fit into the unreserved CPUs, so Nomad loses nothing to rounding.
	jobMilli    = 200
	jobUsedCPUs = jobMilli / 1000.0 * 2 / 3
	jobRetries  = 2
	jobStep     = 100 * time.Millisecond // a job computes once in this time, and then waits

	lowRate, highRate = 2, 14 // requests per second, to each service
	rateCycle         = time.Minute
)

// bench holds the settings of a run, and its current VM.
type bench struct {
	deb, programs                         string // paths
	alone, learn, warmup, period, jobTime time.Duration
	jobMiB, fileMiB                       int // the stated size of a job, and the size of its file
	keep                                  bool

	dir       string   // a scratch directory
	jobArgs   []string // the arguments of load that fix a job's work; the first VM sets them
	jobResult string

	*guest.Guest
}

// system is a cluster manager that runs the services.
type system struct {
	version string
	lead    time.Duration // how long the services get requests before the measurement
	submit  []string      // the command that submits the jobs
}

// result has the figures of one system.
type result struct {
	name, version         string
	alone, warmup, period phase.Figures
	hostLoad              string // this machine's load average of the last five minutes
}

func main() {
	var b bench
	flag.StringVar(&b.deb, "deb", "", "mezzo's package")
	flag.StringVar(&b.programs, "programs", "", "directory with Docker and Nomad, as test/bench/peers/programs.sh prints it")
	flag.DurationVar(&b.alone, "alone", time.Minute, "measured time in which the services run alone")
	flag.DurationVar(&b.learn, "learn", 0, "least age of the services when mezzo gets the jobs; it lends their memory from the age of 5m")
	flag.DurationVar(&b.warmup, "warmup", 45*time.Second, "time from the submission of the jobs to the measured period")
	flag.DurationVar(&b.period, "period", 5*time.Minute, "the measured period; ten times -job gives Nomad about thirty jobs")
	flag.DurationVar(&b.jobTime, "job", 30*time.Second, "approximate time that a job needs on an idle machine; it sets the amount of work")
	flag.IntVar(&b.jobMiB, "job_mib", 256, "memory that a job states; it uses a third")
	flag.IntVar(&b.fileMiB, "file_mib", 32, "size of the file that each job writes, syncs and reads")
	flag.BoolVar(&b.keep, "keep", false, "leave the last VM running")
	systems := flag.String("only", "mezzo,nomad", "systems to measure")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := b.run(ctx, strings.Split(*systems, ",")); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func (b *bench) run(ctx context.Context, systems []string) error {
	if b.deb == "" || b.programs == "" {
		return errors.New("-deb and -programs are needed: run `make bench BENCH=oversubscription`")
	}
	if min(b.alone, b.warmup, b.period, b.jobTime) < time.Second {
		return errors.New("-alone, -warmup, -period and -job must be at least a second")
	}
	starts := map[string]func(context.Context) (system, error){"mezzo": b.startMezzo, "nomad": b.startNomad}
	for _, name := range systems {
		if starts[name] == nil {
			return fmt.Errorf("-only: no system %q; there are mezzo and nomad", name)
		}
	}
	checkout, err := cluster.Root()
	if err != nil {
		return err
	}
	if b.dir, err = os.MkdirTemp("", "mezzo-oversubscription"); err != nil {
		return err
	}
	defer os.RemoveAll(b.dir)
	guest.Progress("building the image")
	if err := image.Write(ctx, checkout, b.dir); err != nil {
		return err
	}
	if !b.keep {
		defer func() { _ = guest.VM(context.WithoutCancel(ctx), "down") }() // it prints its own error
	}
	var results []result
	defer func() { b.report(results) }() // also if a later system fails
	for _, name := range systems {
		r, err := b.measure(ctx, name, starts[name])
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		results = append(results, r)
	}
	return nil
}

// measure starts a system on a fresh VM, and runs the three phases.
func (b *bench) measure(ctx context.Context, name string, start func(context.Context) (system, error)) (result, error) {
	g, err := guest.Up(ctx, nodeDir, "-fresh", fmt.Sprint("-cpus=", machineCPUs), fmt.Sprint("-memory=", machineMiB))
	if err != nil {
		return result{}, err
	}
	defer g.Close()
	b.Guest = g
	load := filepath.Join(b.dir, "root/bin/load")
	if err := b.Push(ctx, filepath.Join(b.dir, "image.tar"), load); err != nil {
		return result{}, err
	}
	if b.jobArgs == nil {
		if err := b.chooseWork(ctx, load); err != nil {
			return result{}, err
		}
	}
	guest.Progress("installing " + name + ", and starting the services")
	s, err := start(ctx)
	if err != nil {
		return result{}, err
	}
	guest.Progress("measuring " + s.version)
	// The client stands for other machines, so it has the highest weight, in a slice of its own.
	script := fmt.Sprintf(`sync; systemctl set-property --runtime probe.slice CPUWeight=10000
		exec systemd-run --quiet --scope --slice=probe.slice %s/load traffic \
			-lead=%v -alone=%v -warmup=%v -period=%v -low=%d -high=%d -cycle=%v -result=%s %s`,
		nodeDir, s.lead, b.alone, b.warmup, b.period, lowRate, highRate, rateCycle, b.jobResult, cluster.Quote(s.submit...))
	var out bytes.Buffer
	p, err := b.Node.Start(ctx, cluster.Command{Stdout: &out, Stderr: os.Stderr, Args: []string{"sh", "-ec", script}})
	if err != nil {
		return result{}, err
	}
	if code, err := p.Wait(); err != nil || code != 0 {
		return result{}, errors.Join(err, errors.New("the run in the VM has failed"))
	}
	loads, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return result{}, err
	}
	r := result{name: name, version: s.version, hostLoad: strings.Fields(string(loads))[1]}
	err = json.Unmarshal(out.Bytes(), &[]*phase.Figures{&r.alone, &r.warmup, &r.period})
	return r, err
}

// chooseWork fixes the work of a job for all systems, from the speed of the VM. This machine computes the right result.
func (b *bench) chooseWork(ctx context.Context, load string) error {
	out, err := b.Sh(ctx, "./load speed")
	if err != nil {
		return err
	}
	var pagesPerSecond, secondsPerMiB float64
	if _, err := fmt.Sscan(out, &pagesPerSecond, &secondsPerMiB); err != nil {
		return err
	}
	steps, hashSeconds := int(b.jobTime/jobStep), jobUsedCPUs*b.jobTime.Seconds()-secondsPerMiB*float64(b.fileMiB)
	if hashSeconds <= 0 {
		return fmt.Errorf("a job of %v can't write and read %d MiB on this machine; raise -job, or lower -file_mib", b.jobTime, b.fileMiB)
	}
	const programMiB = 4 // what a job needs beside its data
	b.jobArgs = []string{"job", fmt.Sprint("-mib=", max(b.jobMiB/3-programMiB, 1)), fmt.Sprint("-file_mib=", b.fileMiB),
		fmt.Sprint("-steps=", steps), fmt.Sprint("-pages=", max(int(pagesPerSecond*hashSeconds)/steps, 1))}
	hash, err := exec.CommandContext(ctx, load, b.jobArgs...).Output()
	b.jobResult = strings.TrimSpace(string(hash))
	return err
}

// jobCommand returns the command of every job.
func (b *bench) jobCommand() []string {
	return append(append([]string{"load"}, b.jobArgs...), fmt.Sprintf("-cpus=%.4f", jobUsedCPUs))
}

// jobCount returns how many jobs are submitted: twice as many as the whole machine could finish.
func (b *bench) jobCount() int {
	return int(2 * machineCPUs / jobUsedCPUs * (1 + (b.warmup+b.period).Seconds()/b.jobTime.Seconds()))
}
