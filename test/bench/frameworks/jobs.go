package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
)

// program is a command with its expected output.
type program struct {
	args  []string
	env   []string
	uid   uint32 // the user to run as; 0 keeps the current user
	want  string // text that the output must contain
	times int    // exact number of occurrences of that text
}

func (p program) run(ctx context.Context) error {
	cmd := exec.CommandContext(ctx, p.args[0], p.args[1:]...)
	cmd.Env = append(os.Environ(), p.env...)
	if p.uid != 0 {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: p.uid, Gid: p.uid}}
	}
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = 15 * time.Second
	out, err := cmd.CombinedOutput()
	tail := out[max(0, len(out)-4000):]
	if err != nil {
		return fmt.Errorf("%s: %w\n%s", filepath.Base(p.args[0]), err, tail)
	}
	if n := strings.Count(string(out), p.want); n != p.times {
		return fmt.Errorf("%s printed %q %d times, want %d:\n%s", filepath.Base(p.args[0]), p.want, n, p.times, tail)
	}
	return nil
}

// maxRetries is how often a failed program is started again.
const maxRetries = 3

// run runs a job against the given master and checks its result.
func (k *kit) run(ctx context.Context, j job, master string) error {
	all, ctx := errgroup.WithContext(ctx)
	for _, p := range k.programs(j, master) {
		all.Go(func() error {
			err := p.run(ctx)
			for retries := 0; err != nil && j.retry && retries < maxRetries && ctx.Err() == nil; retries++ {
				fmt.Printf("        a program of %s has failed, and is started again\n", j.Name)
				err = p.run(ctx)
			}
			return err
		})
	}
	return all.Wait()
}

// programs returns the programs of a job, which run at the same time.
func (k *kit) programs(j job, master string) []program {
	switch j.Name {
	case sparkName:
		return []program{k.sparkJob(j, master)}
	case mpiName:
		return []program{k.mpiJob(j, master)}
	case javaName:
		return []program{k.javaJob(j, master)}
	case dparkName:
		return []program{k.dparkJob(j, master)}
	default:
		return k.commands(j, master)
	}
}

// mpiJob runs jobs/steps.c with two ranks, in steps of one second. Both ranks must arrive at the sum 2^steps - 1.
func (k *kit) mpiJob(j job, master string) program {
	return program{
		args: []string{k.bin, "mpirun", "--master=" + master, j.teamFlag(), "--address=127.0.0.1",
			"-n", "2", k.mpiProgram, strconv.Itoa(j.Seconds)},
		want: fmt.Sprintf(": sum %d\n", 1<<j.Seconds-1), times: 2,
	}
}

// javaJob runs jobs/Counting.java, a framework with its own replicated log.
func (k *kit) javaJob(j job, master string) program {
	log := filepath.Join(k.dir, "log"+strconv.FormatInt(time.Now().UnixNano(), 10))
	return program{
		args: []string{"java", "-Xmx100m", "-XX:+UseSerialGC", "-cp", k.classpath, "Counting", master, log,
			strconv.Itoa(j.Tasks), "sleep " + strconv.Itoa(j.Seconds), j.role},
		env:  []string{"MESOS_NATIVE_JAVA_LIBRARY=" + k.lib, "LIBPROCESS_IP=127.0.0.1"},
		want: fmt.Sprintf("the log has %d finished tasks", j.Tasks), times: 1,
	}
}

// dparkJob runs jobs/squares.py, which sums squares in partitions that each sleep.
func (k *kit) dparkJob(j job, master string) program {
	d := k.dpark
	return program{
		args: []string{d.python, d.script, "-m", master, "--role", j.role},
		env: []string{"HOME=" + d.home, "LOGNAME=nobody", "LD_LIBRARY_PATH=" + d.libDir(),
			"PARTS=" + strconv.Itoa(j.Tasks), "WAIT=" + strconv.Itoa(j.Seconds)},
		uid:  nobody,
		want: "added 8995500500", times: 1, // the sum of the squares of 0 to 2999
	}
}

// commands returns a `mezzo run` for each task.
func (k *kit) commands(j job, master string) []program {
	var all []program
	for i := range j.Tasks {
		all = append(all, program{
			args: []string{k.bin, "run", "--master=" + master, "--name=command" + strconv.Itoa(i), "--host-files", "--cpus=1", "--quiet",
				j.teamFlag(), "--", "sh", "-c", fmt.Sprintf("sleep %d; echo $((6*7))", j.Seconds)},
			want: "42\n", times: 1,
		})
	}
	return all
}

// teamFlag returns the flag with which a command of mezzo works in the job's role. The role * is no team.
func (j job) teamFlag() string {
	if j.role == "*" {
		return "--team=default"
	}
	return "--team=" + j.role
}
