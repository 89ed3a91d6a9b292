package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"

	"mezzo/internal/testenv"
)

// fastStartJVMFlags reduces the startup cost of a short-lived JVM.
const fastStartJVMFlags = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"

// wordsCounted is what jobs/words.py prints after it has checked its result.
const wordsCounted = "counted 20000 words"

func (k *kit) sparkHome() string { return filepath.Join(k.pyspark, "pyspark") }

// sparkEnv returns the environment of Spark's programs.
func (k *kit) sparkEnv() []string {
	return []string{"SPARK_HOME=" + k.sparkHome(), "SPARK_LOCAL_IP=127.0.0.1", "PYTHONPATH=" + k.pyspark,
		"PYSPARK_PYTHON=/usr/bin/python3", "MESOS_NATIVE_JAVA_LIBRARY=" + k.lib}
}

// sparkSubmit returns spark-submit with the given settings. The caller appends the script and its arguments.
func (k *kit) sparkSubmit(master string, settings ...string) program {
	args := []string{filepath.Join(k.sparkHome(), "bin", "spark-submit"), "--master", "mesos://" + master, "--driver-memory", "512m",
		"--driver-java-options", fastStartJVMFlags}
	common := []string{"spark.executor.extraJavaOptions=" + fastStartJVMFlags, "spark.executor.memory=512m",
		"spark.mesos.executor.home=" + k.sparkHome(), "spark.executorEnv.PYTHONPATH=" + k.pyspark, "spark.ui.enabled=false",
		"spark.locality.wait=0"}
	for _, s := range append(common, settings...) { // the last value of a setting counts
		args = append(args, "--conf", s)
	}
	return program{args: args, env: k.sparkEnv(), want: wordsCounted, times: 1}
}

// sparkJob runs jobs/words.py, which counts words in partitions that each sleep. Each executor gets 4 CPUs,
// because starting a JVM is expensive.
func (k *kit) sparkJob(j job, master string) program {
	p := k.sparkSubmit(master, "spark.cores.max="+strconv.Itoa(j.MaxCPUs), "spark.executor.cores=4", "spark.mesos.role="+j.role)
	p.args = append(p.args, sourceDir+"/words.py", strconv.Itoa(j.Tasks), strconv.Itoa(j.Seconds))
	return p
}

// checkSparkModes runs Spark with dynamic allocation and in cluster mode, as docs/frameworks/spark3.md describes.
func checkSparkModes(ctx context.Context, k *kit) error {
	c, err := startCluster(ctx, k, agentResources, agentResources)
	if err != nil {
		return err
	}
	defer c.stop(ctx)
	heading("Spark with dynamic allocation")
	dynamic := checkDynamicAllocation(ctx, k, c)
	heading("Spark in cluster mode")
	return errors.Join(dynamic, checkClusterMode(ctx, k, c))
}

// checkDynamicAllocation runs jobs/elastic.py, and checks that the master sees its executors come, go and
// come again. The script goes on to its next step when a file appears.
func checkDynamicAllocation(ctx context.Context, k *kit, c *cluster) error {
	p := k.sparkSubmit(c.master, "spark.executor.cores=1", "spark.dynamicAllocation.enabled=true",
		"spark.dynamicAllocation.shuffleTracking.enabled=true", "spark.dynamicAllocation.maxExecutors=2",
		"spark.dynamicAllocation.executorIdleTimeout=2s")
	p.args, p.want = append(p.args, sourceDir+"/elastic.py", filepath.Join(c.dir, "step")), "both sums are correct"
	both, ctx := errgroup.WithContext(ctx)
	both.Go(func() error { return p.run(ctx) })
	both.Go(func() error {
		for step, executors := range []int{2, 0, 2} {
			err := c.await(ctx, fmt.Sprintf("%d executors", executors), func(s *state) bool {
				return slices.ContainsFunc(s.Frameworks, func(f framework) bool { return f.runs("elastic") && len(f.Tasks) == executors })
			})
			if err != nil {
				return err
			}
			fmt.Println("Spark has", executors, "executors")
			if err := os.WriteFile(filepath.Join(c.dir, "step"+strconv.Itoa(step)), nil, 0o644); err != nil {
				return err
			}
		}
		return nil
	})
	if err := both.Wait(); err != nil {
		return err
	}
	fmt.Println("its results are correct")
	return nil
}

