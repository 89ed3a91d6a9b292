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

// job is a framework with work for it.
type job struct {
	name string // part of the framework's name at the master, in lower case
	work string // the work, for people
	// run does the work on the cluster of a master and checks the result.
	run func(ctx context.Context, master string) error
}

// program is a command with its expected output: the text want must appear exactly `times`
// times.
type program struct {
	args  []string
	env   []string
	uid   uint32 // 0: this program's user
	want  string
	times int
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
	last := out[max(0, len(out)-4000):]
	if err != nil {
		return fmt.Errorf("%s: %w\n%s", filepath.Base(p.args[0]), err, last)
	}
	if n := strings.Count(string(out), p.want); n != p.times {
		return fmt.Errorf("%s printed %q %d times, want %d:\n%s", filepath.Base(p.args[0]), p.want, n, p.times, last)
	}
	return nil
}

// brief has JVM options that make a short-lived JVM start with less work.
const brief = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"

// spark counts words in 32 parts, each of which waits for 5 seconds, on up to 8 CPUs. Each
// executor gets 4 CPUs, because starting a JVM is expensive.
func spark(packages, lib string) func(context.Context, string) error {
	home := filepath.Join(packages, "pyspark")
	return func(ctx context.Context, master string) error {
		return program{
			args: []string{filepath.Join(home, "bin", "spark-submit"), "--master", "mesos://" + master, "--driver-memory", "512m",
				"--driver-java-options", brief, "--conf", "spark.executor.extraJavaOptions=" + brief,
				"--conf", "spark.cores.max=8", "--conf", "spark.executor.cores=4", "--conf", "spark.executor.memory=512m",
				"--conf", "spark.mesos.executor.home=" + home,
				"--conf", "spark.executorEnv.PYTHONPATH=" + packages, "--conf", "spark.ui.enabled=false", "--conf", "spark.locality.wait=0",
				sources + "/words.py", "32", "5"},
			env: []string{"SPARK_HOME=" + home, "SPARK_LOCAL_IP=127.0.0.1", "PYTHONPATH=" + packages,
				"PYSPARK_PYTHON=/usr/bin/python3", "MESOS_NATIVE_JAVA_LIBRARY=" + lib},
			want: "counted 20000 words", times: 1,
		}.run(ctx)
	}
}

// mpi runs two ranks for 20 steps of a second.
func mpi(bin, steps string) func(context.Context, string) error {
	return func(ctx context.Context, master string) error {
		return program{
			args: []string{bin, "mpirun", "--master=" + master, "--address=127.0.0.1", "-n", "2", steps, "20"},
			want: ": sum 1048575\n", times: 2,
		}.run(ctx)
	}
}

// counting is a framework in Java with 8 tasks of 6 seconds, and its own log.
func counting(classpath, lib, dir string) func(context.Context, string) error {
	return func(ctx context.Context, master string) error {
		log, err := os.MkdirTemp(dir, "log")
		if err != nil {
			return err
		}
		return program{
			args: []string{"java", "-Xmx100m", "-XX:+UseSerialGC", "-cp", classpath, "Counting", master, log, "8", "sleep 6"},
			env:  []string{"MESOS_NATIVE_JAVA_LIBRARY=" + lib, "LIBPROCESS_IP=127.0.0.1"},
			want: "the log has 8 finished tasks", times: 1,
		}.run(ctx)
	}
}

// squares adds numbers on DPark, in 6 parts, each of which waits for 4 seconds.
func squares(d *dpark) func(context.Context, string) error {
	return func(ctx context.Context, master string) error {
		return program{
			args: []string{d.python, d.script, "-m", master},
			env:  []string{"HOME=" + d.home, "LOGNAME=nobody", "LD_LIBRARY_PATH=" + d.libraries()},
			uid:  nobody,
			want: "added 8995500500", times: 1,
		}.run(ctx)
	}
}

// commands runs 32 commands of a user, submitted at once, each of 5 seconds.
func commands(bin string) func(context.Context, string) error {
	return func(ctx context.Context, master string) error {
		all, ctx := errgroup.WithContext(ctx)
		for i := range 32 {
			all.Go(func() error {
				return program{
					args: []string{bin, "run", "--master=" + master, "--name=command" + strconv.Itoa(i), "--host-files", "--cpus=1", "--quiet",
						"--", "sh", "-c", "sleep 5; echo $((6*7))"},
					want: "42\n", times: 1,
				}.run(ctx)
			})
		}
		return all.Wait()
	}
}
