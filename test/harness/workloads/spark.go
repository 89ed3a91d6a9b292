package workloads

import (
	"fmt"
	"strings"
	"testing"

	"mezzo/images/imagetest/apps"
	"mezzo/internal/testenv"
)

// smallJVM makes a JVM start with less CPU time.
const smallJVM = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"

// SparkConf returns the spark.conf of docs/frameworks/spark.md for a team and an image.
func SparkConf(t *testing.T, team, image string) string {
	return testenv.Example(t, docs+"frameworks/spark.md", "spark.conf", "etl", team, "apache/spark:4.3.0", image)
}

// SparkVariables returns a shell command after which spark-submit works on a user's machine.
func SparkVariables(t *testing.T) string {
	home := apps.Packages(t, apps.Spark4) + "/pyspark"
	return fmt.Sprintf("export SPARK_HOME=%s PATH=%[1]s/bin:$PATH SPARK_LOCAL_IP=127.0.0.1 SPARK_SUBMIT_OPTS='%s'", home, smallJVM)
}

// SparkFlags returns the flags of spark-submit for at most this many executors, each with this many CPUs.
func SparkFlags(executors, cpus int) string {
	settings := []string{
		fmt.Sprint("dynamicAllocation.maxExecutors=", executors),
		"dynamicAllocation.executorIdleTimeout=5s",
		"dynamicAllocation.shuffleTracking.timeout=5s",
		fmt.Sprint("executor.cores=", cpus),
		"executor.memory=512m",
		// The rest is for a busy machine.
		"driver.extraJavaOptions=" + smallJVM,
		"executor.extraJavaOptions=" + smallJVM,
		"network.timeout=600s",
		"kubernetes.driver.connectionTimeout=300000",
		"kubernetes.driver.requestTimeout=300000",
		"kubernetes.submission.connectionTimeout=300000",
		"kubernetes.submission.requestTimeout=300000",
		"python.authenticate.socketTimeout=300s",
		"ui.enabled=false",
	}
	return "--conf 'spark." + strings.Join(settings, "' --conf 'spark.") + "'"
}