// checkClusterMode starts Spark's dispatcher, submits jobs/words.py to it, and checks the output of the
// driver, which runs as a task.
func checkClusterMode(ctx context.Context, k *kit, c *cluster) error {
	port := testenv.FreePort()
	cmd := exec.Command(filepath.Join(k.sparkHome(), "bin", "spark-class"), "org.apache.spark.deploy.mesos.MesosClusterDispatcher",
		"--master", "mesos://"+c.master, "--host", "127.0.0.1", "--port", port, "--webui-port", "0", "--name", "dispatcher")
	cmd.Env = append(os.Environ(), k.sparkEnv()...)
	dispatcher, err := startCommand(cmd, filepath.Join(c.dir, "dispatcher.log"))
	if err != nil {
		return err
	}
	defer dispatcher.kill()
	err = c.await(ctx, "the dispatcher", func(*state) bool {
		log, _ := os.ReadFile(dispatcher.log) // it is read again
		return strings.Contains(string(log), "Started REST server")
	})
	if err != nil {
		return fmt.Errorf("%w\n%s", err, dispatcher.tail())
	}
	home, err := k.patchedSparkHome()
	if err != nil {
		return err
	}
	settings := []string{"spark.submit.deployMode=cluster", "spark.master.rest.enabled=true", "spark.cores.max=1",
		"spark.mesos.executor.home=" + home}
	for _, variable := range k.sparkEnv() {
		settings = append(settings, "spark.mesos.driverEnv."+variable)
	}
	script, err := filepath.Abs(sourceDir + "/words.py")
	if err != nil {
		return err
	}
	p := k.sparkSubmit("127.0.0.1:"+port, settings...)
	p.args, p.want = append(p.args, "file://"+script, "4", "0"), `"success" : true`
	if err := p.run(ctx); err != nil {
		return err
	}
	return awaitDriver(ctx, k, c)
}

// wrapperScript calls the program of the same name in a Spark home, with 1 in place of each argument 1.0.
const wrapperScript = `#!/bin/bash
args=(); for a; do [ "$a" = 1.0 ] && a=1; args+=("$a"); done
exec %s/bin/"$(basename "$0")" "${args[@]}"
`

// patchedSparkHome returns a Spark home that works around SPARK-39617: the dispatcher passes
// "--driver-cores 1.0", which spark-submit rejects.
func (k *kit) patchedSparkHome() (string, error) {
	home := filepath.Join(k.dir, "spark")
	err := os.MkdirAll(filepath.Join(home, "bin"), 0o755)
	for _, name := range []string{"spark-submit", "spark-class"} {
		err = errors.Join(err, os.WriteFile(filepath.Join(home, "bin", name), fmt.Appendf(nil, wrapperScript, k.sparkHome()), 0o755))
	}
	return home, err
}

// awaitDriver waits until the dispatcher's task has come and gone, and checks its output.
func awaitDriver(ctx context.Context, k *kit, c *cluster) error {
	var id string
	err := c.await(ctx, "the driver to end", func(s *state) bool {
		for _, f := range s.Frameworks {
			if f.runs("dispatcher") && len(f.Completed) > 0 {
				id = f.Completed[0].ID
			}
		}
		return id != ""
	})
	if err != nil {
		return err
	}
	if err := (program{args: []string{k.bin, "logs", "--master=" + c.master, id}, want: wordsCounted, times: 1}).run(ctx); err != nil {
		return err
	}
	fmt.Println("the driver ran as task", id, "and its result is correct")
	return nil
}
