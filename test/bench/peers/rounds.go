package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"mezzo/test/bench/guest"
)

// sample is one line of an observer's output.
type sample struct {
	Row   string
	Value float64
	Text  string // instead of Value, for the rows below the tables
}

// failedRow is the row of the only sample that a failed round leaves.
const failedRow = "failed"

// compare runs all rounds on this machine, and prints the tables. If a system fails, the others still run.
func (s settings) compare(ctx context.Context) (err error) {
	before := machineCPU()
	time.Sleep(time.Second)
	if busy := machineCPU() - before; busy > 0.15 {
		fmt.Printf("THE MACHINE IS NOT QUIET: %.2f of its %d CPUs were busy before the start.\n", busy, runtime.NumCPU())
	}
	all := map[string][]sample{}
	for round := 1; round <= s.rounds; round++ {
		for _, subject := range subjects {
			lacksBinary := s.base == "" && strings.HasPrefix(subject.name, "base")
			if !listed(s.only, subject.name) || lacksBinary || ctx.Err() != nil {
				continue
			}
			guest.Progress(fmt.Sprintf("round %d: %s", round, subject.name))
			samples, failure := s.runObserver(ctx, subject.name)
			if failure != nil { // the fault may have begun before it was noticed, so no sample of the round counts
				samples = []sample{{Row: failedRow}}
				err = errors.Join(err, fmt.Errorf("%s, round %d: %w", subject.name, round, failure))
			}
			all[subject.name] = append(all[subject.name], samples...)
		}
	}
	fmt.Print(s.report(all))
	return errors.Join(err, ctx.Err())
}

// runObserver measures one system once.
func (s settings) runObserver(ctx context.Context, name string) (samples []sample, err error) {
	self, err1 := os.Executable()
	bin, err2 := filepath.Abs(s.mezzo)
	programs, err3 := filepath.Abs(s.programs)
	base, err4 := filepath.Abs(s.base)
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("/var/tmp", "peers")
	if err != nil {
		return nil, err
	}
	defer func() {
		err = errors.Join(err, removeCgroups(context.WithoutCancel(ctx), filepath.Base(dir)), os.RemoveAll(dir))
	}()
	cmd := exec.CommandContext(ctx, self, slices.Concat(os.Args[1:], []string{"-observe", name, "-bin", bin, "-base", base})...)
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	cmd.Env = []string{"PATH=" + programs + ":/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
	cmd.SysProcAttr = &syscall.SysProcAttr{ // Go makes the mounts private
		Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWPID, Unshareflags: syscall.CLONE_NEWNS,
	}
	out, err := cmd.Output()
	if err != nil {
		err = errors.Join(err, guest.Shell(ctx, dir, "tail -v -n 12 */*.log | cut -c 1-400"))
	}
	for line := range bytes.Lines(out) {
		var one sample
		err = errors.Join(err, json.Unmarshal(line, &one))
		samples = append(samples, one)
	}
	return samples, err
}
