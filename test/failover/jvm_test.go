package failover

import (
	"os"
	"path/filepath"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/native"
)

// TestJavaDrivers checks that a framework built on Mesos's old Java drivers runs unchanged with
// several releases of the Mesos jar, and survives the restart of the master and the agent. The
// tasks of testdata/jvm/Drivers.java keep running until the test creates a file, after both
// restarts.
func TestJavaDrivers(t *testing.T) {
	t.Parallel()
	for _, mesos := range []struct{ version, protobuf string }{{"0.21.0", "2.5.0"}, {"1.4.3", "3.5.0"}, {"1.11.0", "3.5.0"}} {
		t.Run(mesos.version, func(t *testing.T) {
			classpath := native.Jars(t, "org.apache.mesos:mesos:"+mesos.version, "com.google.protobuf:protobuf-java:"+mesos.protobuf)
			classes := native.Compile(t, classpath, "testdata/jvm/Drivers.java")
			masters := launchMasters(t, freeAddrs(1))
			masters.awaitLeader()
			s := newTestClusterWith(t, masters.addrs[0], native.Binary(t))
			// The fixture has started an agent and a framework. Only the agent is needed, and the
			// framework would hold on to all offers.
			testenv.Until(t, "the fixture's framework is torn down", func() bool { return s.client.Teardown(t.Context()) == nil })
			finishFile := filepath.Join(t.TempDir(), "end")

			// The scheduler launches 4 tasks. Once all are running, it sends "hello" to its executor
			// and prints the reply.
			p := startJava(t, classes+":"+classpath, "Drivers", "scheduler", s.master, "4", finishFile)
			p.awaitLine("message hello back")

			// Restart the master and then the agent.
			masters.procs[0].Kill()
			p.awaitLine("disconnected")
			masters.procs[0].Start()
			p.awaitLine("reregistered")
			s.agent.Kill()
			s.agent.Start()

			// Let the tasks finish. They can see the file because package native moves TMPDIR out of
			// /tmp, which is private to each task.
			if err := os.WriteFile(finishFile, nil, 0o600); err != nil {
				t.Fatal(err)
			}
			p.awaitLine("all finished")
			if err := p.wait(); err != nil {
				t.Errorf("%v\n%s", err, p.output())
			}
		})
	}
}
