// Command queue runs an array of short tasks with mezzo and with Slurm, one after the other: `make bench BENCH=queue`.
//
// Each system has one machine that runs the same number of tasks at a time. A task writes a file, which proves that it ran.
// The table shows the CPU time of all the system's processes for each task. Unlike the rate, it depends little on other load.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"mezzo/internal/pause"
)

// load is the work that each system gets.
type load struct {
	tasks, slots int
	dir          string // for the system's own files
	marks        string // in which each task creates a file, named by its index
}

// system is a running scheduler.
type system interface {
	// submit returns once the system has accepted the array.
	submit(ctx context.Context) error
	// wait returns once the system reports that all tasks have ended.
	wait(ctx context.Context) error
	stop()
}

func main() {
	bin := flag.String("bin", "bin/mezzo", "the binary to measure")
	base := flag.String("base", "", "another binary of mezzo, for the row base; without it that row is left out")
	only := flag.String("only", allRows, "rows to measure")
	tasks := flag.Int("tasks", 1000, "elements of the array")
	slots := flag.Int("slots", 16, "tasks that may run at one time")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := compare(ctx, *bin, *base, strings.Split(*only, ","), load{tasks: *tasks, slots: *slots})
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

const allRows = "runc,crun,base,slurm,tuned"

func compare(ctx context.Context, bin, base string, only []string, l load) error {
	for _, key := range only {
		if !slices.Contains(strings.Split(allRows, ","), key) {
			return fmt.Errorf("-only: %q is unknown; choose from %s", key, allRows)
		}
	}
	if err := adoptOrphans(); err != nil {
		return err
	}
	rows := []struct {
		key, name string
		start     func(load) (system, error)
	}{
		{"runc", "mezzo, with runc", func(l load) (system, error) { return startMezzo(ctx, l, bin, "runc") }},
		{"crun", "mezzo, with crun", func(l load) (system, error) { return startMezzo(ctx, l, bin, "crun") }},
		{"base", "the base, with runc", func(l load) (system, error) { return startMezzo(ctx, l, base, "runc") }},
		{"slurm", "Slurm, no containers", func(l load) (system, error) { return startSlurm(ctx, l, "") }},
		{"tuned", "Slurm, tuned, no containers", func(l load) (system, error) { return startSlurm(ctx, l, tunedSlurm) }},
	}
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "%d TASKS, %d AT A TIME\tACCEPTED\tALL ENDED\tTASKS/S\tCPU MS/TASK\tBY PROCESS (+ ITS ENDED CHILDREN)\n", l.tasks, l.slots)
	for _, row := range rows {
		if !slices.Contains(only, row.key) || row.key == "base" && base == "" {
			continue
		}
		fmt.Fprintln(os.Stderr, "bench:", row.name)
		r, err := measure(ctx, l, row.start)
		if err != nil {
			return errors.Join(w.Flush(), fmt.Errorf("%s: %w", row.name, err))
		}
		total, parts := r.cpu.perTask(l.tasks)
		fmt.Fprintf(w, "%s\t%.2f s\t%.1f s\t%.1f\t%.1f\t%s\n",
			row.name, r.accepted.Seconds(), r.ended.Seconds(), float64(l.tasks)/r.ended.Seconds(), total, parts)
	}
	return w.Flush()
}

// result is what one system has needed.
type result struct {
	accepted, ended time.Duration // from the start of the submission
	cpu             cpuTimes
}

// cleanUpTime lets a system finish its work for the last tasks, before its CPU time is read.
const cleanUpTime = time.Second

// measure starts a system, and gives it the load.
func measure(ctx context.Context, l load, start func(load) (system, error)) (r result, err error) {
	if l.dir, err = os.MkdirTemp("/var/tmp", "bench"); err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(l.dir)) }()
	l.marks = filepath.Join(l.dir, "marks")
	if err := errors.Join(os.Chmod(l.dir, 0o755), os.Mkdir(l.marks, 0o777), os.Chmod(l.marks, 0o777)); err != nil {
		return r, err
	}
	s, err := start(l)
	if err != nil {
		return r, err
	}
	defer s.stop()
	before := readCPU()
	began := time.Now()
	if err := s.submit(ctx); err != nil {
		return r, err
	}
	r.accepted = time.Since(began)
	if err := s.wait(ctx); err != nil {
		return r, err
	}
	r.ended = time.Since(began)
	if err := pause.For(ctx, cleanUpTime); err != nil {
		return r, err
	}
	r.cpu = readCPU().since(before)
	marks, err := os.ReadDir(l.marks)
	if err == nil && len(marks) != l.tasks {
		err = fmt.Errorf("%d of %d tasks have run", len(marks), l.tasks)
	}
	return r, err
}

// output runs a command, and returns what it has printed. An error includes its stderr.
func output(cmd *exec.Cmd) (string, error) {
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", cmd, err, stderr.String())
	}
	return strings.TrimSpace(string(out)), nil
}
