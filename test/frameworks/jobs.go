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

// job is one framework's workload in the comparison. The functions below, such as sparkJob, each
// return the run function of one job.
type job struct {
	name        string // lower-case substring of the framework's name, used to find it in /state
	description string // shown in the result table
	// run runs the job against the given master and checks its result.
	run func(ctx context.Context, master string) error
}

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

// fastStartJVMFlags reduces the startup cost of a short-lived JVM.
const fastStartJVMFlags = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"

// sparkJob runs jobs/words.py, which counts words in 32 partitions that each sleep for 5 seconds, on
// up to 8 CPUs. Each executor gets 4 CPUs, because starting a JVM is expensive. packages is the
// directory that contains pyspark, and lib is the path of libmesos.so.
func sparkJob(packages, lib string) func(context.Context, string) error {
	home := filepath.Join(packages, "pyspark")
	return func(ctx context.Context, master string) error {
		return program{
			args: []string{filepath.Join(home, "bin", "spark-submit"), "--master", "mesos://" + master, "--driver-memory", "512m",
				"--driver-java-options", fastStartJVMFlags, "--conf", "spark.executor.extraJavaOptions=" + fastStartJVMFlags,
				"--conf", "spark.cores.max=8", "--conf", "spark.executor.cores=4", "--conf", "spark.executor.memory=512m",
				"--conf", "spark.mesos.executor.home=" + home,
				"--conf", "spark.executorEnv.PYTHONPATH=" + packages, "--conf", "spark.ui.enabled=false", "--conf", "spark.locality.wait=0",
				sourceDir + "/words.py", "32", "5"},
			env: []string{"SPARK_HOME=" + home, "SPARK_LOCAL_IP=127.0.0.1", "PYTHONPATH=" + packages,
				"PYSPARK_PYTHON=/usr/bin/python3", "MESOS_NATIVE_JAVA_LIBRARY=" + lib},
			want: "counted 20000 words", times: 1,
		}.run(ctx)
	}
}

// mpiJob runs stepsBin, the compiled jobs/steps.c, with two ranks for 20 one-second steps. Both ranks
// must arrive at the sum 2^20 - 1.
func mpiJob(mezzoBin, stepsBin string) func(context.Context, string) error {
	return func(ctx context.Context, master string) error {
		return program{
			args: []string{mezzoBin, "mpirun", "--master=" + master, "--address=127.0.0.1", "-n", "2", stepsBin, "20"},
			want: ": sum 1048575\n", times: 2,
		}.run(ctx)
	}
}

// javaJob runs jobs/Counting.java, a framework with its own replicated log, with 8 tasks of 6
// seconds each.
func javaJob(classpath, lib, dir string) func(context.Context, string) error {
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

// dparkJob runs jobs/squares.py, which sums squares in 6 partitions that each sleep for 4 seconds.
func dparkJob(d *dpark) func(context.Context, string) error {
	return func(ctx context.Context, master string) error {
		return program{
			args: []string{d.python, d.script, "-m", master},
			env:  []string{"HOME=" + d.home, "LOGNAME=nobody", "LD_LIBRARY_PATH=" + d.libDir()},
			uid:  nobody,
			want: "added 8995500500", times: 1, // the sum of the squares of 0 to 2999
		}.run(ctx)
	}
}

// commandsJob starts 32 concurrent `mezzo run` commands that each take 5 seconds.
func commandsJob(bin string) func(context.Context, string) error {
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
