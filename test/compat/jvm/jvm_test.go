package jvm

import (
	"os"
	"path/filepath"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/daemons"
	"mezzo/test/harness/native"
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
			masters := daemons.LaunchMasters(t, daemons.FreeAddrs(1))
			masters.AwaitLeader()
			s := daemons.NewClusterWith(t, masters.Addrs[0], native.Binary(t))
			// The fixture has started an agent and a framework. Only the agent is needed, and the
			// framework would hold on to all offers.
			testenv.Until(t, "the fixture's framework is torn down", func() bool { return s.Client.Teardown(t.Context()) == nil })
			finishFile := filepath.Join(t.TempDir(), "end")

			// The scheduler launches 4 tasks. Once all are running, it sends "hello" to its executor
			// and prints the reply.
			p := startJava(t, classes+":"+classpath, "Drivers", "scheduler", s.Master, "4", finishFile)
			p.awaitLine("message hello back")

			// Restart the master and then the agent.
			masters.Procs[0].Kill()
			p.awaitLine("disconnected")
			masters.Procs[0].Start()
			p.awaitLine("reregistered")
			s.Agent.Kill()
			s.Agent.Start()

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
