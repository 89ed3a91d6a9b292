package failover

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"mezzo/internal/testenv"
	"mezzo/test/native"
)

// TestSpark checks that unmodified Spark from PyPI correctly runs a word count that includes a
// shuffle. Spark finds the master once by its address and once through ZooKeeper.
func TestSpark(t *testing.T) {
	packages := native.PythonPackages(t, "pyspark==3.5.1", "py4j==0.10.9.7")
	home := filepath.Join(packages, "pyspark")
	zk := startZooKeeper(t)
	masters := launchMasters(t, freeAddrs(t, 1), "--zk=zk://"+zk+"/mesos", "--quorum=1")
	masters.awaitLeader()
	s := newTestClusterWith(t, masters.addrs[0], native.Binary(t))
	// The fixture has started an agent and a framework. Only the agent is needed, and the
	// framework would hold on to all offers.
	testenv.Until(t, "the fixture's framework is torn down", func() bool { return s.client.Teardown(t.Context()) == nil })
	for name, master := range map[string]string{"address": masters.addrs[0], "ZooKeeper": "zk://" + zk + "/mesos"} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			defer cancel()
			cmd := exec.CommandContext(ctx, filepath.Join(home, "bin", "spark-submit"), "--master", "mesos://"+master,
				"--driver-memory", "512m", "--conf", "spark.cores.max=2", "--conf", "spark.executor.memory=512m",
				"--conf", "spark.mesos.executor.home="+home, "--conf", "spark.executorEnv.PYTHONPATH="+packages,
				"--conf", "spark.ui.enabled=false", "testdata/jvm/wordcount.py")
			cmd.Env = append(os.Environ(), "SPARK_HOME="+home, "SPARK_LOCAL_IP=127.0.0.1", "PYTHONPATH="+packages,
				"PYSPARK_PYTHON=/usr/bin/python3", "MESOS_NATIVE_JAVA_LIBRARY="+native.Libmesos(t))
			out, err := cmd.CombinedOutput()
			// wordcount.py generates an input with 515 distinct words, and verifies the counts
			// itself.
			if err != nil || !strings.Contains(string(out), "counted 515 words\n") {
				t.Errorf("%v\n%s", err, out[max(0, len(out)-6000):])
			}
		})
	}
}
